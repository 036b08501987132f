{{- /* `helm upgrade --reuse-values` from an older chart has no such values. */}}
{{- $check := .Values.upgradeCheck | default dict }}
{{- if dig "enabled" true $check }}
{{- $name := include "highwater.name" . }}
{{- $tls := $check.tlsSecret | default .Values.tls.secret }}
{{- $encrypted := and $tls (not $check.plaintext) }}
# A rolling update deletes the last pod whether or not the others are up, and disruption budgets
# only apply to evictions. This job fails the upgrade before anything changes unless all nodes are in sync.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-upgrade-check
  labels: {{- include "highwater.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    # Keep a failed job so that its log can be read.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      # Not the nodes' labels: services, the budget and the anti-affinity must not select this pod.
      labels:
        app.kubernetes.io/name: {{ .Chart.Name }}-upgrade-check
        app.kubernetes.io/instance: {{ .Release.Name }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      {{- include "highwater.scheduling" . | nindent 6 }}
      containers:
        - name: health
          image: {{ include "highwater.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [broker-cli]
          args:
            - --server={{ if $encrypted }}https://{{ end }}{{ $name }}.{{ .Release.Namespace }}.svc:7420
            - --timeout={{ $check.timeout | default "4m" }}
            {{- if $encrypted }}
            - --ca-file=/etc/highwater/tls/ca.crt
            {{- if .Values.tls.requireClientCertificates }}
            - --cert-file=/etc/highwater/tls/tls.crt
            - --key-file=/etc/highwater/tls/tls.key
            {{- end }}
            {{- end }}
            - cluster
            - health
            - --wait
          {{- with $check.apiKeySecret }}
          env:
            - name: HIGHWATER_API_KEY
              valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: api-key}}
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {requests: {cpu: 50m, memory: 64Mi}}
          {{- if $encrypted }}
          volumeMounts:
            - {name: tls, mountPath: /etc/highwater/tls, readOnly: true}
          {{- end }}
      {{- if $encrypted }}
      volumes:
        - {name: tls, secret: {secretName: {{ $tls | quote }}, defaultMode: 0440}}
      {{- end }}
{{- end }}
