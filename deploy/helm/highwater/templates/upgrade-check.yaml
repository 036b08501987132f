{{- $running := include "highwater.running" . | fromJson }}
{{- /* Without a ready pod there is no service to protect, and the upgrade may be the repair. */}}
{{- /* More pods stop nothing, and may be the repair too. */}}
{{- $keepsPods := eq ($running.podChecksum | default "") (include "highwater.nodeTemplate" . | sha256sum) }}
{{- $onlyAddsPods := and $keepsPods (gt (int .Values.replicas) (int $running.replicas)) }}
{{- if and (include "highwater.checksEnabled" .) (not $running.isDown) (not $onlyAddsPods) }}
{{- /* `helm template` hides the number of running pods, so the job then checks the next ten. */}}
{{- $end := $running.replicas | default (add .Values.replicas 10) }}
{{- $dropped := include "highwater.addresses" (list . .Values.replicas $end) }}
{{- /* The job connects to the old pods, so the new values are only a guess at their TLS settings. */}}
{{- $guess := include "highwater.clientTls" . | fromJson }}
{{- if (.Values.upgradeCheck).tlsSecret }}{{ $_ := set $guess "enabled" true }}{{ end }}
{{- if (.Values.upgradeCheck).plaintext }}{{ $_ := set $guess "enabled" false }}{{ end }}
{{- /* Argo CD hides the running release, and runs this hook before its first sync too. */}}
# A rolling update deletes the last pod whether or not the others are up, and disruption budgets
# only apply to evictions. This job fails the upgrade before anything changes unless all nodes are in sync.
# It also fails an upgrade that would drop a member's pod.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "highwater.name" . }}-upgrade-check
  labels: {{- include "highwater.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    # Keep a failed job so that its log can be read.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "highwater.checkLabels" . | nindent 8 }}
    spec: {{- include "highwater.healthPod" (dict "root" . "tls" ($running.tls | default $guess) "dropped" $dropped "mayBeDown" (empty $running.image)) | nindent 6 }}
{{- end }}
