{{/* The Deployment's replica count; empty omits the field. With autoscaling, this is the current count, because Kubernetes resets
     it to 1 when Helm removes the field. Once the autoscaler has changed the count, it owns the field: Helm 4's server-side apply
     would conflict on a different count, and does not remove fields that others own. If Helm has no cluster access, another tool
     reapplies the objects repeatedly, and a fixed count would undo the autoscaler's changes. */}}
{{- define "banyan.edgeReplicas" -}}
{{- if not .Values.edge.autoscaling.enabled -}}
{{- .Values.edge.replicas -}}
{{- else -}}
{{- $isApplied := false -}}
{{- $isScaled := false -}}
{{- $now := lookup "apps/v1" "Deployment" (include "banyan.namespace" .) (printf "%s-edge" (include "banyan.name" .)) -}}
{{- range dig "metadata" "managedFields" list $now -}}
{{- if and (eq .operation "Apply") (contains "helm" .manager) }}{{ $isApplied = true }}{{ end -}}
{{- if and (eq (dig "subresource" "" .) "scale") (hasKey (dig "fieldsV1" "f:spec" dict .) "f:replicas") }}{{ $isScaled = true }}{{ end -}}
{{- end -}}
{{- if and $now (not (and $isApplied $isScaled)) }}{{ int $now.spec.replicas }}{{ end -}}
{{- end -}}
{{- end -}}

{{- with .Values.edge }}
{{- $name := printf "%s-edge" (include "banyan.name" $) }}
{{- if and .enabled .autoscaling.enabled }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" "edge" "name" "edge") | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ $name }}}
  minReplicas: {{ .autoscaling.minReplicas }}
  maxReplicas: {{ .autoscaling.maxReplicas }}
  metrics:
    {{- toYaml .autoscaling.metrics | nindent 4 }}
  {{- with .autoscaling.behavior }}
  behavior:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- $fewest := ternary .autoscaling.minReplicas .replicas .autoscaling.enabled }}
{{- if and .enabled .podDisruptionBudget.enabled (gt (int $fewest) 1) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" "edge" "name" "edge") | nindent 2 }}
spec:
  maxUnavailable: {{ .podDisruptionBudget.maxUnavailable }}
  selector:
    matchLabels:
      {{- include "banyan.selector" (dict "root" $ "component" "edge") | nindent 6 }}
{{- end }}
{{- end }}
