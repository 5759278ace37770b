{{/* The surplus nodes, as a JSON list of set (the StatefulSet name) and ordinal (the first node to remove). */}}
{{- define "banyan.leaving" -}}
{{- $wanted := dict -}}
{{- range include "banyan.nodeSets" . | fromJsonArray }}{{ $_ := set $wanted .name .replicas }}{{ end -}}
{{- $leaving := list -}}
{{- range $name, $now := include "banyan.nodeSetsNow" . | fromJson -}}
{{- $left := get $wanted $name | default 0 -}}
{{- if gt (int $now.replicas) (int $left) -}}
{{- $leaving = append $leaving (dict "set" $name "ordinal" $left) -}}
{{- end -}}
{{- end -}}
{{- toJson $leaving -}}
{{- end -}}

{{- if .Values.node.enabled }}
{{- $leaving := include "banyan.leaving" . | fromJsonArray }}
# Removes surplus members from the cluster. Helm deletes no pod until this job has moved their replicas to the remaining nodes.
# Doing this at pod termination would be too late: the pod cannot decline, its grace period is limited, and it cannot know whether
# it will return. An upgrade runs the job only if it removes nodes. The state at a rollback is unknown at render time, so a
# rollback always runs it.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "leave" "name" "leave") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-rollback{{ if $leaving }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  template:
    metadata:
      {{- include "banyan.podMetadata" (dict "root" . "component" "leave" "values" .Values.jobs) | nindent 6 }}
    spec:
      serviceAccountName: {{ include "banyan.nodeServiceAccount" . }}
      {{- /* Any node can list the members, even if it is not ready. */}}
      {{- $env := include "banyan.jobCtlEnv" (dict "root" . "node" (printf "%s:7000" (include "banyan.peers" .))) }}
      {{- range include "banyan.nodeSets" . | fromJsonArray }}
      {{- $leaving = append $leaving (dict "set" .name "ordinal" .replicas) }}
      {{- end }}
      {{- /* Leave concurrently, so that no departing node receives replicas from another. */}}
      {{- $containers := list }}
      {{- range uniq $leaving }}
      {{- $first := include "banyan.member" (dict "root" $ "set" .set "ordinal" .ordinal) }}
      {{- $name := printf "leave%s" (trimPrefix (printf "%s-node" (include "banyan.name" $)) .set) }}
      {{- $args := list "ctl" "node" "leave" (printf "--from=%s" $first) "--wait-s=86400" }}
      {{- $containers = append $containers (dict "name" $name "env" $env "args" $args) }}
      {{- end }}
      {{- include "banyan.jobPodSpec" (dict "root" . "containers" $containers "together" true) | nindent 6 }}
{{- end }}
