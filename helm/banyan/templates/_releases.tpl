{{/* Compatibility with older binaries. `image.tag` may name a release older than the chart, which would exit on an unknown
     setting or option. files/since.yaml lists the release that introduced each. */}}

{{/* The release of a binary. Arguments: root, program (node or edge). A tag that is not a version counts as the chart's own
     release. */}}
{{- define "banyan.programRelease" -}}
{{- $tag := .root.Values.image.tag -}}
{{- if eq .program "edge" }}{{ $tag = default $tag .root.Values.edge.image.tag }}{{ end -}}
{{- default .root.Chart.AppVersion (regexFind "^v?[0-9]+\\.[0-9]+(\\.[0-9]+)?" $tag) | trimPrefix "v" -}}
{{- end -}}

{{/* Removes the settings that the binary's release does not support, and returns their names. Arguments: root, program, settings.
     The result also lists unsupported values as `name=value`, and unsupported keys in an array of tables as `name=key`. These are not
     removed, because the binary would fall back to a default or misread the entry; checks.yaml rejects them. */}}
{{- define "banyan.leaveOut" -}}
{{- $release := include "banyan.programRelease" . -}}
{{- $names := list -}}
{{- range $name, $since := index (.root.Files.Get "files/since.yaml" | fromYaml) .program -}}
{{- if semverCompare (printf "<%s" $since) $release -}}
{{- $words := splitList "=" $name -}}
{{- $path := first $words | splitList "." -}}
{{- $key := last $path -}}
{{- $parent := $.settings -}}
{{- range initial $path }}{{ $parent = default dict (get $parent .) }}{{ end -}}
{{- if kindIs "slice" $parent -}}
{{- range $parent -}}
{{- if hasKey . $key }}{{ $names = append $names (printf "%s=%s" (initial $path | join ".") $key) }}{{ end -}}
{{- end -}}
{{- else if and (hasKey $parent $key) (or (eq (len $words) 1) (eq (get $parent $key | toString) (last $words))) -}}
{{- $names = append $names $name -}}
{{- if eq (len $words) 1 }}{{ $_ := unset $parent $key }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson $names -}}
{{- end -}}

{{/* Whether the node image, which jobs also run, supports an option. Arguments: root, option. */}}
{{- define "banyan.hasOption" -}}
{{- $since := index (.root.Files.Get "files/since.yaml" | fromYaml).options .option -}}
{{- if semverCompare (printf ">=%s" $since) (include "banyan.programRelease" (dict "root" .root "program" "node")) }}yes{{ end -}}
{{- end -}}
