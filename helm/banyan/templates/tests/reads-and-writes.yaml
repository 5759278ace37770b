{{- /* Skip the test if the edge requires a client certificate, which the test does not have. */}}
{{- if and .Values.node.enabled .Values.edge.enabled (or .Values.edge.http.enabled (and .Values.edge.https.enabled (not .Values.edge.https.clientCaSecret))) }}
{{- $scheme := ternary "http" "https" .Values.edge.http.enabled }}
{{- $port := ternary .Values.edge.service.httpPort .Values.edge.service.httpsPort .Values.edge.http.enabled | int }}
{{- $url := printf "%s://%s-edge.%s.svc.%s:%d" $scheme (include "banyan.name" .) (include "banyan.namespace" .) .Values.clusterDomain $port }}
# Registers an application through an edge, writes a value, reads it back, and cleans up.
apiVersion: v1
kind: Pod
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "test" "name" "test") | nindent 2 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  serviceAccountName: {{ include "banyan.nodeServiceAccount" . }}
  {{- $env := include "banyan.jobCtlEnv" (dict "root" . "node" (include "banyan.nodes" .)) }}
  {{- $container := dict "name" "test" "env" $env "args" (list "ctl" "check" (printf "--edge=%s" $url)) }}
  {{- include "banyan.jobPodSpec" (dict "root" . "containers" (list $container)) | nindent 2 }}
{{- end }}
