{{/* The broker configuration that follows from the chart's values. `config` overrides its keys. */}}
{{- define "highwater.config" -}}
{{- $pod := printf "$(POD_NAME).%s" (include "highwater.domain" .) -}}
node.data_dir: /var/lib/highwater
node.seeds: {{ include "highwater.addresses" (list . 0 .Values.founders) | quote }}
{{- with .Values.rack }}
node.rack: {{ . | quote }}
{{- end }}
{{- /* `helm upgrade --reuse-values` from an older chart has no such value. */}}
{{- $delay := hasKey .Values "shutdownDelaySeconds" | ternary .Values.shutdownDelaySeconds 10 | int }}
{{- if $delay }}
node.shutdown_delay_ms: {{ mul $delay 1000 }}
{{- end }}
listen.client: 0.0.0.0:7420
listen.advertise: {{ $pod }}:7420
listen.internal: 0.0.0.0:7421
listen.internal_advertise: {{ $pod }}:7421
listen.http: 0.0.0.0:7422

{{- if .Values.kafka.enabled }}
kafka.listen: 0.0.0.0:9092
kafka.advertise: {{ $pod }}:9092
{{- else }}
kafka.listen: "off"
{{- end }}

{{- $web := .Values.web | default dict }}
{{- if or (include "highwater.webEnabled" .) (include "highwater.schemasEnabled" .) }}
{{- $hosts := list }}
{{- $name := include "highwater.name" . }}
{{- range list $name (printf "$(POD_NAME).%s-nodes" $name) }}
{{- $qualified := printf "%s.%s" . $.Release.Namespace }}
{{- $hosts = concat $hosts (list . $qualified (print $qualified ".svc") (print $qualified ".svc.cluster.local")) }}
{{- end }}
web.hosts: {{ concat $hosts ($web.hosts | default list) | join "," | quote }}
{{- end }}

{{- if include "highwater.webEnabled" . }}
web.listen: 0.0.0.0:7424
web.advertise: {{ $pod }}:7424
{{- if $web.allowChanges }}
web.allow_changes: true
{{- end }}
{{- else }}
web.listen: "off"
{{- end }}

{{- if include "highwater.schemasEnabled" . }}
schemas.listen: 0.0.0.0:8081
{{- else }}
schemas.listen: "off"
{{- end }}

{{- if .Values.external.enabled }}
listeners.external.bind: 0.0.0.0:9420
listeners.external.advertise: {{ .Values.external.advertise | replace "{pod}" "$(POD_NAME)" | quote }}
{{- with .Values.external.kafkaAdvertise }}
kafka.listeners.external.bind: 0.0.0.0:9093
kafka.listeners.external.advertise: {{ . | replace "{pod}" "$(POD_NAME)" | quote }}
{{- end }}
{{- end }}

{{- if .Values.tls.secret }}
tls.cert_file: /etc/highwater/tls/tls.crt
tls.key_file: /etc/highwater/tls/tls.key
{{- if .Values.tls.requireClientCertificates }}
tls.client_ca_file: /etc/highwater/tls/ca.crt
{{- end }}
{{- end }}

{{- if .Values.internalTls.secret }}
internal_tls.cert_file: /etc/highwater/internal-tls/$(POD_NAME).crt
internal_tls.key_file: /etc/highwater/internal-tls/$(POD_NAME).key
internal_tls.ca_file: /etc/highwater/internal-tls/ca.crt
{{- end }}
{{- if ne (.Values.internalTls.mode | default "require") "require" }}
internal_tls.mode: {{ .Values.internalTls.mode }}
{{- end }}

{{- if (.Values.remote).url }}
{{- include "highwater.checkStore" (dict "name" "remote" "store" .Values.remote) }}
{{- range $key := list "url" "endpoint" "region" }}
{{- with get $.Values.remote $key }}
remote.{{ $key }}: {{ . | quote }}
{{- end }}
{{- end }}
remote.credentials: {{ .Values.remote.credentials | default "keys" }}
{{- end }}

{{- range include "highwater.secretFiles" . | fromYamlArray }}
{{- $volume := .volume }}
{{- range $key, $file := .keys }}
{{ $key }}: /etc/highwater/{{ $volume }}/{{ $file }}
{{- end }}
{{- end }}
{{- end }}

{{/* The whole configuration, as a JSON object of dotted keys and text values. */}}
{{- define "highwater.mergedConfig" -}}
{{- $config := dict }}
{{- $overrides := dict }}
{{- include "highwater.flatten" (dict "into" $config "prefix" "" "values" (include "highwater.config" . | fromYaml)) }}
{{- include "highwater.flatten" (dict "into" $overrides "prefix" "" "values" .Values.config) }}
{{- range $key, $value := $overrides }}{{ $_ := set $config $key $value }}{{ end }}
{{- if ne (get $config "node.data_dir") "/var/lib/highwater" }}
{{- fail "config cannot change node.data_dir: the volume is mounted at /var/lib/highwater" }}
{{- end }}
{{- toJson $config }}
{{- end }}

{{/* The time that a pod gets to stop: its delay, its shutdown, and 35 s to sync and close. */}}
{{- define "highwater.gracePeriodSeconds" -}}
{{- $config := include "highwater.mergedConfig" . | fromJson }}
{{- $delay := include "highwater.seconds" (get $config "node.shutdown_delay_ms" | default "0") }}
{{- $shutdown := include "highwater.seconds" (get $config "node.shutdown_ms_max" | default "10s") }}
{{- add $delay $shutdown 35 }}
{{- end }}

{{/* Rounds a shutdown setting up to seconds. An unusual spelling counts as the settings' maximum. */}}
{{- define "highwater.seconds" -}}
{{- $unit := regexReplaceAll "^[0-9]+" . "" }}
{{- with get (dict "" 1 "ms" 1 "s" 1000 "m" 60000) $unit }}
{{- div (add (mul (trimSuffix $unit $ | atoi) .) 999) 1000 }}
{{- else }}600{{ end }}
{{- end }}

{{/* Adds the nested `values` to the map `into`, under dotted keys that start with `prefix`. */}}
{{- define "highwater.flatten" -}}
{{- range $name, $value := .values }}
{{- $key := print $.prefix $name }}
{{- if kindIs "map" $value }}
{{- include "highwater.flatten" (dict "into" $.into "prefix" (print $key ".") "values" $value) }}
{{- else if not (kindIs "invalid" $value) }}
{{- if kindIs "slice" $value }}{{ $value = join "," $value }}{{ end }}
{{- /* Large numbers must not become 2.592e+09. */}}
{{- $text := kindIs "string" $value | ternary $value (toJson $value) }}
{{- if and (hasKey $.into $key) (ne (get $.into $key) $text) }}
{{- fail (printf "config sets %s twice, as a dotted and as a nested key: keep one" $key) }}
{{- end }}
{{- $_ := set $.into $key $text }}
{{- end }}
{{- end }}
{{- end }}
