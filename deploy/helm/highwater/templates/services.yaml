# DNS names for the pods. Nodes must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "highwater.name" . }}-nodes
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "highwater.selector" . | nindent 4 }}
  ports:
    - {name: clients, port: 7420, targetPort: clients}
    - {name: nodes, port: 7421, targetPort: nodes}
    - {name: http, port: 7422, targetPort: http}
    {{- if include "highwater.webEnabled" . }}
    - {name: web, port: 7424, targetPort: web}
    {{- end }}
    {{- if include "highwater.schemasEnabled" . }}
    - {name: schemas, port: 8081, targetPort: schemas}
    {{- end }}
    {{- if .Values.kafka.enabled }}
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- end }}
---
# The one address that clients need: any ready node. Kafka clients only bootstrap here.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "highwater.name" . }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  selector: {{- include "highwater.selector" . | nindent 4 }}
  ports:
    - {name: clients, port: 7420, targetPort: clients}
    {{- if include "highwater.webEnabled" . }}
    - {name: web, port: 7424, targetPort: web}
    {{- end }}
    {{- if include "highwater.schemasEnabled" . }}
    - {name: schemas, port: 8081, targetPort: schemas}
    {{- end }}
    {{- if .Values.kafka.enabled }}
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- end }}
{{- if .Values.external.enabled }}
{{- range until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" (include "highwater.name" $) . }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "highwater.name" $ }}-external-{{ . }}
  labels: {{- include "highwater.labels" $ | nindent 4 }}
  {{- with $.Values.external.annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ $key | quote }}: {{ toJson $value | replace "{pod}" $pod }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $.Values.external.type }}
  # A node can lead some partitions while it is still catching up on others.
  publishNotReadyAddresses: true
  selector:
    {{- include "highwater.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - {name: clients, port: {{ $.Values.external.advertise | splitList ":" | last }}, targetPort: external}
    {{- with $.Values.external.kafkaAdvertise }}
    - {name: kafka, port: {{ . | splitList ":" | last }}, targetPort: kafka-external}
    {{- end }}
{{- end }}
{{- end }}
