{{- /* The backup alerts of deploy/prometheus/rules.yml, for this release's CronJob. */}}
{{- if and (.Values.backup).schedule (.Values.serviceMonitor).enabled }}
{{- $name := print (include "highwater.name" .) "-backup" }}
{{- $job := printf "{namespace=%q, cronjob=%q}" .Release.Namespace $name }}
{{- $succeeded := printf "max by (namespace, cronjob) (kube_cronjob_status_last_successful_time%s or kube_cronjob_created%s)" $job $job }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- mergeOverwrite (include "highwater.labels" . | fromYaml) (.Values.serviceMonitor.labels | default dict) | toYaml | nindent 4 }}
spec:
  groups:
    - name: {{ $name }}
      rules:
        - alert: HighwaterBackupFailing
          expr: max by (namespace, cronjob) (kube_cronjob_status_last_schedule_time{{ $job }}) > {{ $succeeded }} unless on (namespace, cronjob) kube_cronjob_status_active{{ $job }} > 0
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: "the last attempt of backup {{ $name }} failed"
            action: "read the job's log; see docs/guides/runbook.md, 'A backup is failing or overdue'"
        - alert: HighwaterBackupOverdue
          expr: time() - {{ $succeeded }} > {{ .Values.backup.overdueHours | default 26 | int }} * 3600
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: "backup {{ $name }} has not completed for {{ "{{ $value | humanizeDuration }}" }}"
            action: "check that the job starts and ends; see docs/guides/runbook.md, 'A backup is failing or overdue'"
{{- end }}
