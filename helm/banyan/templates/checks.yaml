{{/* Rejects inconsistent values, and reports all errors together, each with its path. This template renders no objects. */}}
{{- $wrong := list -}}
{{- $node := .Values.node -}}
{{- $edge := .Values.edge -}}
{{- $source := .Values.tls.source -}}

{{- if not (or $node.enabled $edge.enabled) -}}
{{- $wrong = append $wrong "node.enabled: at least one of node.enabled and edge.enabled must be true" -}}
{{- end -}}
{{- if not (or $node.enabled $edge.nodes) -}}
{{- $wrong = append $wrong "edge.nodes: required when node.enabled is false" -}}
{{- end -}}
{{- if and (not $node.enabled) (eq $source "generated") -}}
{{- $wrong = append $wrong "tls.source: generated is not supported when node.enabled is false; the edges need certificates from their cluster's CA, so use existing or certManager" -}}
{{- end -}}

{{- if eq $source "existing" -}}
{{- if and $node.enabled (not .Values.tls.nodeSecret) -}}
{{- $wrong = append $wrong "tls.nodeSecret: required when tls.source is existing" -}}
{{- end -}}
{{- if and $edge.enabled (not .Values.tls.edgeSecret) -}}
{{- $wrong = append $wrong "tls.edgeSecret: required when tls.source is existing" -}}
{{- end -}}
{{- end -}}
{{- if and .Values.keys.old (not .Values.keys.secret) -}}
{{- $wrong = append $wrong "keys.old: requires keys.secret" -}}
{{- end -}}

