{{/*
The `resources` of every container that is not a broker, as JSON. Takes `root`, the user's
`override`, and the `requests` that the container needs.

A namespace that admits the brokers also admits the result, provided that the pod runs one container
at a time. The requests stay as low as the namespace allows, so that the pod fits on a full host.
*/}}
{{- define "highwater.jobResources" -}}
{{- if .override }}
{{- toJson .override }}
{{- else }}
{{- $rules := list }}
{{- range (lookup "v1" "LimitRange" .root.Release.Namespace "").items }}
{{- range .spec.limits }}{{ if has .type (list "Container" "Pod") }}{{ $rules = append $rules . }}{{ end }}{{ end }}
{{- end }}
{{- $brokers := .root.Values.resources | default dict }}
{{- $result := dict "requests" dict "limits" dict }}
{{- range $name := list "cpu" "memory" "ephemeral-storage" }}
{{- $minimums := list }}
{{- $defaults := list }}
{{- $cappingRules := 0 }}
{{- $hasRatio := false }}
{{- range $rule := $rules }}
{{- with dig "min" $name "" $rule }}{{ $minimums = append $minimums . }}{{ end }}
{{- with dig "default" $name "" $rule }}{{ $defaults = append $defaults . }}{{ end }}
{{- if or (dig "max" $name "" $rule) (dig "default" $name "" $rule) }}{{ $cappingRules = add1 $cappingRules }}{{ end }}
{{- if dig "maxLimitRequestRatio" $name "" $rule }}{{ $hasRatio = true }}{{ end }}
{{- end }}
{{- $request := get $.requests $name }}
{{- $limit := get ($brokers.limits | default dict) $name }}
{{- if $hasRatio }}
{{- /* The brokers' own request and limit are known to satisfy the ratio. */}}
{{- $request = get ($brokers.requests | default dict) $name }}
{{- else }}
{{- range $minimums }}{{ if include "highwater.isLess" (list $request .) }}{{ $request = . }}{{ end }}{{ end }}
{{- /* A quota may demand a limit. A sufficient default usually takes less of it than the brokers' limit. */}}
{{- if and $defaults (eq $cappingRules 1) (not (include "highwater.isLess" (list (first $defaults) $request))) }}{{ $limit = "" }}{{ end }}
{{- range empty $limit | ternary $defaults (list $limit) }}{{ if include "highwater.isLess" (list . $request) }}{{ $request = . }}{{ end }}{{ end }}
{{- /* Kubernetes would copy the limit to a missing request. */}}
{{- if $limit }}{{ $request = $request | default "0" }}{{ end }}
{{- end }}
{{- with $request }}{{ $_ := set $result.requests $name . }}{{ end }}
{{- with $limit }}{{ $_ := set $result.limits $name . }}{{ end }}
{{- end }}
{{- toJson $result }}
{{- end }}
{{- end }}

{{/* Not empty if the first of two Kubernetes quantities is less than the second. An empty one is zero. */}}
{{- define "highwater.isLess" -}}
{{- $units := dict "n" 1e-9 "u" 1e-6 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 }}
{{- $numbers := list }}
{{- range . }}
{{- $unit := regexFind "[A-Za-z]+$" (toString .) }}
{{- $numbers = append $numbers (mulf (toString . | trimSuffix $unit) (get $units $unit | default 1)) }}
{{- end }}
{{- if lt (first $numbers) (last $numbers) }}true{{ end -}}
{{- end }}
