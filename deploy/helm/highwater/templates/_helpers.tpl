{{/* The name of everything: the release's, shortened so that names of pods fit a label. */}}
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

{{/* What comes behind a pod's name in its address. */}}
{{- define "highwater.domain" -}}
{{ include "highwater.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The founders' addresses: the same list for every pod, however many there are by now. */}}
{{- define "highwater.seeds" -}}
{{- $seeds := list -}}
{{- range until (int .Values.founders) }}{{ $seeds = append $seeds (printf "%s-%d.%s:7421" (include "highwater.name" $) . (include "highwater.domain" $)) }}{{ end -}}
{{- join "," $seeds -}}
{{- end }}

{{- define "highwater.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* Where the chart's pods may run, and how they pull their image. */}}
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