{{- if $edge.enabled -}}
{{- if not (or $edge.https.enabled $edge.http.enabled $edge.mid.psk $edge.mid.bootstrap $edge.mid.certificates) -}}
{{- $wrong = append $wrong "edge.https.enabled: no listener is enabled; set edge.https.enabled, edge.http.enabled or a listener in edge.mid" -}}
{{- end -}}
{{- if and $edge.https.enabled (not $edge.https.secret) (has $source (list "existing" "none")) -}}
{{- $wrong = append $wrong (printf "edge.https.secret: required when tls.source is %s; set it, or set edge.https.enabled to false" $source) -}}
{{- end -}}
{{- if and $edge.https.issuer (not .Values.scl.hosts) -}}
{{- $wrong = append $wrong "scl.hosts: required for the certificate from edge.https.issuer" -}}
{{- end -}}
{{- if and (ne $source "certManager") $edge.https.enabled (not $edge.https.secret) -}}
{{- if $edge.https.issuer -}}
{{- $wrong = append $wrong "edge.https.issuer: requires tls.source=certManager; or create the certificate yourself, and set edge.https.secret" -}}
{{- end -}}
{{- if eq (toString $edge.https.keyAlgorithm) "RSA" -}}
{{- $wrong = append $wrong "edge.https.keyAlgorithm: RSA requires tls.source=certManager; or create the certificate yourself, and set edge.https.secret" -}}
{{- end -}}
{{- end -}}
{{- if and $edge.https.secret (eq (toString $edge.https.keyAlgorithm) "RSA") -}}
{{- $wrong = append $wrong "edge.https.keyAlgorithm: has no effect on the certificate in edge.https.secret; remove one of them" -}}
{{- end -}}
{{- if and $edge.https.clientCrl (not $edge.https.clientCaSecret) -}}
{{- $wrong = append $wrong "edge.https.clientCaSecret: required by edge.https.clientCrl" -}}
{{- end -}}
{{- if and (or $edge.mid.bootstrap $edge.mid.certificates) (not $edge.mid.secret) -}}
{{- $wrong = append $wrong "edge.mid.secret: required by edge.mid.bootstrap and edge.mid.certificates" -}}
{{- end -}}
{{- if and $node.enabled $edge.mid.psk (not .Values.keys.enabled) -}}
{{- $wrong = append $wrong "keys.enabled: required by edge.mid.psk" -}}
{{- end -}}
{{- if dig "devices" "enabled" false $edge -}}
{{- if not (or $edge.open .Values.credentials.secret .Values.keys.enabled (not $node.enabled)) -}}
{{- $wrong = append $wrong "keys.enabled: required by edge.devices, unless credentials.secret provides a user and password for each device" -}}
{{- end -}}
{{- if not (or $edge.https.enabled $edge.devices.plaintext) -}}
{{- $wrong = append $wrong "edge.devices.plaintext: required when edge.https.enabled is false" -}}
{{- end -}}
{{- end -}}
{{- if and (dig "mqtt" "enabled" false $edge) (not (or $edge.https.enabled $edge.mqtt.plaintext)) -}}
{{- $wrong = append $wrong "edge.mqtt.plaintext: required when edge.https.enabled is false" -}}
{{- end -}}
{{- with $edge.mqtt -}}
{{- if and .enabled .ingress .plaintext .proxyProtocol -}}
{{- $wrong = append $wrong "edge.mqtt.ingress: an Ingress sends no PROXY header, but port 1883 needs one with edge.mqtt.plaintext and edge.mqtt.proxyProtocol; turn one of them off" -}}
{{- end -}}
{{- end -}}
{{- if and (or $edge.ingress.enabled $edge.httpRoute.enabled) (not .Values.scl.hosts) -}}
{{- $wrong = append $wrong "scl.hosts: required by edge.ingress and edge.httpRoute" -}}
{{- end -}}
{{- range list "readOnly" "service" -}}
{{- if and (get $edge.console .) (not $edge.console.secret) -}}
{{- $wrong = append $wrong (printf "edge.console.secret: required by edge.console.%s" .) -}}
{{- end -}}
{{- end -}}
{{- range list "ingress" "httpRoute" -}}
{{- $hasBackend := and (dig "mqtt" "enabled" false $edge) (dig "mqtt" "ingress" false $edge) $edge.http.enabled -}}
{{- if and (dig . "mqtt" false $edge) (not (and (dig . "enabled" false $edge) $hasBackend)) -}}
{{- $wrong = append $wrong (printf "edge.%s.mqtt: requires edge.%s.enabled, edge.mqtt.enabled, edge.mqtt.ingress and edge.http.enabled" . .) -}}
{{- end -}}
{{- end -}}
{{- $services := include "banyan.edgeServices" . | fromJsonArray -}}
{{- $portNames := list -}}
{{- range $services -}}
{{- if ne .name "mqtt-ingress" }}{{ range .ports }}{{ $portNames = append $portNames .name }}{{ end }}{{ end -}}
{{- end -}}
{{- range $services -}}
{{- $path := ternary "edge" (printf "edge.%s" (trimSuffix "-udp" .name)) (eq .name "edge") -}}
{{- if and .service.nodePorts (eq .service.type "ClusterIP") -}}
{{- $wrong = append $wrong (printf "%s.service.nodePorts: requires the type NodePort or LoadBalancer" $path) -}}
{{- end -}}
{{- range $key, $ports := pick .service "ports" "nodePorts" -}}
{{- range $name, $_ := $ports -}}
{{- if not (has $name $portNames) -}}
{{- $wrong = append $wrong (printf "%s.service.%s.%s: the Service has no such port; enable its listener, or remove the value" $path $key $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if and $edge.httpRoute.enabled (not $edge.http.enabled) -}}
{{- $wrong = append $wrong "edge.http.enabled: required by edge.httpRoute" -}}
{{- end -}}
{{- if and $edge.httpRoute.enabled (not $edge.httpRoute.parentRefs) -}}
{{- $wrong = append $wrong "edge.httpRoute.parentRefs: required by edge.httpRoute" -}}
{{- end -}}
{{- if gt (int $edge.autoscaling.minReplicas) (int $edge.autoscaling.maxReplicas) -}}
{{- $wrong = append $wrong (printf "edge.autoscaling.minReplicas: %d exceeds maxReplicas (%d)" (int $edge.autoscaling.minReplicas) (int $edge.autoscaling.maxReplicas)) -}}
{{- end -}}
{{- $seconds := include "banyan.edgeSeconds" . | fromJson -}}
{{- $needed := add $seconds.preStop $seconds.drain 5 -}}
{{- if lt (int $seconds.grace) (int $needed) -}}
{{- $wrong = append $wrong (printf "edge.terminationGracePeriodSeconds: %d is too short; edges need %d s to shut down" (int $seconds.grace) $needed) -}}
{{- end -}}
{{- end -}}

{{- range list "until" "readOnly" "lostKey" -}}
{{- if and (get $.Values.restore .) (not $.Values.restore.place) -}}
{{- $wrong = append $wrong (printf "restore.place: required by restore.%s" .) -}}
{{- end -}}
{{- end -}}
{{- /* An older image would start the copy without this setting, and notify real subscribers. */ -}}
{{- if and .Values.restore.readOnly (semverCompare "<0.5.0" (include "banyan.programRelease" (dict "root" . "program" "node"))) -}}
{{- $wrong = append $wrong "restore.readOnly: requires release 0.5.0 or later, but the image tag specifies an older one" -}}
{{- end -}}
{{- if and .Values.backup.log (not $node.enabled) -}}
{{- $wrong = append $wrong "backup.log: requires node.enabled; set it in the release that contains the nodes" -}}
{{- end -}}
{{- if .Values.backup.enabled -}}
{{- if not .Values.backup.place -}}
{{- $wrong = append $wrong "backup.place: required by backup.enabled" -}}
{{- end -}}
{{- if not $node.enabled -}}
{{- $wrong = append $wrong "backup.enabled: requires node.enabled; enable backups in the release that contains the nodes" -}}
{{- end -}}
{{- end -}}

{{- if $node.enabled -}}
{{- $needed := (include "banyan.nodeSeconds" . | fromJson).needed -}}
{{- if lt (int $node.terminationGracePeriodSeconds) (int $needed) -}}
{{- $wrong = append $wrong (printf "node.terminationGracePeriodSeconds: %d is too short; nodes need up to %d s to shut down" (int $node.terminationGracePeriodSeconds) (int $needed)) -}}
{{- end -}}
{{- $zones := default list $node.zones -}}
{{- $sets := include "banyan.nodeSets" . | fromJsonArray -}}
{{- if gt (len $zones) (int $node.replicas) -}}
{{- $wrong = append $wrong (printf "node.zones: %d zones are too many for %d nodes; remove zones or increase node.replicas" (len $zones) (int $node.replicas)) -}}
{{- end -}}
{{- range $sets -}}
{{- if and .zone (gt (len .name) 52) -}}
{{- $why := "the limit is 52 characters; shorten the zone name, or shorten the prefix with fullnameOverride" -}}
{{- $wrong = append $wrong (printf "node.zones: the StatefulSet name %s is too long: %s" .name $why) -}}
{{- end -}}
{{- end -}}
{{- if and $node.upgradeZone (not (has $node.upgradeZone $zones)) -}}
{{- $wrong = append $wrong (printf "node.upgradeZone: %s is not in node.zones" $node.upgradeZone) -}}
{{- end -}}
{{- $now := include "banyan.nodeSetsNow" . | fromJson -}}
{{- $before := 0 -}}
{{- range $now }}{{ $before = add $before .replicas }}{{ end -}}
{{- $all := printf "%s-node" (include "banyan.name" .) -}}
{{- $isZoned := not (hasKey $now $all) -}}
{{- if and $before (ne $isZoned (not (empty $zones))) -}}
{{- $what := ternary "removing all zones would delete the existing nodes" "adding zones to a release without zones would delete the existing nodes" $isZoned -}}
{{- $wrong = append $wrong (printf "node.zones: %s; see \"Zones\" in docs/kubernetes.md" $what) -}}
{{- else if and (gt (int $before) (int $node.replicas)) (lt (int $node.replicas) (int $node.replicationFactor)) -}}
{{- $wrong = append $wrong (printf "node.replicas: cannot scale down to %d, because each shard has %d replicas" (int $node.replicas) (int $node.replicationFactor)) -}}
{{- else if include "banyan.leaving" . | fromJsonArray -}}
{{- /* Nodes in new zones start only after the old nodes have left. */ -}}
{{- $staying := 0 -}}
{{- range $sets -}}
{{- if hasKey $now .name }}{{ $staying = add $staying (min .replicas (get $now .name).replicas) }}{{ end -}}
{{- end -}}
{{- if lt (int $staying) (int $node.replicationFactor) -}}
{{- $why := printf "only %d of the nodes would remain for the %d replicas of each shard" $staying (int $node.replicationFactor) -}}
{{- $wrong = append $wrong (printf "node.zones: %s until the new nodes join; increase node.replicas first" $why) -}}
{{- end -}}
{{- end -}}
{{- range include "banyan.nodeSetObjects" . | fromJsonArray -}}
{{- range .spec.volumeClaimTemplates -}}
{{- if ne (include "banyan.mebibytes" .spec.resources.requests.storage) (include "banyan.mebibytes" $node.persistence.size) -}}
{{- $why := "a StatefulSet cannot change it; see \"Change the storage size\" in docs/kubernetes.md" -}}
{{- $wrong = append $wrong (printf "node.persistence.size: the current size is %s, and %s" .spec.resources.requests.storage $why) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- range $program := list "node" "edge" -}}
{{- $settings := include (printf "banyan.%sSettings" $program) $ | fromJson -}}
{{- range include "banyan.leaveOut" (dict "root" $ "program" $program "settings" $settings) | fromJsonArray -}}
{{- if contains "=" . -}}
{{- $words := splitList "=" . -}}
{{- $release := include "banyan.programRelease" (dict "root" $ "program" $program) -}}
{{- $wrong = append $wrong (printf "%s.config.%s: %s is not supported by release %s, which the image tag specifies" $program (first $words) (last $words) $release) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- if $wrong -}}
{{- fail (printf "\n\n  %s\n" (uniq $wrong | join "\n  ")) -}}
{{- end -}}

{{/* Converts a size in Mi, Gi or Ti to MiB, because the API server may normalize it to another unit. */}}
{{- define "banyan.mebibytes" -}}
{{- $number := regexFind "^[0-9]+" . | int64 -}}
{{- mul $number (get (dict "Mi" 1 "Gi" 1024 "Ti" 1048576) (regexFind "[A-Z]i$" .) | default 0) -}}
{{- end -}}
