{{- with .Values.export }}
{{- if .enabled }}
{{- $jobs := $.Values.jobs }}
{{- $account := include "banyan.exportServiceAccount" $ }}
{{- $keys := default (ternary $.Values.objectStore.secret "" (empty $account)) .objectStoreSecret }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "banyan.metadata" (dict "root" $ "component" "export" "name" "export") | nindent 2 }}
spec:
  # Only one exporter may use a position.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "banyan.selector" (dict "root" $ "component" "export") | nindent 6 }}
  template:
    metadata:
      {{- include "banyan.podMetadata" (dict "root" $ "component" "export" "values" $jobs) | nindent 6 }}
    spec:
      serviceAccountName: {{ default (include "banyan.nodeServiceAccount" $) $account }}
      {{- include "banyan.podSpec" (dict "root" $ "values" $jobs) | nindent 6 }}
      containers:
        - name: export
          image: {{ include "banyan.image" (dict "root" $ "image" $.Values.image) }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [/usr/bin/banyan]
          args:
            - export
            - {{ .containers | quote }}
            - {{ printf "--to=%s" (required "export.enabled requires export.place" .place) | quote }}
            - {{ printf "--every=%s" .every | quote }}
            - {{ printf "--edge=%s" (required "export.enabled requires export.edge" .edge) | quote }}
            - {{ printf "--metrics=%s:9464" $.Values.listenAddress | quote }}
            {{- if .tokenSecret }}
            - --token-file=/etc/banyan/token/token
            {{- end }}
            {{- if .caSecret }}
            - --edge-ca=/etc/banyan/ca/ca.crt
            {{- end }}
          env:
            - name: RUST_LOG
              value: {{ $.Values.log.filter | quote }}
            {{- with include "banyan.storeEnvWith" (dict "root" $ "secret" $keys) | trim }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- with $jobs.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 9464}
          readinessProbe:
            httpGet: {path: /metrics, port: metrics}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
          resources:
            {{- toYaml $jobs.resources | nindent 12 }}
          securityContext:
            {{- toYaml $.Values.securityContext | nindent 12 }}
          {{- if or .tokenSecret .caSecret $jobs.extraVolumeMounts }}
          volumeMounts:
            {{- range $name, $secret := dict "token" .tokenSecret "ca" .caSecret }}
            {{- if $secret }}
            - {name: {{ $name }}, mountPath: /etc/banyan/{{ $name }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- with $jobs.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- end }}
      {{- if or .tokenSecret .caSecret $jobs.extraVolumes }}
      volumes:
        {{- range $name, $secret := dict "token" .tokenSecret "ca" .caSecret }}
        {{- if $secret }}
        {{- include "banyan.secretVolume" (dict "name" $name "secret" $secret) | nindent 8 }}
        {{- end }}
        {{- end }}
        {{- with $jobs.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
{{- end }}
{{- end }}
