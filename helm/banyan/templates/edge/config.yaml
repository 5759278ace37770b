{{/* The edge settings, as JSON. Credentials are stored separately, in a Secret. */}}
{{- define "banyan.edgeSettings" -}}
{{- $edge := .Values.edge -}}
{{- $seconds := include "banyan.edgeSeconds" . | fromJson -}}
{{- $nodes := default (list (printf "%s:7000" (include "banyan.peers" .))) $edge.nodes -}}
{{- $settings := dict "admin" (printf "%s:9091" .Values.listenAddress) "nodes" $nodes "open" $edge.open -}}
{{- $_ := set $settings "egress" (dict "trusted" "/etc/ssl/certs/ca-certificates.crt") -}}
{{- if $edge.trustedRoots -}}
{{- $_ := set $settings.egress "trusted" "/etc/banyan/roots/ca-certificates.crt" -}}
{{- end -}}
{{- with include "banyan.edgePublicUri" . -}}
{{- $_ := set $settings "public_uri" . -}}
{{- end -}}
{{- if $edge.http.enabled -}}
{{- $_ := set $settings "listen" (printf "%s:8080" .Values.listenAddress) -}}
{{- $_ := set $settings "plaintext_anywhere" true -}}
{{- $_ := set $settings "plaintext_credentials" true -}}
{{- end -}}
{{- if $edge.https.enabled -}}
{{- $_ := set $settings "listen_tls" (printf "%s:8443" .Values.listenAddress) -}}
{{- $tls := dict "certificate" "/etc/banyan/https/tls.crt" "key" "/etc/banyan/https/tls.key" -}}
{{- if $edge.https.clientCaSecret -}}
{{- $_ := set $tls "client_ca" "/etc/banyan/clients/ca.crt" -}}
{{- if $edge.https.clientCrl -}}
{{- $_ := set $tls "client_crl" "/etc/banyan/clients/ca.crl" -}}
{{- end -}}
{{- end -}}
{{- $_ := set $settings "tls" $tls -}}
{{- end -}}
{{- if eq .Values.tls.source "none" -}}
{{- $_ := set $settings "plaintext" true -}}
{{- else -}}
{{- $_ := set $settings "node_tls" (dict "ca" "/etc/banyan/tls/ca.crt" "certificate" "/etc/banyan/tls/tls.crt" "key" "/etc/banyan/tls/tls.key") -}}
{{- end -}}
{{- $mid := dict -}}
{{- if $edge.mid.psk -}}{{- $_ := set $mid "listen_psk" (printf "%s:8445" .Values.listenAddress) -}}{{- end -}}
{{- if $edge.mid.bootstrap -}}{{- $_ := set $mid "listen_bootstrap" (printf "%s:8444" .Values.listenAddress) -}}{{- end -}}
{{- if $edge.mid.certificates -}}{{- $_ := set $mid "listen_tls" (printf "%s:8446" .Values.listenAddress) -}}{{- end -}}
{{- if $edge.mid.secret -}}
{{- $_ := set $mid "certificate" "/etc/banyan/mid/tls.crt" -}}
{{- $_ := set $mid "key" "/etc/banyan/mid/tls.key" -}}
{{- $_ := set $mid "device_ca" "/etc/banyan/mid/ca.crt" -}}
{{- if $edge.mid.crl -}}{{- $_ := set $mid "device_crl" "/etc/banyan/mid/ca.crl" -}}{{- end -}}
{{- end -}}
{{- if $mid -}}{{- $_ := set $settings "mid" $mid -}}{{- end -}}
{{- if dig "devices" "enabled" false $edge -}}
{{- $devices := dict (ternary "listen" "listen_tls" $edge.devices.plaintext) (printf "%s:7547" .Values.listenAddress) -}}
{{- if $edge.devices.plaintext -}}{{- $_ := set $settings "plaintext_anywhere" true -}}{{- end -}}
{{- if $edge.devices.udp -}}{{- $_ := set $devices "listen_udp" (printf "%s:3478" .Values.listenAddress) -}}{{- end -}}
{{- if $edge.devices.mapping -}}{{- $_ := set $devices "mapping" "/etc/banyan/config/devices.csv" -}}{{- end -}}
{{- $_ := set $settings "devices" $devices -}}
{{- end -}}
{{- if dig "mqtt" "enabled" false $edge -}}
{{- $mqtt := dict "proxy_protocol" $edge.mqtt.proxyProtocol -}}
{{- if $edge.https.enabled -}}{{- $_ := set $mqtt "listen_tls" (printf "%s:8883" .Values.listenAddress) -}}{{- end -}}
{{- if and $edge.mqtt.ingress $edge.mqtt.proxyProtocol -}}{{- $_ := set $mqtt "proxy_protocol_tls_only" true -}}{{- end -}}
{{- if or $edge.mqtt.plaintext $edge.mqtt.ingress -}}
{{- $_ := set $mqtt "listen" (printf "%s:1883" .Values.listenAddress) -}}
{{- $_ := set $settings "plaintext_anywhere" true -}}
{{- $_ := set $settings "plaintext_credentials" true -}}
{{- end -}}
{{- $_ := set $settings "mqtt" $mqtt -}}
{{- end -}}
{{- if dig "coap" "enabled" false $edge -}}
{{- /* kube-proxy keeps routing a UDP flow to the same pod until that pod is not ready. */ -}}
{{- $probe := default dict $edge.readinessProbe -}}
{{- $untilUnready := mul (dig "periodSeconds" 10 $probe) (dig "failureThreshold" 3 $probe) -}}
{{- $linger := min (add $untilUnready 5) (sub $seconds.grace (add $seconds.preStop (div $seconds.periodMs 1000) 2)) -}}
{{- $coap := dict "listen_dtls" (printf "%s:5684" .Values.listenAddress) "linger_ms" (mul $linger 1000) -}}
{{- if $edge.coap.plaintext -}}
{{- $_ := set $coap "listen" (printf "%s:5683" .Values.listenAddress) -}}
{{- $_ := set $settings "plaintext_anywhere" true -}}
{{- $_ := set $settings "plaintext_credentials" true -}}
{{- end -}}
{{- with $edge.coap.host -}}{{- $_ := set $coap "public_host" . -}}{{- end -}}
{{- if $edge.coap.resources -}}{{- $_ := set $coap "resources" "/etc/banyan/config/lwm2m.csv" -}}{{- end -}}
{{- $_ := set $settings "coap" $coap -}}
{{- end -}}
{{- if $edge.console.secret -}}
{{- $_ := set $settings "console" (dict "people" "/etc/banyan/console/people.toml" "read_only" $edge.console.readOnly) -}}
{{- end -}}
{{- $settings = mergeOverwrite $settings (include "banyan.config" $edge.config | fromJson) -}}
{{- $context := dict "root" . "settings" $settings -}}
{{- $limits := include "banyan.edgeSourceLimits" $context | fromJson -}}
{{- if $edge.connectionsFromMemory }}{{ $limits = merge $limits (include "banyan.edgeConnectionLimit" $context | fromJson) }}{{ end -}}
{{- range $name, $value := default dict $settings.limits }}{{ $_ := set $limits $name $value }}{{ end -}}
{{- $_ := set $settings "limits" $limits -}}
{{- if $settings.drain_period_ms }}{{ $_ := set $settings "drain_period_ms" $seconds.periodMs }}{{ end -}}
{{- toJson $settings -}}
{{- end -}}

{{/* edge.toml. */}}
{{- define "banyan.edgeToml" -}}
{{- $settings := include "banyan.edgeSettings" . | fromJson -}}
{{- $_ := include "banyan.leaveOut" (dict "root" . "program" "edge" "settings" $settings) -}}
{{- include "banyan.toml" (dict "table" "" "settings" $settings) | trim -}}
{{- end -}}

{{- if .Values.edge.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "edge" "name" "edge") | nindent 2 }}
data:
  edge.toml: |
    {{- include "banyan.edgeToml" . | nindent 4 }}
  {{- with dig "devices" "mapping" "" .Values.edge }}
  devices.csv: {{ toJson . }}
  {{- end }}
  {{- with dig "coap" "resources" "" .Values.edge }}
  lwm2m.csv: {{ toJson . }}
  {{- end }}
{{- end }}
