{{- with .Values.metrics }}
{{- $kind := .monitor }}
{{- if ne $kind "none" }}
{{- range $component := list "node" "edge" }}
{{- if index $.Values $component "enabled" }}
{{- if and (eq $kind "ServiceMonitor") (eq $component "edge") }}
---
# Exposes the metrics port to Prometheus only, separately from the Service for devices.
apiVersion: v1
kind: Service
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" $component "name" "edge-metrics") | nindent 2 }}
spec:
  clusterIP: None
  selector:
    {{- include "banyan.selector" (dict "root" $ "component" $component) | nindent 4 }}
  ports:
    - {name: metrics, port: 9091, targetPort: admin}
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
    - port: {{ ternary "metrics" "admin" (eq $kind "ServiceMonitor") }}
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
