{{- with .Values.metrics }}
{{- $kind := .monitor }}
{{- if ne $kind "none" }}
{{- range $component := list "node" "edge" "export" }}
{{- if dig $component "enabled" false $.Values.AsMap }}
{{- $port := ternary (dict "name" "metrics" "number" 9464) (dict "name" "admin" "number" 9091) (eq $component "export") }}
{{- if and (eq $kind "ServiceMonitor") (ne $component "node") }}
---
# Exposes the metrics port to Prometheus only.
apiVersion: v1
kind: Service
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" $component "name" (printf "%s-metrics" $component)) | nindent 2 }}
spec:
  clusterIP: None
  selector:
    {{- include "banyan.selector" (dict "root" $ "component" $component) | nindent 4 }}
  ports:
    - {name: metrics, port: {{ $port.number }}, targetPort: {{ $port.name }}}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: {{ $kind }}
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" $component "name" $component "labels" $.Values.metrics.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "banyan.selector" (dict "root" $ "component" $component) | nindent 6 }}
  {{ ternary "endpoints" "podMetricsEndpoints" (eq $kind "ServiceMonitor") }}:
    - port: {{ ternary "metrics" $port.name (eq $kind "ServiceMonitor") }}
      interval: {{ $.Values.metrics.interval }}
      relabelings:
        # Use the pod name: alerts and dashboards can display it, and a node keeps it when its pod is replaced.
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        {{- with $.Values.metrics.relabelings }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
