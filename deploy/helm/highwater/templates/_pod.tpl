{{/* The parts of a pod that the nodes share with the checks, so that a check sees what a node would. */}}

{{- define "highwater.podSettings" -}}
{{- $context := dict "runAsNonRoot" true "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001 "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- range $key, $value := .Values.podSecurityContext }}
{{- $_ := set $context $key $value }}
{{- if has $value (list "auto" nil) }}{{ $_ = unset $context $key }}{{ end }}
{{- end -}}
automountServiceAccountToken: {{ (.Values.serviceAccount).automountToken | default false }}
# Service link variables would start with HIGHWATER_, like the broker's settings.
enableServiceLinks: false
securityContext: {{- toYaml $context | nindent 2 }}
{{- include "highwater.scheduling" . }}
{{- end }}

{{- define "highwater.containerSettings" -}}
image: {{ include "highwater.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* A node's variables, as list items. They must follow POD_NAME, to which they refer. */}}
{{- define "highwater.env" -}}
{{- $config := include "highwater.mergedConfig" . | fromJson }}
{{- /* Merged by name, because Helm 4 rejects a variable that is named twice. */}}
{{- $env := dict "HIGHWATER__NODE__RACK" (dict "valueFrom" (dict "fieldRef" (dict "fieldPath" "metadata.labels['topology.kubernetes.io/zone']"))) }}
{{- /* Optional, because the configuration check may run before the ConfigMap exists. */}}
{{- $peers := dict "name" (print (include "highwater.name" .) "-peers") "key" "peers" "optional" true }}
{{- $_ := set $env "HIGHWATER__NODE__PEERS" (dict "valueFrom" (dict "configMapKeyRef" $peers)) }}
{{- range $key, $reference := include "highwater.secretKeys" . | fromYaml }}
{{- $_ := set $env (print "HIGHWATER__" ($key | replace "." "__" | upper)) (dict "valueFrom" (dict "secretKeyRef" $reference)) }}
{{- end }}
{{- range $key, $value := $config }}
{{- $_ := set $env (print "HIGHWATER__" ($key | replace "." "__" | upper)) (dict "value" $value) }}
{{- end }}
{{- if and (hasKey $config "node.peers") (not (get $config "node.peers")) }}{{ $_ := unset $env "HIGHWATER__NODE__PEERS" }}{{ end }}
{{- /* Through the admin socket, `kubectl exec POD -- broker-cli` needs no certificate or key. */}}
{{- $socket := get $config "auth.socket" }}
{{- if has $socket (list "" "auto") }}{{ $socket = print (get $config "node.data_dir") "/admin.sock" }}{{ end }}
{{- $_ := set $env "HIGHWATER_SERVERS" (dict "value" (print "unix:" $socket)) }}
{{- /* `extraEnv` comes first, so that `config` can refer to it as $(NAME). */}}
{{- $items := .Values.extraEnv | default list }}
{{- range $items }}{{ $_ := unset $env .name }}{{ end }}
{{- range $name, $source := $env }}{{ $items = append $items (set $source "name" $name) }}{{ end }}
{{- toYaml $items }}
{{- end }}

{{/* A node's volumes besides its data, as list items. */}}
{{- define "highwater.volumes" -}}
{{- with .Values.tls.secret }}
- {name: tls, secret: {secretName: {{ . | quote }}, defaultMode: 0440}}
{{- end }}
{{- with .Values.internalTls.secret }}
- {name: internal-tls, secret: {secretName: {{ . | quote }}, defaultMode: 0440}}
{{- end }}
{{- range include "highwater.secretFiles" . | fromYamlArray }}
- {name: {{ .volume }}, secret: {secretName: {{ .secret | quote }}, defaultMode: 0440}}
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "highwater.volumeMounts" -}}
- {name: data, mountPath: /var/lib/highwater}
{{- if .Values.tls.secret }}
- {name: tls, mountPath: /etc/highwater/tls, readOnly: true}
{{- end }}
{{- if .Values.internalTls.secret }}
- {name: internal-tls, mountPath: /etc/highwater/internal-tls, readOnly: true}
{{- end }}
{{- range include "highwater.secretFiles" . | fromYamlArray }}
- {name: {{ .volume }}, mountPath: /etc/highwater/{{ .volume }}, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The name of the nodes' service account; empty for the namespace's default. */}}
{{- define "highwater.serviceAccount" -}}
{{- $account := .Values.serviceAccount | default dict }}
{{- if $account.name }}{{ $account.name }}{{ else if $account.create }}{{ include "highwater.name" . }}{{ end }}
{{- end }}
