{{- if .Values.metrics.rules }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "alerts" "name" "alerts" "labels" .Values.metrics.labels) | nindent 2 }}
spec:
  {{- $alerts := .Files.Get "files/alerts.yaml" }}
  {{- with .Values.metrics.docsUrl }}
  {{- /* Without docsUrl, alerts name the runbook page but do not link to it. */}}
  {{- $page := ternary . (printf "%s/runbooks.md" (trimSuffix "/" .)) (regexMatch "\\.(html|md)$" .) }}
  {{- $alerts = $alerts | replace "runbook: docs/runbooks.md" (printf "runbook_url: %s" $page) }}
  {{- end }}
  {{- $alerts | fromYaml | toYaml | nindent 2 }}
{{- end }}
