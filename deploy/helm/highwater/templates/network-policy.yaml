{{- if dig "enabled" true (.Values.networkPolicy | default dict) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "highwater.name" . }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "highwater.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7421}]
      from:
        - podSelector:
            matchLabels: {{- include "highwater.selector" . | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "highwater.checkLabels" . | nindent 14 }}
    # Ranges, because `config` may add listeners, and a mesh has ports of its own.
    - ports: [{port: 1, endPort: 7420}, {port: 7422, endPort: 65535}]
{{- end }}
