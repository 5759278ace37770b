{{- with .Values.node }}
{{- if and .enabled .podDisruptionBudget.enabled (gt (int .replicas) 1) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" "node" "name" "node") | nindent 2 }}
spec:
  {{- /* The number of replicas that a shard can lose without losing its quorum. Never 0, which would block draining a machine
         forever. */}}
  {{- $lost := div (sub (min .replicas .replicationFactor) 1) 2 }}
  {{- /* Two evictions could hit two zones while an upgrade replaces nodes in a third. */}}
  {{- if .zones }}{{ $lost = 1 }}{{ end }}
  maxUnavailable: {{ default (max 1 $lost) .podDisruptionBudget.maxUnavailable }}
  {{- with .podDisruptionBudget.unhealthyPodEvictionPolicy }}
  unhealthyPodEvictionPolicy: {{ . }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "banyan.selector" (dict "root" $ "component" "node") | nindent 6 }}
{{- end }}
{{- end }}
