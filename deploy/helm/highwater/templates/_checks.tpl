{{/* Not empty if the hooks run. `helm upgrade --reuse-values` from an older chart has no such value. */}}
{{- define "highwater.checksEnabled" -}}
{{- if dig "enabled" true (.Values.upgradeCheck | default dict) }}true{{ end -}}
{{- end }}

{{/*
Describes the release that an upgrade replaces, as JSON. It is empty for an installation, and
without access to Kubernetes, as in `helm template`.
*/}}
{{- define "highwater.running" -}}
{{- $running := dict }}
{{- if .Release.IsUpgrade }}
{{- $name := include "highwater.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- /* While the volumes are grown, the pods have no StatefulSet. */}}
{{- with (($set.spec).template).spec | default (lookup "v1" "Pod" .Release.Namespace (print $name "-0")).spec }}
{{- $env := dict }}
{{- range .containers }}{{ if eq .name "broker" }}
{{- $_ := set $running "image" .image }}
{{- range .env }}{{ $_ := set $env .name .value }}{{ end }}
{{- end }}{{ end }}
{{- $tls := dict "enabled" (not (empty $env.HIGHWATER__TLS__CERT_FILE)) "requireClientCertificates" (not (empty $env.HIGHWATER__TLS__CLIENT_CA_FILE)) }}
{{- range .volumes }}{{ if eq .name "tls" }}{{ $_ := set $tls "secret" (.secret).secretName }}{{ end }}{{ end }}
{{- $_ := set $running "tls" $tls }}
{{- $_ = set $running "internalTls" (include "highwater.tlsStage" $env) }}
{{- end }}
{{- $_ := set $running "replicas" ($set.spec).replicas }}
{{- $_ = set $running "podChecksum" (get (($set.metadata).annotations | default dict) "checksum/pod") }}
{{- with $set.status }}
{{- $_ := set $running "isDown" (empty .readyReplicas) }}
{{- $_ = set $running "isRolledOut" (and (eq (int .replicas) (int .readyReplicas)) (eq (int .replicas) (int .updatedReplicas))) }}
{{- end }}
{{- end }}
{{- toJson $running }}
{{- end }}

{{/*
Fails an upgrade that skips a step between plaintext and TLS. The configuration check compares the
nodes' actual modes, but a NetworkPolicy may hide the nodes from it.
*/}}
{{- define "highwater.checkTlsStep" -}}
{{- $running := include "highwater.running" . | fromJson }}
{{- if and $running.isRolledOut (gt (int .Values.replicas) 1) }}
{{- $env := dict }}
{{- range include "highwater.env" . | fromYamlArray }}{{ $_ := set $env .name .value }}{{ end }}
{{- $from := $running.internalTls }}
{{- $to := include "highwater.tlsStage" $env }}
{{- $steps := dict "off" 0 "accept" 1 "prefer" 2 "require" 3 }}
{{- $distance := sub (get $steps $to) (get $steps $from) }}
{{- if or (gt $distance 1) (lt $distance -1) }}
{{- fail (printf "TLS between nodes cannot go from '%s' to '%s' in one rolling update. Set internalTls.mode one step at a time, in the order off (no secret), accept, prefer, require" $from $to) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Fails unless the values decide who may connect. Otherwise no pod would become ready. */}}
{{- define "highwater.checkAccess" -}}
{{- $config := include "highwater.mergedConfig" . | fromJson }}
{{- $hasCertificates := not (empty (get $config "tls.client_ca_file")) }}
{{- if not (or (hasKey $config "auth.anonymous") (hasKey $config "auth.initial") $hasCertificates) }}
{{- fail "choose who may connect: set config.auth.initial=on for authorization, or config.auth.anonymous=accepted to give everyone who can connect full access. See docs/guides/kubernetes.md" }}
{{- end }}
{{- $isOpenByChoice := eq (get $config "auth.anonymous") "accepted" }}
{{- $hasTls := not (empty (get $config "tls.cert_file")) }}
{{- /* Without that choice, a node refuses other machines until authorization is on. */}}
{{- if and .Values.external.enabled (ne .Values.external.type "ClusterIP") (not $hasTls) (not $isOpenByChoice) }}
{{- fail (printf "external.type=%s needs TLS: set tls.secret" .Values.external.type) }}
{{- end }}
{{- end }}

{{/* The variable that lets a job send its key without TLS, if the nodes accept that, as a list item. */}}
{{- define "highwater.plainSecrets" -}}
{{- if eq (get (include "highwater.mergedConfig" . | fromJson) "auth.plain_secrets") "accepted" -}}
- {name: HIGHWATER_PLAIN_SECRETS, value: accepted}
{{- end }}
{{- end }}

{{/* The TLS mode between nodes, or "off". Takes a map of a node's variables. */}}
{{- define "highwater.tlsStage" -}}
{{- if .HIGHWATER__INTERNAL_TLS__CERT_FILE }}{{ .HIGHWATER__INTERNAL_TLS__MODE | default "require" }}{{ else }}off{{ end }}
{{- end }}

{{/* Not the nodes' labels: services, the budget and the anti-affinity must not select a check's pod. */}}
{{- define "highwater.checkLabels" -}}
app.kubernetes.io/name: {{ .Chart.Name }}-upgrade-check
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/*
A check must fit on a full host, or it would block the upgrade that lowers the nodes' requests. The
zeros are explicit, so that a LimitRange does not add its default requests.
*/}}
{{- define "highwater.checkResources" -}}
{{ include "highwater.jobResources" (dict "root" . "override" (.Values.upgradeCheck).resources "requests" (dict "cpu" "0" "memory" "0")) }}
{{- end }}

