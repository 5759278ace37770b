{{/* `node.config` or `edge.config` as JSON, with numbers in place of sizes and durations such as "14 d". The chart calculates with
     some of these settings, and images before 0.3.0 accept no units. */}}
{{- define "banyan.config" -}}
{{- $config := deepCopy (default dict .) -}}
{{- include "banyan.removeUnits" $config -}}
{{- toJson $config -}}
{{- end -}}

{{/* Converts the settings of a table in place. A setting's name specifies its unit (docs/configuration.md). */}}
{{- define "banyan.removeUnits" -}}
{{- $bytes := dict "kB" 1000 "MB" 1000000 "GB" 1000000000 "KiB" 1024 "MiB" 1048576 "GiB" 1073741824 -}}
{{- $milliseconds := dict "ms" 1 "s" 1000 "min" 60000 "h" 3600000 "d" 86400000 -}}
{{- range $name, $value := . -}}
{{- if kindIs "map" $value -}}
{{- include "banyan.removeUnits" $value -}}
{{- else if include "banyan.isTables" $value -}}
{{- range $value }}{{ include "banyan.removeUnits" . }}{{ end -}}
{{- else if regexMatch "^[0-9]+(\\.[0-9]+)? ?[A-Za-z]+$" (toString $value) -}}
{{- $number := regexFind "^[0-9.]+" $value | float64 -}}
{{- $unit := regexFind "[A-Za-z]+$" $value -}}
{{- $words := splitList "_" $name -}}
{{- $ownUnit := get (dict "ms" 1 "s" 1000 "days" 86400000) (last $words) -}}
{{- if and (has "bytes" $words) (hasKey $bytes $unit) -}}
{{- $_ := set $ $name (mulf $number (get $bytes $unit) | int64) -}}
{{- else if and $ownUnit (hasKey $milliseconds $unit) -}}
{{- $converted := divf (mulf $number (get $milliseconds $unit)) $ownUnit -}}
{{- if ne $converted (floor $converted) -}}
{{- fail (printf "\n\n  %s: %s is not a whole number in the unit of this setting\n" $name $value) -}}
{{- end -}}
{{- $_ := set $ $name (int64 $converted) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
