{{- $name := include "highwater.name" . }}
{{- $kafka := .Values.kafka.enabled }}
{{- $web := include "highwater.webEnabled" . }}
{{- $outside := .Values.external.enabled }}
{{- /* Merged by key, because Helm 4 rejects a variable that is named twice. */}}
{{- $config := include "highwater.config" . | fromYaml }}
{{- range $key, $value := .Values.config }}{{ $_ := set $config $key $value }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # No node is ready until a majority is running, so starting pods in order would deadlock.
  podManagementPolicy: Parallel
  # A pod is ready once its replicas are in sync. The delay catches a pod that fails soon afterwards.
  minReadySeconds: 30
  # The chart never deletes data.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "highwater.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "highwater.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # Allows time to transfer leadership and finish pending appends.
      terminationGracePeriodSeconds: 45
      automountServiceAccountToken: false
      # Service link variables would start with HIGHWATER_, like the broker's settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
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
      {{- include "highwater.scheduling" . | nindent 6 }}
      containers:
        - name: broker
          image: {{ include "highwater.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if not (hasKey $config "node.rack") }}
            - name: HIGHWATER__NODE__RACK
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
            {{- range $key, $value := $config }}
            - name: HIGHWATER__{{ $key | replace "." "__" | upper }}
              {{- /* Large numbers must not become 2.592e+09. */}}
              value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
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
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- with .Values.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/highwater}
            {{- if .Values.tls.secret }}
            - {name: tls, mountPath: /etc/highwater/tls, readOnly: true}
            {{- end }}
            {{- if .Values.internalTls.secret }}
            - {name: internal-tls, mountPath: /etc/highwater/internal-tls, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- if or .Values.tls.secret .Values.internalTls.secret .Values.extraVolumes }}
      volumes:
        {{- with .Values.tls.secret }}
        - {name: tls, secret: {secretName: {{ . | quote }}, defaultMode: 0440}}
        {{- end }}
        {{- with .Values.internalTls.secret }}
        - {name: internal-tls, secret: {secretName: {{ . | quote }}, defaultMode: 0440}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}
