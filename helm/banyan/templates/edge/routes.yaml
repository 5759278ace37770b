{{- $edge := .Values.edge }}
{{- $service := printf "%s-edge" (include "banyan.name" .) }}
{{- $mqtt := printf "%s-mqtt-ingress" (include "banyan.name" .) }}
{{- $port := ternary "http" "https" $edge.http.enabled }}
{{- if and $edge.enabled $edge.ingress.enabled }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "edge" "name" "edge") | nindent 2 }}
  {{- with $edge.ingress.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $edge.ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with $edge.ingress.tls }}
  tls:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range .Values.scl.hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: {service: {name: {{ $service }}, port: {name: {{ $port }}}}}
          {{- if $edge.ingress.mqtt }}
          - path: /mqtt
            pathType: Exact
            backend: {service: {name: {{ $mqtt }}, port: {name: mqtt}}}
          {{- end }}
    {{- end }}
{{- end }}
{{- if and $edge.enabled $edge.httpRoute.enabled }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "edge" "name" "edge") | nindent 2 }}
  {{- with $edge.httpRoute.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  parentRefs:
    {{- toYaml $edge.httpRoute.parentRefs | nindent 4 }}
  hostnames:
    {{- toYaml .Values.scl.hosts | nindent 4 }}
  rules:
    - backendRefs:
        - name: {{ $service }}
          port: {{ ternary $edge.service.httpPort $edge.service.httpsPort $edge.http.enabled }}
    {{- if $edge.httpRoute.mqtt }}
    - matches: [{path: {type: Exact, value: /mqtt}}]
      backendRefs:
        - name: {{ $mqtt }}
          port: 1883
    {{- end }}
{{- end }}