{{- define "highwater.checkPodSettings" -}}
restartPolicy: Never
{{- /* An account that the chart creates may not exist yet when a hook runs. */}}
{{- if and (.Values.serviceAccount).name (not .Values.serviceAccount.create) }}
serviceAccountName: {{ .Values.serviceAccount.name | quote }}
{{- end }}
{{ include "highwater.podSettings" . }}
{{- end }}

{{/*
The spec of a pod that waits for a healthy cluster. Takes `root`, and the nodes' `tls`: `enabled`,
`secret` and `requireClientCertificates`. It first fails if a member is at one of the `dropped`
addresses. With `mayBeDown`, it passes if the Service has no ready pod, or does not exist yet.
*/}}
{{- define "highwater.healthPod" -}}
{{- $check := .root.Values.upgradeCheck | default dict }}
{{- $secret := and .tls.enabled ($check.tlsSecret | default .tls.secret) }}
{{- $steps := list }}
{{- if .mayBeDown }}
{{- /* A connection that only times out, with exit code 124, may be blocked by a NetworkPolicy. */}}
{{- $steps = append $steps `server=${1##*[=/]}; timeout 5 bash -c ": </dev/tcp/${server/://}" || [ $? = 124 ] || exec echo "no node is ready: nothing to check"` }}
{{- end }}
{{- with .dropped }}
{{- $steps = append $steps (printf `broker-cli "${@:1:$#-3}" cluster members --none-at=%s` .) }}
{{- end }}
{{- include "highwater.checkPodSettings" .root }}
containers:
  # One container, because Helm prints no log of an init container.
  - name: health
    {{- include "highwater.containerSettings" .root | nindent 4 }}
    command: {{ list "bash" "-ec" (append $steps `exec broker-cli "$@"` | join "; ") "check" | toJson }}
    args:
      {{- include "highwater.connectionArgs" (dict "root" .root "tls" .tls "secret" $secret) | nindent 6 }}
      - --timeout={{ $check.timeout | default "4m" }}
      - cluster
      - health
      - --wait
    {{- with $check.apiKeySecret }}
    env:
      - name: HIGHWATER_API_KEY
        valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: api-key}}
      {{- include "highwater.plainSecrets" $.root | nindent 6 }}
    {{- end }}
    resources: {{ include "highwater.checkResources" .root }}
    {{- if $secret }}
    volumeMounts:
      - {name: tls, mountPath: /etc/highwater/tls, readOnly: true}
    {{- end }}
{{- with $secret }}
volumes:
  - {name: tls, secret: {secretName: {{ . | quote }}, defaultMode: 0440}}
{{- end }}
{{- end }}

{{/* The `tls` argument of "highwater.healthPod" for nodes that run with these values, as JSON. */}}
{{- define "highwater.clientTls" -}}
{{- $config := include "highwater.mergedConfig" . | fromJson }}
{{- set (deepCopy .Values.tls) "enabled" (not (empty (get $config "tls.cert_file"))) | toJson }}
{{- end }}
