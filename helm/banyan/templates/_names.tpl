{{/* Names, labels, images and addresses. */}}

{{/* The prefix of all object names. Truncated so that the longest derived name, including an ordinal or job number, is still a
     valid label. */}}
{{- define "banyan.name" -}}
{{- $name := default .Chart.Name .Values.nameOverride -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride -}}
{{- else if contains $name .Release.Name -}}
{{- .Release.Name | trunc 42 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 42 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "banyan.namespace" -}}
{{- default .Release.Namespace .Values.namespaceOverride -}}
{{- end -}}

{{/* Pod selector labels. Arguments: root, component, zone (omit to select all zones). Selectors are immutable, so they must not
     contain the version or any value other than the name. */}}
{{- define "banyan.selector" -}}
{{ include "banyan.release" .root }}
app.kubernetes.io/component: {{ .component }}
{{- with .zone }}
topology.kubernetes.io/zone: {{ . | quote }}
{{- end }}
{{- end -}}

{{/* Selector labels that match every pod in the release. */}}
{{- define "banyan.release" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{/* An object's name, namespace and labels. Arguments: root, component, and either name (appended to the prefix) or fullName. */}}
{{- define "banyan.metadata" -}}
name: {{ default (printf "%s-%s" (include "banyan.name" .root) (default "" .name)) .fullName }}
namespace: {{ include "banyan.namespace" .root }}
labels:
  {{- include "banyan.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .root.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .root.Release.Service }}
  app.kubernetes.io/part-of: banyan
  helm.sh/chart: {{ printf "%s-%s" .root.Chart.Name .root.Chart.Version | replace "+" "_" }}
  {{- with merge dict (default dict .labels) .root.Values.commonLabels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end -}}

{{/* An image reference. Arguments: root, image (repository, tag, digest). */}}
{{- define "banyan.image" -}}
{{- with .root.Values.image.registry }}{{ trimSuffix "/" . }}/{{ end -}}
{{- .image.repository -}}
{{- if .image.digest }}@{{ .image.digest }}{{ else }}:{{ coalesce .image.tag .root.Values.image.tag .root.Chart.AppVersion }}{{ end -}}
{{- end -}}

{{/* The DNS domain in which each node pod has a name, even before it is ready. */}}
{{- define "banyan.peers" -}}
{{- include "banyan.name" . }}-peers.{{ include "banyan.namespace" . }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The address of the Service that routes to any ready node. */}}
{{- define "banyan.nodes" -}}
{{- include "banyan.name" . }}-nodes.{{ include "banyan.namespace" . }}.svc.{{ .Values.clusterDomain }}:7000
{{- end -}}

{{/* A node's advertised member address. Arguments: root, set (the StatefulSet name), ordinal. */}}
{{- define "banyan.member" -}}
{{- .set }}-{{ .ordinal }}.{{ include "banyan.peers" .root }}:7000
{{- end -}}

{{/* The public URI of this SCL, if the values determine it. */}}
{{- define "banyan.publicUri" -}}
{{- if .Values.scl.publicUri -}}
{{- .Values.scl.publicUri -}}
{{- else if .Values.scl.hosts -}}
https://{{ first .Values.scl.hosts }}
{{- end -}}
{{- end -}}

{{/* The public URI for edges, which would otherwise advertise their listen address. Empty if the edges are exposed externally and
     the values specify no name: an edge without a public URI builds links from the host name in the request. */}}
{{- define "banyan.edgePublicUri" -}}
{{- $edge := .Values.edge -}}
{{- if include "banyan.publicUri" . -}}
{{- include "banyan.publicUri" . -}}
{{- else if and (or $edge.https.enabled $edge.http.enabled) (eq $edge.service.type "ClusterIP") (not .Values.scl.authorities) -}}
{{- $scheme := ternary "https" "http" $edge.https.enabled -}}
{{- $port := ternary $edge.service.httpsPort $edge.service.httpPort $edge.https.enabled | int -}}
{{- printf "%s://%s-edge.%s.svc.%s" $scheme (include "banyan.name" .) (include "banyan.namespace" .) .Values.clusterDomain -}}
{{- if ne $port (ternary 443 80 $edge.https.enabled) }}:{{ $port }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* Names of the Secrets with certificates, keys and credentials. A user-provided Secret takes precedence. */}}
{{- define "banyan.nodeTlsSecret" -}}
{{- if eq .Values.tls.source "existing" }}{{ .Values.tls.nodeSecret }}{{ else }}{{ include "banyan.name" . }}-node-tls{{ end -}}
{{- end -}}

{{- define "banyan.edgeTlsSecret" -}}
{{- if eq .Values.tls.source "existing" }}{{ .Values.tls.edgeSecret }}{{ else }}{{ include "banyan.name" . }}-edge-tls{{ end -}}
{{- end -}}

{{- define "banyan.httpsSecret" -}}
{{- default (printf "%s-https" (include "banyan.name" .)) .Values.edge.https.secret -}}
{{- end -}}

{{- define "banyan.kekSecret" -}}
{{- default (printf "%s-kek" (include "banyan.name" .)) .Values.keys.secret -}}
{{- end -}}

{{- define "banyan.credentialsSecret" -}}
{{- default (printf "%s-credentials" (include "banyan.name" .)) .Values.credentials.secret -}}
{{- end -}}

{{/* The public host names at which clients check the edge certificate. */}}
{{- define "banyan.publicNames" -}}
{{- $names := .Values.scl.hosts -}}
{{- range list "devices" "mqtt" -}}
{{- if dig . "enabled" false $.Values.edge }}{{ $names = append $names (dig . "host" "" $.Values.edge) }}{{ end -}}
{{- end -}}
{{- compact $names | uniq | toJson -}}
{{- end -}}

{{/* The DNS names in the edge certificate: the public host names and the Service names. */}}
{{- define "banyan.httpsNames" -}}
{{- $service := printf "%s-edge" (include "banyan.name" .) -}}
{{- $namespaced := printf "%s.%s" $service (include "banyan.namespace" .) -}}
{{- $own := list $service $namespaced (printf "%s.svc" $namespaced) (printf "%s.svc.%s" $namespaced .Values.clusterDomain) -}}
{{- concat (include "banyan.publicNames" . | fromJsonArray) $own | uniq | toJson -}}
{{- end -}}
