{{/* Helpers shared by all pods. */}}

{{/* Pod labels and annotations. Arguments: root, component, values, annotations. They omit the version, so that a pod is replaced
     only when its contents change, not on every chart upgrade. */}}
{{- define "banyan.podMetadata" -}}
labels:
  {{- include "banyan.selector" . | nindent 2 }}
  {{- with merge dict .values.podLabels .root.Values.commonLabels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with merge dict .values.podAnnotations (default dict .annotations) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* Pod spec fields other than containers and volumes. Arguments: root, values, token (whether the pod calls the API server). */}}
{{- define "banyan.podSpec" -}}
automountServiceAccountToken: {{ default false .token }}
securityContext:
  {{- toYaml .root.Values.podSecurityContext | nindent 2 }}
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- with .values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .values.podSpec }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Spreads a component's pods across machines and zones. Arguments: root, component, values, zone (optional; pins the pods to
     that zone). */}}
{{- define "banyan.spread" -}}
{{- $selector := include "banyan.selector" . | fromYaml -}}
{{- $spread := .values.spread -}}
{{- $affinity := deepCopy (default dict .values.affinity) -}}
{{- if and (not $affinity) (ne $spread.machines "none") -}}
{{- $term := dict "labelSelector" (dict "matchLabels" $selector) "topologyKey" "kubernetes.io/hostname" -}}
{{- $rule := dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) -}}
{{- if eq $spread.machines "soft" -}}
{{- $rule = dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) -}}
{{- end -}}
{{- $_ := set $affinity "podAntiAffinity" $rule -}}
{{- end -}}
{{- if .zone -}}
{{- $machines := default dict $affinity.nodeAffinity -}}
{{- $required := default dict $machines.requiredDuringSchedulingIgnoredDuringExecution -}}
{{- $isInZone := dict "key" "topology.kubernetes.io/zone" "operator" "In" "values" (list .zone) -}}
{{- /* Terms are ORed and the expressions within a term are ANDed, so add the zone to every term. */ -}}
{{- $terms := list -}}
{{- range default (list dict) $required.nodeSelectorTerms -}}
{{- $terms = append $terms (merge (dict "matchExpressions" (append (default list .matchExpressions) $isInZone)) .) -}}
{{- end -}}
{{- $_ := set $required "nodeSelectorTerms" $terms -}}
{{- $_ := set $machines "requiredDuringSchedulingIgnoredDuringExecution" $required -}}
{{- $_ := set $affinity "nodeAffinity" $machines -}}
{{- end -}}
{{- with $affinity -}}
affinity:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- $constraints := .values.topologySpreadConstraints }}
{{- if and (not $constraints) (not .zone) (ne $spread.zones "none") }}
{{- $when := ternary "DoNotSchedule" "ScheduleAnyway" (eq $spread.zones "hard") }}
{{- $constraints = list (dict "maxSkew" 1 "topologyKey" "topology.kubernetes.io/zone" "whenUnsatisfiable" $when) }}
{{- end }}
{{- with $constraints }}
topologySpreadConstraints:
  {{- range . }}
  {{- toYaml (list (merge dict . (dict "labelSelector" (dict "matchLabels" $selector)))) | nindent 2 }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* Environment variables that give `banyan ctl` a node address and certificates, in nodes and jobs. Arguments: root, node. */}}
{{- define "banyan.ctlEnv" -}}
- name: BANYAN_NODE
  value: {{ .node | quote }}
{{- if ne .root.Values.tls.source "none" }}
- name: BANYAN_CA
  value: /etc/banyan/tls/ca.crt
- name: BANYAN_CERTIFICATE
  value: /etc/banyan/tls/tls.crt
- name: BANYAN_KEY
  value: /etc/banyan/tls/tls.key
{{- end }}
{{- end -}}

