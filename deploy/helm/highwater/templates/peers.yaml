# A pod with an empty volume looks for the cluster at these addresses before it founds one. They are
# not in the pods' template, so that a change of `replicas` restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "highwater.name" . }}-peers
  labels: {{- include "highwater.labels" . | nindent 4 }}
data:
  peers: {{ include "highwater.addresses" (list . 0 .Values.replicas) | quote }}
