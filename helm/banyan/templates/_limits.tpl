{{/* The edge's limits that follow from other values. `edge.config.limits` overrides each of them. */}}

{{/* The listeners with limits per client address, as a map from each one's setting to its flags. Arguments: root, settings.

       isRouted   the chart offers it to an Ingress or HTTPRoute
       isPublic   one of the chart's Services exposes it outside the cluster
       isDirect   that Service is a load balancer that preserves client addresses. A node port usually has a proxy in front */}}
{{- define "banyan.edgeListeners" -}}
{{- $edge := .root.Values.edge -}}
{{- $routed := list -}}
{{- if or $edge.ingress.enabled $edge.httpRoute.enabled }}{{ $routed = list (ternary "listen" "listen_tls" $edge.http.enabled) }}{{ end -}}
{{- if and (dig "mqtt" "enabled" false $edge) (dig "mqtt" "ingress" false $edge) }}{{ $routed = append $routed "mqtt.listen" }}{{ end -}}
{{- $services := include "banyan.edgeServices" .root | fromJsonArray -}}
{{- $listeners := dict -}}
{{- range $name := splitList " " "listen listen_tls mid.listen_psk mid.listen_bootstrap mid.listen_tls devices.listen devices.listen_tls mqtt.listen mqtt.listen_tls coap.listen_tcp coap.listen_dtls" -}}
{{- $address := $.settings -}}
{{- range splitList "." $name }}{{ $address = get (default dict $address) . }}{{ end -}}
{{- if $address -}}
{{- $port := printf "%s/%s" (regexFind "[0-9]+$" (toString $address)) (ternary "UDP" "TCP" (eq $name "coap.listen_dtls")) -}}
{{- $flags := dict "isRouted" (has $name $routed) "isPublic" false "isDirect" false -}}
{{- range $services -}}
{{- $service := .service -}}
{{- range .ports -}}
{{- if and (ne $service.type "ClusterIP") (eq $port (printf "%d/%s" (int .containerPort) .protocol)) -}}
{{- $_ := set $flags "isPublic" true -}}
{{- $_ := set $flags "isDirect" (and (eq $service.type "LoadBalancer") (eq (default "Local" $service.spec.externalTrafficPolicy) "Local")) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $_ := set $listeners $name $flags -}}
{{- end -}}
{{- end -}}
{{- toJson $listeners -}}
{{- end -}}

{{/* The settings that turn off the limits per client address behind a proxy, as JSON. Arguments: root, settings.

     Up to 0.4.0, an Ingress or HTTPRoute turned them off for all listeners, so such an installation may have further proxies that
     the values do not show. Only a listener that the chart itself exposes directly keeps the limits there. */}}
{{- define "banyan.edgeSourceLimits" -}}
{{- $edge := .root.Values.edge -}}
{{- $hasRoute := or $edge.ingress.enabled $edge.httpRoute.enabled -}}
{{- $named := default list $edge.proxiedListeners -}}
{{- $configured := default dict .settings.limits -}}
{{- $off := dict "source_connections_max" 0 "source_half_open_max" 0 "handshakes_per_second" 0 -}}
{{- /* Older edges have the same limits for all listeners. So do values that set such a limit and name no exception. */ -}}
{{- $isUniform := semverCompare "<0.5.0" (include "banyan.programRelease" (dict "root" .root "program" "edge")) -}}
{{- range $name, $_ := $off -}}
{{- if and (hasKey $configured $name) (ne (toString (get $configured $name)) "0") (not $named) (not $configured.proxied_listeners) -}}
{{- $isUniform = true -}}
{{- end -}}
{{- end -}}
{{- if $isUniform -}}
{{- toJson (ternary $off dict (or $hasRoute (not (empty $named)))) -}}
{{- else -}}
{{- $proxied := $named -}}
{{- range $name, $flags := include "banyan.edgeListeners" . | fromJson -}}
{{- if $hasRoute -}}
{{- if or $flags.isRouted (not $flags.isDirect) }}{{ $proxied = append $proxied $name }}{{ end -}}
{{- else if $flags.isRouted -}}
{{- /* This is the port of `edge.mqtt.ingress`, which `edge.mqtt.plaintext` also opens to devices. */ -}}
{{- if not $edge.mqtt.plaintext }}{{ $proxied = append $proxied $name }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $limits := dict -}}
{{- /* `proxied_listeners` accepts no UDP listener, and DTLS has only this one of the three limits. */ -}}
{{- if has "coap.listen_dtls" $proxied }}{{ $_ := set $limits "handshakes_per_second" 0 }}{{ end -}}
{{- with without $proxied "coap.listen_dtls" }}{{ $_ := set $limits "proxied_listeners" (uniq . | sortAlpha) }}{{ end -}}
{{- toJson $limits -}}
{{- end -}}
{{- end -}}

{{/* `connections_max` for the edge's memory limit, as JSON. Arguments: root, settings.

     An edge needs its budget for bodies, up to 230 MiB under overload, and 17 KiB for each connection (docs/benchmarks.md). If that
     leaves less than the edge's default of 10,000, the default stays, as in earlier releases. */}}
{{- define "banyan.edgeConnectionLimit" -}}
{{- $memory := get (default dict (get (default dict .root.Values.edge.resources) "limits")) "memory" -}}
{{- $bodies := default 268435456 (get (default dict .settings.limits) "bodies_bytes_max") -}}
{{- $free := sub (include "banyan.bytes" $memory) (add $bodies (mul 230 1048576)) -}}
{{- $connections := mul (div $free (mul 17 1024 1000)) 1000 -}}
{{- toJson (ternary (dict "connections_max" $connections) dict (gt $connections 10000)) -}}
{{- end -}}

{{/* Converts a Kubernetes quantity, such as 1.5Gi, 800M or 1e9, to bytes. An absent quantity is 0. */}}
{{- define "banyan.bytes" -}}
{{- $text := toString (default 0 .) -}}
{{- $suffix := regexFind "[a-zA-Z]*$" $text -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- mulf (trimSuffix $suffix $text | float64) (default 0 (get $units $suffix)) | int64 -}}
{{- end -}}
