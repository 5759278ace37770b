{{/* A StatefulSet's pod template. Arguments: root, zone. */}}
{{- define "banyan.nodePods" }}
{{- $zone := .zone }}
{{- $context := dict "root" .root "component" "node" "values" .root.Values.node "zone" $zone }}
{{- with .root }}
{{- $node := .Values.node }}
    metadata:
      {{- /* `founders` matters only before the cluster is initialized. Exclude it, so that changing the node count restarts no
             pod. */}}
      {{- $config := regexReplaceAll "(?m)^founders = .*$" (include "banyan.nodeToml" .) "" | sha256sum }}
      {{- include "banyan.podMetadata" (merge (dict "annotations" (dict "checksum/config" $config)) $context) | nindent 6 }}
    spec:
      serviceAccountName: {{ include "banyan.nodeServiceAccount" . }}
      terminationGracePeriodSeconds: {{ $node.terminationGracePeriodSeconds }}
      {{- include "banyan.podSpec" $context | nindent 6 }}
      {{- include "banyan.spread" $context | nindent 6 }}
      {{- with $node.initContainers }}
      initContainers:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: node
          image: {{ include "banyan.image" (dict "root" . "image" .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/bin/banyan]
          args:
            - node
            - --config=/etc/banyan/config/node.toml
            - --advertise=$(POD_NAME).{{ include "banyan.peers" . }}:7000
            - --zone={{ default "$(ZONE)" $zone }}
            {{- if .Values.log.json }}
            - --log-json
            {{- end }}
            {{- with $node.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if not $zone }}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ $node.zoneLabel }}']"}}
            {{- end }}
            - name: RUST_LOG
              value: {{ .Values.log.filter | quote }}
            {{- include "banyan.ctlEnv" (dict "root" . "node" "127.0.0.1:7000") | nindent 12 }}
            {{- if include "banyan.nodesUseStore" . }}
            {{- include "banyan.storeEnv" . | nindent 12 }}
            {{- end }}
            {{- with $node.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $node.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: rpc, containerPort: 7000}
            - {name: admin, containerPort: 9090}
          startupProbe:
            {{- toYaml $node.startupProbe | nindent 12 }}
          readinessProbe:
            {{- toYaml $node.readinessProbe | nindent 12 }}
          livenessProbe:
            {{- toYaml $node.livenessProbe | nindent 12 }}
          resources:
            {{- toYaml $node.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/banyan}
            - {name: config, mountPath: /etc/banyan/config, readOnly: true}
            {{- if ne .Values.tls.source "none" }}
            - {name: tls, mountPath: /etc/banyan/tls, readOnly: true}
            {{- end }}
            {{- if .Values.keys.enabled }}
            - {name: kek, mountPath: /etc/banyan/kek, readOnly: true}
            {{- end }}
            {{- with $node.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with $node.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ include "banyan.name" . }}-node}
        {{- if ne .Values.tls.source "none" }}
        {{- include "banyan.secretVolume" (dict "name" "tls" "secret" (include "banyan.nodeTlsSecret" .)) | nindent 8 }}
        {{- end }}
        {{- if .Values.keys.enabled }}
        {{- include "banyan.secretVolume" (dict "name" "kek" "secret" (include "banyan.kekSecret" .)) | nindent 8 }}
        {{- end }}
        {{- if not $node.persistence.enabled }}
        - name: data
          emptyDir: {sizeLimit: {{ $node.persistence.size }}}
        {{- end }}
        {{- with $node.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
{{- end -}}

{{- if .Values.node.enabled }}
{{- $node := .Values.node }}
{{- $open := list }}
{{- if $node.zones }}{{ $open = (include "banyan.zonesToUpgrade" . | fromJson).open }}{{ end }}
{{- range $set := include "banyan.nodeSets" . | fromJsonArray }}
{{- $context := dict "root" $ "component" "node" "zone" $set.zone }}
{{- $pods := include "banyan.nodePods" (dict "root" $ "zone" $set.zone) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "banyan.metadata" (merge (dict "fullName" $set.name) $context) | nindent 2 }}
  {{- if $set.zone }}
  annotations:
    checksum/pods: {{ sha256sum $pods }}
  {{- end }}
spec:
  serviceName: {{ include "banyan.name" $ }}-peers
  replicas: {{ $set.replicas }}
  # The initial members wait for each other.
  podManagementPolicy: Parallel
  minReadySeconds: {{ $node.minReadySeconds }}
  updateStrategy:
    {{- if $set.zone }}
    {{- include "banyan.zoneStrategy" (dict "root" $ "isOpen" (has $set.zone $open)) | nindent 4 }}
    {{- else }}
    {{- toYaml $node.updateStrategy | nindent 4 }}
    {{- end }}
  selector:
    matchLabels:
      {{- include "banyan.selector" $context | nindent 6 }}
  template:
    {{- $pods }}
  {{- with $node.persistence }}
  {{- if .enabled }}
  persistentVolumeClaimRetentionPolicy:
    {{- toYaml .retentionPolicy | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          {{- include "banyan.selector" $context | nindent 10 }}
          {{- with .labels }}
          {{- toYaml . | nindent 10 }}
          {{- end }}
        {{- with .annotations }}
        annotations:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes:
          {{- toYaml .accessModes | nindent 10 }}
        {{- if .storageClass }}
        storageClassName: {{ ternary "" .storageClass (eq .storageClass "-") | quote }}
        {{- end }}
        {{- with .selector }}
        selector:
          {{- toYaml . | nindent 10 }}
        {{- end }}
        resources:
          requests: {storage: {{ .size }}}
  {{- end }}
  {{- end }}
{{- end }}
{{- end }}
