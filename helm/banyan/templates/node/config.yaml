{{/* The node settings, as JSON. The first three nodes initialize the cluster unless one of them already belongs to one; all other
     nodes join it. `founders` is the old name of `initial_members`, and the only one that older images accept. */}}
{{- define "banyan.nodeSettings" -}}
{{- $sets := include "banyan.nodeSets" . | fromJsonArray -}}
{{- $founders := list -}}
{{- range until (min 3 .Values.node.replicas | int) -}}
{{- /* Pick one initial member from each zone, if there are enough zones. */ -}}
{{- $set := index $sets (mod . (len $sets)) -}}
{{- $founders = append $founders (include "banyan.member" (dict "root" $ "set" $set.name "ordinal" (div . (len $sets)))) -}}
{{- end -}}
{{- $settings := dict
    "data" "/var/lib/banyan/node"
    "listen" (printf "%s:7000" .Values.listenAddress)
    "admin" (printf "%s:9090" .Values.listenAddress)
    "founders" $founders
    "join" (list (printf "%s:7000" (include "banyan.peers" .)))
    "replication_factor" .Values.node.replicationFactor -}}
{{- if .Values.restore.place -}}
{{- /* The other cluster settings come from the backup. */ -}}
{{- $_ := set $settings "restore" .Values.restore.place -}}
{{- with .Values.restore.until -}}
{{- $_ := set $settings "restore_until" . -}}
{{- end -}}
{{- with .Values.restore.readOnly -}}
{{- $_ := set $settings "restore_read_only" . -}}
{{- end -}}
{{- with .Values.restore.lostKey -}}
{{- $_ := set $settings "restore_lost_key" . -}}
{{- end -}}
{{- else -}}
{{- $_ := set $settings "shards" .Values.node.shards -}}
{{- $_ := set $settings "scl_id" .Values.scl.id -}}
{{- $_ := set $settings "scl_base" .Values.scl.base -}}
{{- with .Values.scl.authorities -}}
{{- $_ := set $settings "authorities" . -}}
{{- end -}}
{{- end -}}
{{- with .Values.backup.log -}}
{{- $_ := set $settings "backup" (dict "log" .) -}}
{{- end -}}
{{- with include "banyan.publicUri" . -}}
{{- $_ := set $settings "public_uri" . -}}
{{- end -}}
{{- if eq .Values.tls.source "none" -}}
{{- $_ := set $settings "plaintext" true -}}
{{- else -}}
{{- $_ := set $settings "tls" (dict "ca" "/etc/banyan/tls/ca.crt" "certificate" "/etc/banyan/tls/tls.crt" "key" "/etc/banyan/tls/tls.key") -}}
{{- end -}}
{{- if .Values.keys.enabled -}}
{{- $keys := dict "kek" "/etc/banyan/kek/kek" -}}
{{- range .Values.keys.old -}}
{{- $_ := set $keys "kek_old" (append (default list $keys.kek_old) (printf "/etc/banyan/kek/%s" .)) -}}
{{- end -}}
{{- $_ := set $settings "keys" $keys -}}
{{- end -}}
{{- with (include "banyan.nodeSeconds" . | fromJson).wait -}}
{{- $_ := set $settings "majority_wait_ms" (mul . 1000) -}}
{{- end -}}
{{- mergeOverwrite $settings (include "banyan.config" .Values.node.config | fromJson) | toJson -}}
{{- end -}}

{{/* node.toml. */}}
{{- define "banyan.nodeToml" -}}
{{- $settings := include "banyan.nodeSettings" . | fromJson -}}
{{- $_ := include "banyan.leaveOut" (dict "root" . "program" "node" "settings" $settings) -}}
{{- include "banyan.toml" (dict "table" "" "settings" $settings) | trim -}}
{{- end -}}

{{/* Node shutdown times in seconds: needed, and wait (part of needed). A rollout continues while a machine is down, so a node
     that its shards still need for a quorum waits for another node to return. It waits as long as the grace period allows;
     explicit values take precedence. */}}
{{- define "banyan.nodeSeconds" -}}
{{- $node := .Values.node -}}
{{- $config := include "banyan.config" $node.config | fromJson -}}
{{- $needed := add (div (default 4000 $config.step_down_timeout_ms) 1000) 20 -}}
{{- $wait := max 0 (min 30 (sub $node.terminationGracePeriodSeconds $needed)) -}}
{{- if hasKey $config "majority_wait_ms" -}}
{{- $wait = div (default 0 $config.majority_wait_ms) 1000 -}}
{{- end -}}
{{- dict "needed" (add $needed $wait) "wait" $wait | toJson -}}
{{- end -}}

{{- if .Values.node.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "node" "name" "node") | nindent 2 }}
data:
  node.toml: |
    {{- include "banyan.nodeToml" . | nindent 4 }}
{{- end }}
