{{- define "banyan.nodeServiceAccount" -}}
{{- default (ternary (printf "%s-node" (include "banyan.name" .)) "default" .Values.node.serviceAccount.create) .Values.node.serviceAccount.name -}}
{{- end -}}

{{- define "banyan.edgeServiceAccount" -}}
{{- default (ternary (printf "%s-edge" (include "banyan.name" .)) "default" .Values.edge.serviceAccount.create) .Values.edge.serviceAccount.name -}}
{{- end -}}

{{/* The exporter's own service account; empty if it uses that of the nodes. */}}
{{- define "banyan.exportServiceAccount" -}}
{{- $account := dig "export" "serviceAccount" dict .Values.AsMap -}}
{{- default (ternary (printf "%s-export" (include "banyan.name" .)) "" (not (empty $account.create))) $account.name -}}
{{- end -}}

{{- range $component := list "edge" "export" "node" }}
{{- $name := include (printf "banyan.%sServiceAccount" $component) $ }}
{{- $values := default dict (index $.Values $component) }}
{{- if and $values.enabled (dig "serviceAccount" "create" false $values) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" $component "fullName" $name) | nindent 2 }}
  {{- with $values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- end }}
