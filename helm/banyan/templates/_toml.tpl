{{/* Renders a map as TOML. Arguments: table (the table path, initially empty), settings. Helm's toToml writes integers as floats,
     which the binaries reject. JSON strings are valid TOML strings. */}}
{{- define "banyan.toml" -}}
{{- $path := .table -}}
{{- range $key, $value := .settings }}
{{- if not (or (kindIs "map" $value) (kindIs "invalid" $value) (include "banyan.isTables" $value)) }}
{{ $key }} = {{ toRawJson $value }}
{{- end }}
{{- end }}
{{- range $key, $value := .settings }}
{{- $name := ternary (printf "%s.%s" $path $key) $key (ne $path "") }}
{{- if kindIs "map" $value }}
{{- with include "banyan.toml" (dict "table" $name "settings" $value) }}

[{{ $name }}]
{{- . }}
{{- end }}
{{- else if include "banyan.isTables" $value }}
{{- range $value }}

[[{{ $name }}]]
{{- include "banyan.toml" (dict "table" $name "settings" .) }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Whether a value is a list of maps. */}}
{{- define "banyan.isTables" -}}
{{- if kindIs "slice" . }}{{ if . }}{{ if kindIs "map" (first .) }}yes{{ end }}{{ end }}{{ end -}}
{{- end -}}
