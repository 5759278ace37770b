{{- with .Values.networkPolicy }}
{{- if .enabled }}
{{- $mine := dict "podSelector" (dict "matchLabels" (include "banyan.release" $ | fromYaml)) }}
{{- $peers := $mine }}
{{- $hasExporter := dig "export" "enabled" false $.Values.AsMap }}
{{- if $hasExporter }}
{{- /* The exporter is an ordinary client of the edges. */}}
{{- $peers = deepCopy $mine }}
{{- $_ := set $peers.podSelector "matchExpressions" (list (dict "key" "app.kubernetes.io/component" "operator" "NotIn" "values" (list "export"))) }}
{{- end }}
{{- if $.Values.node.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" "node" "name" "node") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "banyan.selector" (dict "root" $ "component" "node") | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{port: 7000}]
      from: {{ toJson (list $peers) }}
    - ports: [{port: 9090}]
      {{- with .metricsFrom }}
      from: {{ toJson . }}
      {{- end }}
    {{- with .nodeIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  egress:
    - ports: [{port: 7000}]
      to: {{ toJson (list $mine) }}
    # DNS.
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    {{- if include "banyan.nodesUseStore" $ }}
    # The object store for backups.
    - {}
    {{- end }}
    {{- with .nodeEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- if $.Values.edge.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" "edge" "name" "edge") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "banyan.selector" (dict "root" $ "component" "edge") | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        {{- range include "banyan.edgeContainerPorts" $ | fromJsonArray }}
        - {port: {{ .containerPort }}, protocol: {{ .protocol }}}
        {{- end }}
      {{- with .edgeFrom }}
      {{- /* `helm test` connects through an edge. */}}
      from: {{ toJson (append . $mine) }}
      {{- end }}
    - ports: [{port: 9091}]
      {{- if .metricsFrom }}
      from: {{ toJson (concat .metricsFrom (default list .consoleFrom)) }}
      {{- end }}
  # Subscribers choose where notifications go; `edge.config.egress.reach` restricts the destinations.
  egress: [{}]
{{- end }}
{{- if $hasExporter }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" "export" "name" "export") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "banyan.selector" (dict "root" $ "component" "export") | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{port: 9464}]
      {{- with .metricsFrom }}
      from: {{ toJson . }}
      {{- end }}
  # The addresses of the edges and of the object store are not known here.
  egress: [{}]
{{- end }}
---
# Jobs connect to nodes, the API server or an object store, and accept no connections.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" "job" "name" "jobs") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "banyan.release" $ | nindent 6 }}
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [backup, leave, secrets, test]}
  policyTypes: [Ingress, Egress]
  egress: [{}]
{{- end }}
{{- end }}
