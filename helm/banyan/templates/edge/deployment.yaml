{{- if .Values.edge.enabled }}
{{- $edge := .Values.edge }}
{{- $context := dict "root" . "component" "edge" "values" $edge }}
{{- $seconds := include "banyan.edgeSeconds" . | fromJson }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "banyan.metadata" (dict "root" . "component" "edge" "name" "edge") | nindent 2 }}
spec:
  {{- with include "banyan.edgeReplicas" . }}
  replicas: {{ . }}
  {{- end }}
  {{- with int $seconds.minReady }}
  minReadySeconds: {{ . }}
  {{- end }}
  strategy:
    {{- toYaml $edge.updateStrategy | nindent 4 }}
  selector:
    matchLabels:
      {{- include "banyan.selector" $context | nindent 6 }}
  template:
    metadata:
      {{- $config := print (include "banyan.edgeToml" .) (dig "devices" "mapping" "" $edge) (dig "coap" "resources" "" $edge) | sha256sum }}
      {{- include "banyan.podMetadata" (merge (dict "annotations" (dict "checksum/config" $config)) $context) | nindent 6 }}
    spec:
      serviceAccountName: {{ include "banyan.edgeServiceAccount" . }}
      terminationGracePeriodSeconds: {{ int $seconds.grace }}
      {{- include "banyan.podSpec" $context | nindent 6 }}
      {{- include "banyan.spread" $context | nindent 6 }}
      {{- with $edge.initContainers }}
      initContainers:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: edge
          image: {{ include "banyan.image" (dict "root" . "image" $edge.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/bin/banyan-edge]
          args:
            - --config=/etc/banyan/config/edge.toml
            {{- if not $edge.open }}
            - --credentials=/etc/banyan/credentials/credentials.toml
            {{- end }}
            {{- if .Values.log.json }}
            - --log-json
            {{- end }}
            {{- with $edge.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: RUST_LOG
              value: {{ .Values.log.filter | quote }}
            {{- with include "banyan.edgeSecretEnv" . | trim }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- with $edge.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $edge.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            {{- range include "banyan.edgeContainerPorts" . | fromJsonArray }}
            - {name: {{ .name }}, containerPort: {{ .containerPort }}, protocol: {{ .protocol }}}
            {{- end }}
            - {name: admin, containerPort: 9091}
          {{- with int $seconds.preStop }}
          lifecycle:
            preStop: {sleep: {seconds: {{ . }}}}
          {{- end }}
          readinessProbe:
            {{- toYaml $edge.readinessProbe | nindent 12 }}
          livenessProbe:
            {{- toYaml $edge.livenessProbe | nindent 12 }}
          resources:
            {{- toYaml $edge.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            {{- range include "banyan.edgeVolumes" . | fromYamlArray }}
            - {name: {{ .name }}, mountPath: /etc/banyan/{{ .name }}, readOnly: true}
            {{- end }}
            {{- with $edge.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with $edge.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        {{- include "banyan.edgeVolumes" . | nindent 8 }}
        {{- with $edge.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}

{{/* The edge's settings that come from Secrets, each with the name and the key of its Secret, as JSON. */}}
{{- define "banyan.edgeSecretSettings" -}}
{{- $devices := dict -}}
{{- with dig "devices" "hookTokenSecret" "" .Values.edge }}{{ $_ := set $devices "hook_token" (dict "name" . "key" "token") }}{{ end -}}
{{- with dig "devices" "wakePasswordSecret" "" .Values.edge }}{{ $_ := set $devices "wake_password" (dict "name" . "key" "password") }}{{ end -}}
{{- toJson (dict "devices" $devices) -}}
{{- end -}}

{{/* Environment variables for those settings, if the edge's release has them. The quotes keep a secret that looks like a number
     as text. */}}
{{- define "banyan.edgeSecretEnv" -}}
{{- $settings := include "banyan.edgeSecretSettings" . | fromJson -}}
{{- $_ := include "banyan.leaveOut" (dict "root" . "program" "edge" "settings" $settings) -}}
{{- range $setting, $secret := $settings.devices }}
- name: {{ upper $setting }}
  valueFrom:
    secretKeyRef: {name: {{ $secret.name }}, key: {{ $secret.key }}}
- name: BANYAN_EDGE_DEVICES__{{ upper $setting }}
  value: "'''$({{ upper $setting }})'''"
{{- end -}}
{{- end -}}

{{/* The edge's volumes. Each is mounted at /etc/banyan/<name>. */}}
{{- define "banyan.edgeVolumes" -}}
{{- $edge := .Values.edge -}}
- name: config
  configMap: {name: {{ include "banyan.name" . }}-edge}
{{- if ne .Values.tls.source "none" }}
{{ include "banyan.secretVolume" (dict "name" "tls" "secret" (include "banyan.edgeTlsSecret" .)) }}
{{- end }}
{{- if $edge.https.enabled }}
{{ include "banyan.secretVolume" (dict "name" "https" "secret" (include "banyan.httpsSecret" .)) }}
{{- with $edge.https.clientCaSecret }}
{{ include "banyan.secretVolume" (dict "name" "clients" "secret" .) }}
{{- end }}
{{- end }}
{{- if not $edge.open }}
{{ include "banyan.secretVolume" (dict "name" "credentials" "secret" (include "banyan.credentialsSecret" .)) }}
{{- end }}
{{- with $edge.mid.secret }}
{{ include "banyan.secretVolume" (dict "name" "mid" "secret" .) }}
{{- end }}
{{- with $edge.console.secret }}
{{ include "banyan.secretVolume" (dict "name" "console" "secret" .) }}
{{- end }}
{{- with $edge.trustedRoots }}
- name: roots
  configMap: {name: {{ . }}}
{{- end }}
{{- end -}}

{{/* Edge startup and shutdown times in seconds: minReady, preStop, grace, and drain (part of grace). Explicit values take
     precedence. periodMs is drain_period_ms, as far as the grace period leaves time for it, and fullGrace is the shortest grace period
     that leaves time for all of it. */}}
{{- define "banyan.edgeSeconds" -}}
{{- $edge := .Values.edge -}}
{{- /* With the Local traffic policy, a load balancer sends to a machine until its health checks there fail. With the Cluster
       policy, or without a load balancer, endpoints are removed immediately. */ -}}
{{- $isFound := false -}}
{{- range include "banyan.edgeServices" . | fromJsonArray -}}
{{- $policy := default "Local" .service.spec.externalTrafficPolicy -}}
{{- if and (ne .service.type "ClusterIP") (eq $policy "Local") }}{{ $isFound = true }}{{ end -}}
{{- end -}}
{{- $config := include "banyan.config" $edge.config | fromJson -}}
{{- $drain := div (default 10000 $config.drain_timeout_ms) 1000 -}}
{{- $minReady := ternary 30 0 $isFound -}}
{{- if not (kindIs "invalid" $edge.minReadySeconds) }}{{ $minReady = $edge.minReadySeconds }}{{ end -}}
{{- $preStop := ternary 30 5 $isFound -}}
{{- if not (kindIs "invalid" $edge.preStopSeconds) }}{{ $preStop = $edge.preStopSeconds }}{{ end -}}
{{- $periodMs := default 0 $config.drain_period_ms -}}
{{- $fullGrace := add $preStop (div (add $periodMs 999) 1000) $drain 5 -}}
{{- if and (kindIs "invalid" $edge.preStopSeconds) $edge.terminationGracePeriodSeconds -}}
{{- /* Use as much time as the configured grace period allows. */ -}}
{{- $preStop = max 5 (min $preStop (sub $edge.terminationGracePeriodSeconds (add $drain 5))) -}}
{{- end -}}
{{- $grace := default (add $preStop (div $periodMs 1000) $drain 15) $edge.terminationGracePeriodSeconds -}}
{{- $periodMs = max 0 (min $periodMs (mul 1000 (sub $grace (add $preStop $drain 5)))) -}}
{{- dict "minReady" $minReady "preStop" $preStop "grace" $grace "drain" $drain "periodMs" $periodMs "fullGrace" $fullGrace | toJson -}}
{{- end -}}
