{{/* What older programs do not know. `image.tag` may name a release before the chart's own, which would end at a setting or an option that it
     has never heard of: files/since.yaml has the release that began each. */}}

{{/* The release of a program: root, program (node or edge). A tag that names no release counts as the chart's own. */}}
{{- define "banyan.programRelease" -}}
{{- $tag := .root.Values.image.tag -}}
{{- if eq .program "edge" }}{{ $tag = default $tag .root.Values.edge.image.tag }}{{ end -}}
{{- default .root.Chart.AppVersion (regexFind "^v?[0-9]+\\.[0-9]+(\\.[0-9]+)?" $tag) | trimPrefix "v" -}}
{{- end -}}

{{/* Takes out of a program's settings what its release does not know: root, program, settings. Returns the names. Among them are values that it
     does not know, as `name=value`. They stay, for without them the program would take its default: checks.yaml refuses them. */}}
{{- define "banyan.leaveOut" -}}
{{- $release := include "banyan.programRelease" . -}}
{{- $names := list -}}
{{- range $name, $since := index (.root.Files.Get "files/since.yaml" | fromYaml) .program -}}
{{- if semverCompare (printf "<%s" $since) $release -}}
{{- $words := splitList "=" $name -}}
{{- $path := first $words | splitList "." -}}
{{- $key := last $path -}}
{{- $table := $.settings -}}
{{- range initial $path -}}
{{- if kindIs "slice" (get $table .) -}}
{{- /* Tables that stand more than once came with all their keys. */ -}}
{{- $key = . -}}
{{- $name = initial $path | join "." -}}
{{- else -}}
{{- $table = default dict (get $table .) -}}
{{- end -}}
{{- end -}}
{{- if and (hasKey $table $key) (or (eq (len $words) 1) (eq (get $table $key | toString) (last $words))) -}}
{{- $names = append $names $name -}}
{{- if eq (len $words) 1 }}{{ $_ := unset $table $key }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson $names -}}
{{- end -}}

{{/* Whether the nodes' image, which jobs run, too, knows an option: root, option. */}}
{{- define "banyan.hasOption" -}}
{{- $since := index (.root.Files.Get "files/since.yaml" | fromYaml).options .option -}}
{{- if semverCompare (printf ">=%s" $since) (include "banyan.programRelease" (dict "root" .root "program" "node")) }}yes{{ end -}}
{{- end -}}
