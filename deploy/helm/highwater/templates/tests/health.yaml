# `helm test`: a client inside Kubernetes reaches every node, and the cluster is healthy.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "highwater.name" . }}-test
  labels: {{- include "highwater.checkLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
spec: {{- include "highwater.healthPod" (dict "root" . "tls" (include "highwater.clientTls" . | fromJson)) | nindent 2 }}
