{{/* Refuses values that cannot work together, all of them at once, each by its path. Nothing is rendered here. */}}
{{- $wrong := list -}}
{{- $node := .Values.node -}}
{{- $edge := .Values.edge -}}
{{- $source := .Values.tls.source -}}

{{- if not (or $node.enabled $edge.enabled) -}}
{{- $wrong = append $wrong "node.enabled: neither it nor edge.enabled is set" -}}
{{- end -}}
{{- if not (or $node.enabled $edge.nodes) -}}
{{- $wrong = append $wrong "edge.nodes: needed by a release without nodes" -}}
{{- end -}}
{{- if and (not $node.enabled) (eq $source "generated") -}}
{{- $wrong = append $wrong "tls.source: a release without nodes needs certificates of their cluster's CA, from existing Secrets or cert-manager" -}}
{{- end -}}

{{- if eq $source "existing" -}}
{{- if and $node.enabled (not .Values.tls.nodeSecret) -}}
{{- $wrong = append $wrong "tls.nodeSecret: needed by tls.source existing" -}}
{{- end -}}
{{- if and $edge.enabled (not .Values.tls.edgeSecret) -}}
{{- $wrong = append $wrong "tls.edgeSecret: needed by tls.source existing" -}}
{{- end -}}
{{- end -}}
{{- if and .Values.keys.old (not .Values.keys.secret) -}}
{{- $wrong = append $wrong "keys.old: needs keys.secret" -}}
{{- end -}}

{{- if $edge.enabled -}}
{{- if not (or $edge.https.enabled $edge.http.enabled $edge.mid.psk $edge.mid.bootstrap $edge.mid.certificates) -}}
{{- $wrong = append $wrong "edge.https.enabled: neither it, nor edge.http.enabled, nor a listener of edge.mid is set" -}}
{{- end -}}
{{- if and $edge.https.enabled (not $edge.https.secret) (has $source (list "existing" "none")) -}}
{{- $wrong = append $wrong (printf "edge.https.secret: needed by tls.source %s, or edge.https.enabled false" $source) -}}
{{- end -}}
{{- if and $edge.https.issuer (not .Values.scl.hosts) -}}
{{- $wrong = append $wrong "scl.hosts: needed for the certificate of edge.https.issuer" -}}
{{- end -}}
{{- if and $edge.https.clientCrl (not $edge.https.clientCaSecret) -}}
{{- $wrong = append $wrong "edge.https.clientCaSecret: needed by edge.https.clientCrl" -}}
{{- end -}}
{{- if and (or $edge.mid.bootstrap $edge.mid.certificates) (not $edge.mid.secret) -}}
{{- $wrong = append $wrong "edge.mid.secret: needed by edge.mid.bootstrap and edge.mid.certificates" -}}
{{- end -}}
{{- if and $node.enabled $edge.mid.psk (not .Values.keys.enabled) -}}
{{- $wrong = append $wrong "keys.enabled: needed by edge.mid.psk" -}}
{{- end -}}
{{- if dig "devices" "enabled" false $edge -}}
{{- if not (or $edge.open .Values.credentials.secret .Values.keys.enabled (not $node.enabled)) -}}
{{- $wrong = append $wrong "keys.enabled: needed by edge.devices, or credentials.secret with user and password of each device" -}}
{{- end -}}
{{- if not (or $edge.https.enabled $edge.devices.plaintext) -}}
{{- $wrong = append $wrong "edge.devices.plaintext: needed without edge.https.enabled" -}}
{{- end -}}
{{- end -}}
{{- if and (dig "mqtt" "enabled" false $edge) (not (or $edge.https.enabled $edge.mqtt.plaintext)) -}}
{{- $wrong = append $wrong "edge.mqtt.plaintext: needed without edge.https.enabled" -}}
{{- end -}}
{{- with $edge.mqtt -}}
{{- if and .enabled .ingress .plaintext .proxyProtocol -}}
{{- $wrong = append $wrong "edge.mqtt.ingress: an Ingress sends no PROXY header, but port 1883 needs one with edge.mqtt.plaintext and edge.mqtt.proxyProtocol; turn one of them off" -}}
{{- end -}}
{{- end -}}
{{- if and (or $edge.ingress.enabled $edge.httpRoute.enabled) (not .Values.scl.hosts) -}}
{{- $wrong = append $wrong "scl.hosts: needed by edge.ingress and edge.httpRoute" -}}
{{- end -}}
{{- if and $edge.console.readOnly (not $edge.console.secret) -}}
{{- $wrong = append $wrong "edge.console.secret: needed by edge.console.readOnly" -}}
{{- end -}}
{{- if and $edge.httpRoute.enabled (not $edge.http.enabled) -}}
{{- $wrong = append $wrong "edge.http.enabled: needed by edge.httpRoute" -}}
{{- end -}}
{{- if and $edge.httpRoute.enabled (not $edge.httpRoute.parentRefs) -}}
{{- $wrong = append $wrong "edge.httpRoute.parentRefs: needed by edge.httpRoute" -}}
{{- end -}}
{{- if gt (int $edge.autoscaling.minReplicas) (int $edge.autoscaling.maxReplicas) -}}
{{- $wrong = append $wrong "edge.autoscaling.minReplicas: more than maxReplicas" -}}
{{- end -}}
{{- $seconds := include "banyan.edgeSeconds" . | fromJson -}}
{{- $needed := add $seconds.preStop $seconds.drain 5 -}}
{{- if lt (int $seconds.grace) (int $needed) -}}
{{- $wrong = append $wrong (printf "edge.terminationGracePeriodSeconds: edges need %d s to stop" $needed) -}}
{{- end -}}
{{- end -}}

