{{/* The node StatefulSets: either a single one, or one per failure zone. An upgrade replaces the nodes in one zone at a time. */}}

{{/* The desired StatefulSets as JSON, each with name, zone and replicas. If the nodes do not divide evenly, the first zones get
     the remainder. */}}
{{- define "banyan.nodeSets" -}}
{{- $name := printf "%s-node" (include "banyan.name" .) -}}
{{- $replicas := int .Values.node.replicas -}}
{{- $zones := default list .Values.node.zones -}}
{{- $sets := list -}}
{{- range $at, $zone := $zones -}}
{{- $rest := ternary 1 0 (lt $at (mod $replicas (len $zones) | int)) -}}
{{- $sets = append $sets (dict "name" (printf "%s-%s" $name $zone) "zone" $zone "replicas" (add (div $replicas (len $zones)) $rest)) -}}
{{- end -}}
{{- default (list (dict "name" $name "zone" "" "replicas" $replicas)) $sets | toJson -}}
{{- end -}}

{{/* The installed StatefulSets by name, as JSON: replicas, ready, checksum (of the pod template) and settled (all pods are
     updated and ready). Empty if there are none or Helm has no cluster access. */}}
{{- define "banyan.nodeSetsNow" -}}
{{- $now := dict -}}
{{- range include "banyan.nodeSetObjects" . | fromJsonArray -}}
{{- $status := default dict .status -}}
{{- $replicas := int .spec.replicas -}}
{{- $ready := default 0 $status.readyReplicas | int -}}
{{- $updated := default 0 $status.updatedReplicas | int -}}
{{- $isSeen := eq (toString $status.observedGeneration) (toString .metadata.generation) -}}
{{- $_ := set $now .metadata.name (dict
    "replicas" $replicas
    "ready" $ready
    "checksum" (dig "annotations" "checksum/pods" "" .metadata)
    "settled" (and $isSeen (eq $updated $replicas) (eq $ready $replicas))) -}}
{{- end -}}
{{- toJson $now -}}
{{- end -}}

{{- define "banyan.nodeSetObjects" -}}
{{- $name := printf "%s-node" (include "banyan.name" .) -}}
{{- $found := list -}}
{{- with lookup "apps/v1" "StatefulSet" (include "banyan.namespace" .) $name -}}
{{- $found = list . -}}
{{- end -}}
{{- if and (not $found) (or .Values.node.zones .Release.IsUpgrade) -}}
{{- range (lookup "apps/v1" "StatefulSet" (include "banyan.namespace" .) "").items -}}
{{- $release := dig "labels" "app.kubernetes.io/instance" "" .metadata -}}
{{- if and (hasPrefix (printf "%s-" $name) .metadata.name) (eq $release $.Release.Name) -}}
{{- $found = append $found . -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson $found -}}
{{- end -}}

{{/* The zones with outdated nodes, as JSON: open (replaced by this upgrade) and waiting.

     Kubernetes rolls out several StatefulSets concurrently, and a pod's termination cannot be canceled. All StatefulSets but one
     therefore get a partition that holds back their pods. The next upgrade finds the first zone complete and opens the second.

     A zone with an unready node goes first: replacing a node in another zone would cost a shard its quorum. */}}
{{- define "banyan.zonesToUpgrade" -}}
{{- $now := include "banyan.nodeSetsNow" . | fromJson -}}
{{- $ready := 0 -}}
{{- $old := list -}}
{{- $broken := list -}}
{{- range include "banyan.nodeSets" . | fromJsonArray -}}
{{- if hasKey $now .name -}}
{{- $set := get $now .name -}}
{{- $ready = add $ready $set.ready -}}
{{- $isSame := eq $set.checksum (include "banyan.nodePods" (dict "root" $ "zone" .zone) | sha256sum) -}}
{{- if not (and $isSame $set.settled) -}}
{{- $old = append $old .zone -}}
{{- end -}}
{{- if lt (int $set.ready) (int $set.replicas) -}}
{{- $broken = append $broken .zone -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $open := list -}}
{{- if .Values.node.upgradeZone -}}
{{- $open = list .Values.node.upgradeZone -}}
{{- else if and $old (eq (int $ready) 0) -}}
{{- /* The cluster is already unavailable, and no zone can become ready without the others. */ -}}
{{- $open = $old -}}
{{- else if $old -}}
{{- $open = list (concat $broken $old | first) -}}
{{- end -}}
{{- $waiting := list -}}
{{- range $old -}}
{{- if not (has . $open) }}{{ $waiting = append $waiting . }}{{ end -}}
{{- end -}}
{{- dict "open" $open "waiting" $waiting | toJson -}}
{{- end -}}

{{/* The update strategy for a zone's StatefulSet. Arguments: root, isOpen. With enough zones, no shard has two replicas in one
     zone, so many of the zone's nodes can be down concurrently. Kubernetes before 1.35 still replaces them one at a time. */}}
{{- define "banyan.zoneStrategy" -}}
{{- $node := .root.Values.node -}}
{{- $strategy := deepCopy $node.updateStrategy -}}
{{- if ne (default "RollingUpdate" $strategy.type) "OnDelete" -}}
{{- $rolling := default dict $strategy.rollingUpdate -}}
{{- if and (not (hasKey $rolling "maxUnavailable")) (ge (len $node.zones) (int $node.replicationFactor)) -}}
{{- $_ := set $rolling "maxUnavailable" "20%" -}}
{{- end -}}
{{- if not .isOpen -}}
{{- $_ := set $rolling "partition" 1000 -}}
{{- end -}}
{{- $_ := set $strategy "rollingUpdate" $rolling -}}
{{- end -}}
{{- toYaml $strategy -}}
{{- end -}}
