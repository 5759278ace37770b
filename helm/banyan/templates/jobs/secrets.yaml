{{/* Arguments that name the Secrets to generate once and keep. Empty if the user or cert-manager provides all of them. */}}
{{- define "banyan.generatedSecrets" -}}
{{- $arguments := list -}}
{{- if eq .Values.tls.source "generated" -}}
{{- $arguments = append $arguments (printf "--node-tls=%s" (include "banyan.nodeTlsSecret" .)) -}}
{{- $arguments = append $arguments (printf "--edge-tls=%s" (include "banyan.edgeTlsSecret" .)) -}}
{{- if and .Values.edge.enabled .Values.edge.https.enabled (not .Values.edge.https.secret) -}}
{{- $arguments = append $arguments (printf "--https=%s" (include "banyan.httpsSecret" .)) -}}
{{- end -}}
{{- end -}}
{{- if and .Values.node.enabled .Values.keys.enabled (not .Values.keys.secret) -}}
{{- $arguments = append $arguments (printf "--kek=%s" (include "banyan.kekSecret" .)) -}}
{{- end -}}
{{- if and .Values.edge.enabled (not .Values.edge.open) (not .Values.credentials.secret) -}}
{{- $arguments = append $arguments (printf "--credentials=%s" (include "banyan.credentialsSecret" .)) -}}
{{- end -}}
{{- toJson $arguments -}}
{{- end -}}

{{- $arguments := include "banyan.generatedSecrets" . | fromJsonArray }}
{{- $namespace := include "banyan.namespace" . }}
{{- $names := list }}
{{- $missing := list }}
{{- range $arguments }}
{{- $name := splitList "=" . | last }}
{{- $names = append $names $name }}
{{- /* If Helm has no cluster access, the job does the check: it leaves existing Secrets unchanged. */}}
{{- if not (lookup "v1" "Secret" $namespace $name) }}{{ $missing = append $missing $name }}{{ end }}
{{- end }}
{{- if $missing }}
{{- $metadata := include "banyan.metadata" (dict "root" . "component" "secrets" "name" "secrets") }}
# Creates the missing Secrets before anything needs them. Like the data, they outlive the release.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- $metadata | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: {{ toJson $names }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "banyan.name" . }}-secrets}
subjects:
  - {kind: ServiceAccount, name: {{ include "banyan.name" . }}-secrets, namespace: {{ $namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- $metadata | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-5"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  template:
    metadata:
      {{- include "banyan.podMetadata" (dict "root" . "component" "secrets" "values" .Values.jobs) | nindent 6 }}
    spec:
      serviceAccountName: {{ include "banyan.name" . }}-secrets
      {{- $arguments = concat (list "secrets" (printf "--namespace=%s" $namespace) (printf "--scl-base=%s" .Values.scl.base)) $arguments }}
      {{- range $key, $value := include "banyan.selector" (dict "root" . "component" "secrets") | fromYaml }}
      {{- $arguments = append $arguments (printf "--label=%s=%s" $key $value) }}
      {{- end }}
      {{- range include "banyan.httpsNames" . | fromJsonArray }}
      {{- $arguments = append $arguments (printf "--host=%s" .) }}
      {{- end }}
      {{- $container := dict "name" "secrets" "args" $arguments }}
      {{- include "banyan.jobPodSpec" (dict "root" . "token" true "containers" (list $container)) | nindent 6 }}
{{- end }}
