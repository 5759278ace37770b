{{- if eq .Values.tls.source "certManager" }}
{{- $name := include "banyan.name" . }}
{{- $issuer := .Values.tls.issuer }}
{{- if not $issuer }}
{{- $issuer = dict "name" (printf "%s-ca" $name) "kind" "Issuer" }}
# A dedicated CA for this release, because any holder of one of its certificates is trusted as part of the cluster.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "ca" "name" "self-signed") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "ca" "name" "ca") | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}-ca
  secretName: {{ $name }}-ca
  secretTemplate:
    labels:
      {{- include "banyan.selector" (dict "root" . "component" "ca") | nindent 6 }}
  duration: 87600h
  {{- /* With a new key, renewed certificates and older ones would not trust each other. */}}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: {{ $name }}-self-signed, kind: Issuer}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "ca" "name" "ca") | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}-ca}
{{- end }}
{{- $edge := .Values.edge }}
{{- $certificates := dict "edge-tls" (dict "names" (list "banyan-edge") "issuer" $issuer) }}
{{- if .Values.node.enabled }}
{{- $_ := set $certificates "node-tls" (dict "names" (list "banyan-node") "issuer" $issuer) }}
{{- end }}
{{- if and $edge.enabled $edge.https.enabled (not $edge.https.secret) }}
{{- $names := include "banyan.httpsNames" . | fromJsonArray }}
{{- /* A public CA does not sign cluster-internal names. */}}
{{- if $edge.https.issuer }}{{ $names = include "banyan.publicNames" . | fromJsonArray }}{{ end }}
{{- $_ := set $certificates "https" (dict "names" $names "issuer" (default $issuer $edge.https.issuer) "algorithm" $edge.https.keyAlgorithm) }}
{{- end }}
{{- range $suffix, $certificate := $certificates }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" "ca" "name" $suffix) | nindent 2 }}
spec:
  secretName: {{ $name }}-{{ $suffix }}
  {{- /* Same labels as Secrets from the other sources, so that deleting the release's objects by label includes these. */}}
  secretTemplate:
    labels:
      {{- include "banyan.selector" (dict "root" $ "component" "ca") | nindent 6 }}
  duration: {{ $.Values.tls.duration }}
  {{- $algorithm := default "ECDSA" $certificate.algorithm }}
  privateKey: {algorithm: {{ $algorithm }}, size: {{ ternary 2048 256 (eq $algorithm "RSA") }}, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  {{- $hosts := dict "dnsNames" list "ipAddresses" list }}
  {{- range $certificate.names }}
  {{- $field := ternary "ipAddresses" "dnsNames" (regexMatch "^[.0-9]+$|:.*:" .) }}
  {{- $_ := set $hosts $field (append (get $hosts $field) .) }}
  {{- end }}
  {{- range $field, $names := $hosts }}
  {{- with $names }}
  {{ $field }}:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  issuerRef:
    {{- toYaml $certificate.issuer | nindent 4 }}
{{- end }}
{{- end }}