{{- if .Values.backup.enabled -}}
{{- if not .Values.backup.place -}}
{{- $wrong = append $wrong "backup.place: needed by backup.enabled" -}}
{{- end -}}
{{- if not $node.enabled -}}
{{- $wrong = append $wrong "backup.enabled: belongs to the release that has the nodes" -}}
{{- end -}}
{{- end -}}

{{- if $node.enabled -}}
{{- $needed := (include "banyan.nodeSeconds" . | fromJson).needed -}}
{{- if lt (int $node.terminationGracePeriodSeconds) (int $needed) -}}
{{- $wrong = append $wrong (printf "node.terminationGracePeriodSeconds: nodes need up to %d s to stop" (int $needed)) -}}
{{- end -}}
{{- $zones := default list $node.zones -}}
{{- $sets := include "banyan.nodeSets" . | fromJsonArray -}}
{{- if gt (len $zones) (int $node.replicas) -}}
{{- $wrong = append $wrong (printf "node.zones: there are %d zones for %d nodes (node.replicas)" (len $zones) (int $node.replicas)) -}}
{{- end -}}
{{- range $sets -}}
{{- if and .zone (gt (len .name) 52) -}}
{{- $why := "it may have 52 characters; shorten the zone's name, or the rest by fullnameOverride" -}}
{{- $wrong = append $wrong (printf "node.zones: %s is too long for the name of a StatefulSet: %s" .name $why) -}}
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
{{- $what := ternary "the nodes are in zones now, and would be deleted without them" "the nodes are in no zone now, and would be deleted" $isZoned -}}
{{- $wrong = append $wrong (printf "node.zones: %s; docs/kubernetes.md, \"Zones\", has the way" $what) -}}
{{- else if and (gt (int $before) (int $node.replicas)) (lt (int $node.replicas) (int $node.replicationFactor)) -}}
{{- $wrong = append $wrong (printf "node.replicas: each shard has %d replicas, so no fewer nodes can be left" (int $node.replicationFactor)) -}}
{{- else if include "banyan.leaving" . | fromJsonArray -}}
{{- /* New nodes of other zones start only after the old ones have left. */ -}}
{{- $staying := 0 -}}
{{- range $sets -}}
{{- if hasKey $now .name }}{{ $staying = add $staying (min .replicas (get $now .name).replicas) }}{{ end -}}
{{- end -}}
{{- if lt (int $staying) (int $node.replicationFactor) -}}
{{- $why := printf "only %d of the nodes would stay for the %d replicas of each shard" $staying (int $node.replicationFactor) -}}
{{- $wrong = append $wrong (printf "node.zones: %s until new ones are there; raise node.replicas first" $why) -}}
{{- end -}}
{{- end -}}
{{- range include "banyan.nodeSetObjects" . | fromJsonArray -}}
{{- range .spec.volumeClaimTemplates -}}
{{- if ne (include "banyan.mebibytes" .spec.resources.requests.storage) (include "banyan.mebibytes" $node.persistence.size) -}}
{{- $why := "a StatefulSet cannot change it; docs/kubernetes.md, \"Change the storage size\", has the steps" -}}
{{- $wrong = append $wrong (printf "node.persistence.size: it is %s, and %s" .spec.resources.requests.storage $why) -}}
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
{{- $wrong = append $wrong (printf "%s.config.%s: %s is unknown to release %s, which the image's tag names" $program (first $words) (last $words) $release) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- if $wrong -}}
{{- fail (printf "\n\n  %s\n" (uniq $wrong | join "\n  ")) -}}
{{- end -}}

{{/* A size in Mi, Gi or Ti as a number of MiB: the API server may write it with another unit. */}}
{{- define "banyan.mebibytes" -}}
{{- $number := regexFind "^[0-9]+" . | int64 -}}
{{- mul $number (get (dict "Mi" 1 "Gi" 1024 "Ti" 1048576) (regexFind "[A-Z]i$" .) | default 0) -}}
{{- end -}}