{{/* The same variables for jobs, plus a connect timeout: with network policies, a new pod can reach the nodes only several
     seconds after it starts. */}}
{{- define "banyan.jobCtlEnv" -}}
{{ include "banyan.ctlEnv" . }}
- name: BANYAN_CONNECT_SECONDS
  value: "30"
{{- end -}}

{{/* Whether the nodes access the object store. */}}
{{- define "banyan.nodesUseStore" -}}
{{- if or .Values.restore.place .Values.backup.log (default dict .Values.node.config.backup).log }}yes{{ end -}}
{{- end -}}

{{/* Environment variables that configure the object store for backups. */}}
{{- define "banyan.storeEnv" -}}
{{- include "banyan.storeEnvWith" (dict "root" . "secret" .Values.objectStore.secret) -}}
{{- end -}}

{{/* The same variables with other access keys. Arguments: root, secret. */}}
{{- define "banyan.storeEnvWith" -}}
{{- with .root.Values.objectStore.region }}
- name: AWS_REGION
  value: {{ . | quote }}
{{- end }}
{{- with .root.Values.objectStore.endpoint }}
- name: AWS_ENDPOINT_URL
  value: {{ . | quote }}
{{- if hasPrefix "http://" . }}
- name: AWS_ALLOW_HTTP
  value: "true"
{{- end }}
{{- end }}
{{- with .secret }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
- name: {{ . }}
  valueFrom:
    secretKeyRef: {name: {{ $.secret }}, key: {{ . }}}
{{- end }}
{{- end }}
{{- end -}}

{{/* A Secret volume, readable only by the pod's group. */}}
{{- define "banyan.secretVolume" -}}
- name: {{ .name }}
  secret:
    secretName: {{ .secret }}
    defaultMode: 0440
{{- end -}}

{{/* A job's pod spec. Arguments: root, token, containers (a list of name, args, and env as text), together, restart (the restart
     policy; Never by default). Unless `together` is set, all containers but the last are init containers. Unless `token` is set,
     the containers mount the node certificates. */}}
{{- define "banyan.jobPodSpec" -}}
{{- $root := .root -}}
{{- $jobs := .root.Values.jobs -}}
{{- $tls := and (not .token) (ne .root.Values.tls.source "none") -}}
restartPolicy: {{ default "Never" .restart }}
{{ include "banyan.podSpec" (dict "root" .root "values" $jobs "token" .token) }}
{{- range $at, $container := .containers }}
{{- $isLast := eq (add1 $at) (len $.containers) }}
{{- if and (eq $at 0) (not $isLast) (not $.together) }}
initContainers:
{{- else if or (and $isLast (not $.together)) (and (eq $at 0) $.together) }}
containers:
{{- end }}
  - name: {{ .name }}
    image: {{ include "banyan.image" (dict "root" $root "image" $root.Values.image) }}
    imagePullPolicy: {{ $root.Values.image.pullPolicy }}
    command: [/usr/bin/banyan]
    args:
      {{- toYaml .args | nindent 6 }}
    env:
      - name: RUST_LOG
        value: {{ $root.Values.log.filter | quote }}
      {{- with .env }}
      {{- . | nindent 6 }}
      {{- end }}
      {{- with $jobs.extraEnv }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    resources:
      {{- toYaml $jobs.resources | nindent 6 }}
    securityContext:
      {{- toYaml $root.Values.securityContext | nindent 6 }}
    {{- if or $tls $jobs.extraVolumeMounts }}
    volumeMounts:
      {{- if $tls }}
      - {name: tls, mountPath: /etc/banyan/tls, readOnly: true}
      {{- end }}
      {{- with $jobs.extraVolumeMounts }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    {{- end }}
{{- end }}
{{- if or $tls $jobs.extraVolumes }}
volumes:
  {{- if $tls }}
  {{- include "banyan.secretVolume" (dict "name" "tls" "secret" (include "banyan.nodeTlsSecret" .root)) | nindent 2 }}
  {{- end }}
  {{- with $jobs.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
{{- end -}}
