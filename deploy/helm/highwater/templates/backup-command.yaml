{{- with (.Values.backup).command }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "highwater.name" $ }}-backup-command
  labels: {{- include "highwater.labels" $ | nindent 4 }}
spec:
  # The user reads the log before repeating a failed command.
  backoffLimit: 0
  template: {{- include "highwater.backupPod" (dict "root" $ "steps" (list (dict "command" (first .) "args" (rest .)))) | nindent 4 }}
{{- end }}
