{{- include "highwater.checkAccess" . }}
{{- $name := include "highwater.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
  annotations:
    # Lets the upgrade check recognize a change that restarts no pod.
    checksum/pod: {{ include "highwater.nodeTemplate" . | sha256sum }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # No node is ready until a majority is running, so starting pods in order would deadlock.
  podManagementPolicy: Parallel
  # A pod is ready once its replicas are in sync. The delay catches a pod that fails soon afterwards.
  # Older Kubernetes versions ignore it with Parallel (kubernetes/kubernetes#119234).
  minReadySeconds: 30
  # The chart never deletes data.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "highwater.selector" . | nindent 6 }}
  template: {{- include "highwater.nodeTemplate" . }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}

{{- define "highwater.nodeTemplate" }}
{{- $kafka := .Values.kafka.enabled }}
{{- $web := include "highwater.webEnabled" . }}
{{- $outside := .Values.external.enabled }}
    metadata:
      labels: {{- mergeOverwrite (include "highwater.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # Allows time for the shutdown delay, and to transfer leadership and finish pending appends.
      terminationGracePeriodSeconds: {{ include "highwater.gracePeriodSeconds" . }}
      {{- with include "highwater.serviceAccount" . }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      {{- include "highwater.podSettings" . | nindent 6 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "highwater.selector" . | nindent 14 }}
      {{- if .Values.separateHosts }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "highwater.selector" . | nindent 18 }}
      {{- end }}
      containers:
        - name: broker
          {{- include "highwater.containerSettings" . | nindent 10 }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- include "highwater.env" . | nindent 12 }}
          {{- with .Values.extraEnvFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: clients, containerPort: 7420}
            - {name: nodes, containerPort: 7421}
            - {name: http, containerPort: 7422}
            {{- if $web }}
            - {name: web, containerPort: 7424}
            {{- end }}
            {{- if include "highwater.schemasEnabled" . }}
            - {name: schemas, containerPort: 8081}
            {{- end }}
            {{- if $kafka }}
            - {name: kafka, containerPort: 9092}
            {{- end }}
            {{- if $outside }}
            - {name: external, containerPort: 9420}
            {{- if .Values.external.kafkaAdvertise }}
            - {name: kafka-external, containerPort: 9093}
            {{- end }}
            {{- end }}
          # Recovery after a crash can be slow, so allow 30 minutes before the liveness probe applies.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            failureThreshold: 180
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # It fails within the default shutdown delay, also if the pod stops without being deleted.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            failureThreshold: 3
            timeoutSeconds: 5
          {{- with .Values.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts: {{- include "highwater.volumeMounts" . | nindent 12 }}
      {{- with include "highwater.volumes" . }}
      volumes: {{- trim . | nindent 8 }}
      {{- end }}
{{- end }}
