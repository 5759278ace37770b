{{/* The ports for devices and applications, as a list of name, port, containerPort, protocol and appProtocol. */}}
{{- define "banyan.edgePorts" -}}
{{- $edge := .Values.edge -}}
{{- $ports := list -}}
{{- if $edge.https.enabled -}}
{{- $ports = append $ports (dict "name" "https" "port" $edge.service.httpsPort "containerPort" 8443 "protocol" "TCP" "appProtocol" "https") -}}
{{- end -}}
{{- if $edge.http.enabled -}}
{{- $ports = append $ports (dict "name" "http" "port" $edge.service.httpPort "containerPort" 8080 "protocol" "TCP" "appProtocol" "http") -}}
{{- end -}}
{{- range $edge.extraPorts -}}
{{- $ports = append $ports (merge dict . (dict "containerPort" .port "protocol" "TCP")) -}}
{{- end -}}
{{- toJson $ports -}}
{{- end -}}

{{/* Ports for other SCLs. */}}
{{- define "banyan.midPorts" -}}
{{- $ports := list -}}
{{- range $name, $port := dict "bootstrap" 8444 "psk" 8445 "certificates" 8446 -}}
{{- if index $.Values.edge.mid $name -}}
{{- $ports = append $ports (dict "name" (printf "mid-%s" $name | trunc 15) "port" $port "containerPort" $port "protocol" "TCP") -}}
{{- end -}}
{{- end -}}
{{- toJson $ports -}}
{{- end -}}

{{/* Whether the Service for managed devices also carries their UDP port. If the values do not specify this, an installed Service
     with both ports keeps them, because devices know its address. */}}
{{- define "banyan.hasMixedService" -}}
{{- $isMixed := dig "devices" "mixedService" "" .Values.edge -}}
{{- if kindIs "bool" $isMixed -}}
{{- if $isMixed }}yes{{ end -}}
{{- else -}}
{{- $now := lookup "v1" "Service" (include "banyan.namespace" .) (printf "%s-devices" (include "banyan.name" .)) -}}
{{- range dig "spec" "ports" list $now }}{{ if eq .name "stun" }}yes{{ end }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* The edge Services, as a list of name, service (its values) and ports. */}}
{{- define "banyan.edgeServices" -}}
{{- $edge := .Values.edge -}}
{{- $services := list -}}
{{- with include "banyan.edgePorts" . | fromJsonArray -}}
{{- $services = append $services (dict "name" "edge" "service" $edge.service "ports" .) -}}
{{- end -}}
{{- with include "banyan.midPorts" . | fromJsonArray -}}
{{- $services = append $services (dict "name" "mid" "service" $edge.mid.service "ports" .) -}}
{{- end -}}
{{- if dig "devices" "enabled" false $edge -}}
{{- $ports := list (dict "name" "devices" "port" 7547 "containerPort" 7547 "protocol" "TCP") -}}
{{- $udp := list -}}
{{- if $edge.devices.udp -}}
{{- $udp = list (dict "name" "stun" "port" 3478 "containerPort" 3478 "protocol" "UDP") -}}
{{- end -}}
{{- if include "banyan.hasMixedService" . -}}
{{- $ports = concat $ports $udp -}}
{{- $udp = list -}}
{{- end -}}
{{- $services = append $services (dict "name" "devices" "service" $edge.devices.service "ports" $ports) -}}
{{- with $udp -}}
{{- $services = append $services (dict "name" "devices-udp" "service" $edge.devices.service "ports" .) -}}
{{- end -}}
{{- end -}}
{{- if dig "mqtt" "enabled" false $edge -}}
{{- $ports := list -}}
{{- if $edge.https.enabled -}}
{{- $ports = append $ports (dict "name" "mqtts" "port" 8883 "containerPort" 8883 "protocol" "TCP") -}}
{{- end -}}
{{- $plain := dict "name" "mqtt" "port" 1883 "containerPort" 1883 "protocol" "TCP" -}}
{{- if $edge.mqtt.plaintext -}}
{{- $ports = append $ports $plain -}}
{{- end -}}
{{- $services = append $services (dict "name" "mqtt" "service" $edge.mqtt.service "ports" $ports) -}}
{{- if $edge.mqtt.ingress -}}
{{- $internal := dict "type" "ClusterIP" "spec" dict -}}
{{- $services = append $services (dict "name" "mqtt-ingress" "service" $internal "ports" (list $plain)) -}}
{{- end -}}
{{- end -}}
{{- if dig "coap" "enabled" false $edge -}}
{{- $ports := list (dict "name" "coap-dtls" "port" 5684 "containerPort" 5684 "protocol" "UDP") -}}
{{- if $edge.coap.plaintext -}}
{{- $ports = append $ports (dict "name" "coap-udp" "port" 5683 "containerPort" 5683 "protocol" "UDP") -}}
{{- end -}}
{{- $services = append $services (dict "name" "coap" "service" $edge.coap.service "ports" $ports) -}}
{{- end -}}
{{- toJson $services -}}
{{- end -}}

{{/* The ports of all edge Services, deduplicated. */}}
{{- define "banyan.edgeContainerPorts" -}}
{{- $ports := list -}}
{{- range include "banyan.edgeServices" . | fromJsonArray }}{{ $ports = concat $ports .ports }}{{ end -}}
{{- toJson (uniq $ports) -}}
{{- end -}}

{{- if .Values.edge.enabled }}
{{- range include "banyan.edgeServices" . | fromJsonArray }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" "edge" "name" .name) | nindent 2 }}
  {{- with .service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .service.type }}
  {{- $default := ternary dict (dict "externalTrafficPolicy" "Local") (eq .service.type "ClusterIP") }}
  {{- with merge dict .service.spec $default }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  selector:
    {{- include "banyan.selector" (dict "root" $ "component" "edge") | nindent 4 }}
  ports:
    {{- $service := .service }}
    {{- range .ports }}
    {{- $port := merge (dict "targetPort" .name) (omit . "containerPort") }}
    {{- with get (default dict $service.ports) .name }}{{ $_ := set $port "port" . }}{{ end }}
    {{- with get (default dict $service.nodePorts) .name }}{{ $_ := set $port "nodePort" . }}{{ end }}
    - {{ toYaml $port | nindent 6 | trim }}
    {{- end }}
{{- end }}
{{- if .Values.edge.console.service }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "edge" "name" "console") | nindent 2 }}
spec:
  selector:
    {{- include "banyan.selector" (dict "root" . "component" "edge") | nindent 4 }}
  ports:
    - {name: console, port: 9091, targetPort: admin}
{{- end }}
{{- end }}
