{{/* The base name of all resources: the release name, truncated so that pod names fit in a label. */}}
{{- define "highwater.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains .Chart.Name $name) }}{{ $name = printf "%s-%s" $name .Chart.Name }}{{ end -}}
{{- $name | trunc 40 | trimSuffix "-" -}}
{{- end }}

{{- define "highwater.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "highwater.labels" -}}
{{ include "highwater.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The DNS suffix of a pod's address. */}}
{{- define "highwater.domain" -}}
{{ include "highwater.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The internal addresses of a range of pods. Takes a list: the root, the first pod, and the end. */}}
{{- define "highwater.addresses" -}}
{{- $root := first . -}}
{{- $addresses := list -}}
{{- range untilStep (int (index . 1)) (int (index . 2)) 1 }}
{{- $addresses = append $addresses (printf "%s-%d.%s:7421" (include "highwater.name" $root) . (include "highwater.domain" $root)) }}
{{- end -}}
{{- join "," $addresses -}}
{{- end }}

{{/* Not empty if the console is served. `helm upgrade --reuse-values` from an older chart has no such value. */}}
{{- define "highwater.webEnabled" -}}
{{- if dig "enabled" true (.Values.web | default dict) }}true{{ end -}}
{{- end }}

{{/* Not empty if the schema registry's REST API is served. The value may be missing, as above. */}}
{{- define "highwater.schemasEnabled" -}}
{{- if dig "enabled" true (.Values.schemas | default dict) }}true{{ end -}}
{{- end }}

{{- define "highwater.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* Scheduling constraints and image pull secrets for the chart's pods. */}}
{{- define "highwater.scheduling" -}}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end }}

{{/*
The arguments that connect broker-cli to the cluster, as list items. Takes `root`, the nodes' `tls`,
and the `secret` that is mounted at /etc/highwater/tls.
*/}}
{{- define "highwater.connectionArgs" -}}
- --server={{ if .tls.enabled }}https://{{ end }}{{ include "highwater.name" .root }}.{{ .root.Release.Namespace }}.svc:7420
{{- if .secret }}
- --ca-file=/etc/highwater/tls/ca.crt
{{- if .tls.requireClientCertificates }}
- --cert-file=/etc/highwater/tls/tls.crt
- --key-file=/etc/highwater/tls/tls.key
{{- end }}
{{- end }}
{{- end }}
