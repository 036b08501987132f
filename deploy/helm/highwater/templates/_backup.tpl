{{- /* A list item that runs `broker-cli backup`. Takes `root`, `secrets` by volume, `command` and `args`. */}}
{{- define "highwater.backupContainer" -}}
{{- $backup := .root.Values.backup -}}
- name: {{ .command }}
  {{- include "highwater.containerSettings" .root | nindent 2 }}
  command: [broker-cli, backup, {{ .command }}, {{ $backup.url | quote }}]
  args: {{ append .args (print "--remote-credentials=" ($backup.credentials | default "keys")) | toJson }}
  env:
    - {name: AWS_REGION, value: {{ $backup.region | default "us-east-1" | quote }}}
    {{- with $backup.endpoint }}
    - {name: AWS_ENDPOINT_URL, value: {{ . | quote }}}
    {{- end }}
    {{- if $backup.caSecret }}
    - {name: AWS_CA_BUNDLE, value: /etc/highwater/remote-ca/ca.crt}
    {{- end }}
    {{- if eq .command "create" }}
    {{- /* Not a flag, which an older image would reject. */}}
    - {name: HIGHWATER_BACKUP_REQUIRE_FULL, value: {{ not $backup.allowPartial | quote }}}
    {{- end }}
    {{- with $backup.apiKeySecret }}
    - name: HIGHWATER_API_KEY
      valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: api-key, optional: true}}
    {{- include "highwater.plainSecrets" $.root | nindent 4 }}
    {{- end }}
  {{- with $backup.secret }}
  envFrom:
    - secretRef: {name: {{ . | quote }}, optional: true}
  {{- end }}
  resources: {{ include "highwater.jobResources" (dict "root" .root "override" $backup.resources "requests" (dict "cpu" "250m" "memory" "256Mi")) }}
  {{- with .secrets }}
  volumeMounts:
    {{- range $volume, $_ := . }}
    - {name: {{ $volume }}, mountPath: /etc/highwater/{{ $volume }}, readOnly: true}
    {{- end }}
  {{- end }}
{{- end }}

{{/*
The template of a pod that runs `steps` in order. Each has a `command` and `args`. Also takes `root`.

Every Secret is optional, so that a missing one fails the command. Otherwise the pod would stay
pending, and its Job would block all later backups.
*/}}
{{- define "highwater.backupPod" -}}
{{- $root := .root }}
{{- $backup := $root.Values.backup }}
{{- $_ := required "backup.schedule and backup.command require backup.url" $backup.url }}
{{- include "highwater.checkStore" (dict "name" "backup" "store" $backup) }}
{{- $tls := include "highwater.clientTls" $root | fromJson }}
{{- $secrets := dict }}
{{- with and $tls.enabled ($backup.tlsSecret | default $tls.secret) }}{{ $_ = set $secrets "tls" . }}{{ end }}
{{- with $backup.caSecret }}{{ $_ = set $secrets "remote-ca" . }}{{ end }}
{{- $connection := include "highwater.connectionArgs" (dict "root" $root "tls" $tls "secret" $secrets.tls) | fromYamlArray }}
{{- /* Long enough to outlast a leader election. */}}
{{- $connection = append $connection "--timeout=1m" }}
{{- $containers := list }}
{{- range .steps }}
{{- $args := has .command (list "create" "restore") | ternary (concat $connection .args) .args }}
{{- $containers = append $containers (include "highwater.backupContainer" (dict "root" $root "secrets" $secrets "command" .command "args" $args)) }}
{{- end -}}
metadata:
  # Not the nodes' labels, which services and the disruption budget select.
  labels:
    app.kubernetes.io/name: {{ $root.Chart.Name }}-backup
    app.kubernetes.io/instance: {{ $root.Release.Name }}
spec:
  restartPolicy: Never
  {{- with include "highwater.serviceAccount" $root }}
  serviceAccountName: {{ . | quote }}
  {{- end }}
  {{- include "highwater.podSettings" $root | nindent 2 }}
  {{- /* An init container must succeed before the next container starts. */}}
  {{- with initial $containers }}
  initContainers:
    {{- join "\n" . | nindent 4 }}
  {{- end }}
  containers:
    {{- last $containers | nindent 4 }}
  {{- with $secrets }}
  volumes:
    {{- range $volume, $secret := . }}
    - {name: {{ $volume }}, secret: {secretName: {{ $secret | quote }}, defaultMode: 0440, optional: true}}
    {{- end }}
  {{- end }}
{{- end }}
