{{- if include "highwater.checksEnabled" . }}
{{- include "highwater.checkTlsStep" . }}
{{- $name := include "highwater.name" . }}
# Checks each pod's new settings and files with the new image, and against the running nodes. Unlike
# the health check it passes while nodes are down, so that it does not block a repairing rollback.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-config-check
  labels: {{- include "highwater.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    # Before the health check, which may wait for minutes.
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # One pod for each broker, in turn, so that the check never needs more resources than one broker.
  completionMode: Indexed
  completions: {{ .Values.replicas }}
  parallelism: 1
  template:
    metadata:
      labels: {{- include "highwater.checkLabels" . | nindent 8 }}
    spec:
      {{- include "highwater.checkPodSettings" . | nindent 6 }}
      containers:
        - name: config
          {{- include "highwater.containerSettings" . | nindent 10 }}
          command: [broker]
          args: [config, check]
          env:
            - {name: HIGHWATER_CHECK_CLUSTER, value: "true"}
            - name: JOB_COMPLETION_INDEX
              valueFrom: {fieldRef: {fieldPath: "metadata.annotations['batch.kubernetes.io/job-completion-index']"}}
            - {name: POD_NAME, value: "{{ $name }}-$(JOB_COMPLETION_INDEX)"}
            {{- include "highwater.env" . | nindent 12 }}
          {{- with .Values.extraEnvFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          resources: {{ include "highwater.checkResources" . }}
          volumeMounts: {{- include "highwater.volumeMounts" . | nindent 12 }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- with include "highwater.volumes" . }}{{ trim . | nindent 8 }}{{ end }}
{{- end }}
