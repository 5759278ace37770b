{{- if .Values.node.enabled }}
# Gives each node pod its own DNS name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "node" "name" "peers") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "banyan.selector" (dict "root" . "component" "node") | nindent 4 }}
  ports:
    - {name: rpc, port: 7000, targetPort: rpc}
    - {name: metrics, port: 9090, targetPort: admin}
---
# Routes to any ready node, for jobs and operators.
apiVersion: v1
kind: Service
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "node" "name" "nodes") | nindent 2 }}
spec:
  selector:
    {{- include "banyan.selector" (dict "root" . "component" "node") | nindent 4 }}
  ports:
    - {name: rpc, port: 7000, targetPort: rpc}
{{- end }}
