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
`secret` and `requireClientCertificates`. It first fails if a member is at one of the `dropped` addresses.
*/}}
{{- define "highwater.healthPod" -}}
{{- $secret := and .tls.enabled ((.root.Values.upgradeCheck).tlsSecret | default .tls.secret) }}
{{- $cli := dict "root" .root "tls" .tls "secret" $secret }}
{{- include "highwater.checkPodSettings" .root }}
{{- with .dropped }}
initContainers:
  - name: members
    {{- include "highwater.checkContainer" (set $cli "command" (list "cluster" "members" (print "--none-at=" .))) | nindent 4 }}
{{- end }}
containers:
  - name: health
    {{- include "highwater.checkContainer" (set $cli "command" (list "cluster" "health" "--wait")) | nindent 4 }}
{{- with $secret }}
volumes:
  - {name: tls, secret: {secretName: {{ . | quote }}, defaultMode: 0440}}
{{- end }}
{{- end }}

{{/* A container that runs broker-cli. Takes the arguments of "highwater.connectionArgs", and `command`. */}}
{{- define "highwater.checkContainer" -}}
{{- $check := .root.Values.upgradeCheck | default dict }}
{{- include "highwater.containerSettings" .root }}
command: [broker-cli]
args:
  {{- include "highwater.connectionArgs" . | nindent 2 }}
  - --timeout={{ $check.timeout | default "4m" }}
  {{- toYaml .command | nindent 2 }}
{{- with $check.apiKeySecret }}
env:
  - name: HIGHWATER_API_KEY
    valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: api-key}}
{{- end }}
resources: {{ include "highwater.checkResources" .root }}
{{- if .secret }}
volumeMounts:
  - {name: tls, mountPath: /etc/highwater/tls, readOnly: true}
{{- end }}
{{- end }}

{{/* The `tls` argument of "highwater.healthPod" for nodes that run with these values, as JSON. */}}
{{- define "highwater.clientTls" -}}
{{- $config := include "highwater.mergedConfig" . | fromJson }}
{{- set (deepCopy .Values.tls) "enabled" (not (empty (get $config "tls.cert_file"))) | toJson }}
{{- end }}
