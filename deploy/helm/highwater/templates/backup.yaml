{{- if (.Values.backup).schedule }}
{{- $backup := .Values.backup }}
{{- $create := list }}
{{- range $backup.topics }}{{ $create = append $create (print "--topics=" .) }}{{ end }}
{{- $prune := list }}
{{- with $backup.keepLast }}{{ $prune = append $prune (print "--keep-last=" (int .)) }}{{ end }}
{{- with $backup.keepWithin }}{{ $prune = append $prune (print "--keep-within=" .) }}{{ end }}
{{- $steps := list (dict "command" "create" "args" $create) }}
{{- with $prune }}{{ $steps = append $steps (dict "command" "prune" "args" (append . "--yes")) }}{{ end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "highwater.name" . }}-backup
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | quote }}
  timeZone: Etc/UTC
  # Of two concurrent runs, one would fail at its commit. Replace would never let a long run finish.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      {{- with $backup.deadlineHours }}
      activeDeadlineSeconds: {{ mul . 3600 }}
      {{- end }}
      template: {{- include "highwater.backupPod" (dict "root" . "steps" $steps) | nindent 8 }}
{{- end }}
