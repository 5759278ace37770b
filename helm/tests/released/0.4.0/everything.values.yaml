backup:
  enabled: true
  place: s3://backups/scl/
commonLabels:
  team: metering
credentials:
  secret: devices
edge:
  affinity:
    nodeAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - preference:
          matchExpressions:
          - key: edge
            operator: Exists
        weight: 1
  autoscaling:
    enabled: true
  coap:
    enabled: true
    plaintext: true
    resources: 'resource,type,container,unit

      3325/5700,float,co2,ppm

      '
    service:
      annotations:
        example.com/lb: udp
      spec:
        loadBalancerSourceRanges:
        - 10.0.0.0/8
  config:
    coap:
      keys:
      - entity: /m2m/applications/meter
        identity: meter
        key: sesame
      plain:
      - entity: /m2m/applications/lamp
        source: 10.0.0.7
    mid:
      nodes:
      - node: 000102030405060708090a0b0c0d0e0f
        serial: 0a
      - node: 000102030405060708090a0b0c0d0e10
        serial: 0b
    mqtt:
      topics:
      - from: tele/+/SENSOR
        to: +
  console:
    readOnly: true
    secret: people
  devices:
    enabled: true
    mapping: 'type,attribute,parameter

      etsiBattery,standbyTime,X_ACME_Battery.Minutes

      '
    plaintext: true
    service:
      annotations:
        example.com/lb: sticky
      spec:
        loadBalancerSourceRanges:
        - 10.0.0.0/8
    udp: true
  extraContainers:
  - &id001
    image: registry.example.com/helper:1.0
    name: helper
    resources: &id002
      limits:
        memory: 16Mi
      requests:
        cpu: 10m
        memory: 16Mi
    securityContext: &id003
      allowPrivilegeEscalation: false
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
  extraPorts:
  - name: one
    port: 6683
    protocol: UDP
  - name: two
    nodePort: 30684
    port: 6684
    protocol: UDP
  http:
    enabled: true
  httpRoute:
    annotations:
      a: b
    enabled: true
    parentRefs:
    - name: public
      namespace: gateways
  ingress:
    annotations:
      a: b
    enabled: true
    tls:
    - hosts:
      - nscl.example.com
      secretName: web
  mid:
    bootstrap: true
    certificates: true
    crl: true
    psk: true
    secret: msbf
    service:
      annotations:
        example.com/lb: internal
  mqtt:
    enabled: true
    plaintext: true
    service:
      annotations:
        example.com/lb: proxy
      spec:
        loadBalancerSourceRanges:
        - 10.0.0.0/8
  service:
    annotations:
      example.com/lb: external
    type: NodePort
  trustedRoots: roots
export:
  caSecret: edge-ca
  edge: https://nscl.example.com
  enabled: true
  place: s3://lake/readings
  tokenSecret: export-token
extraObjects:
- apiVersion: v1
  data:
    more: 'yes'
  kind: ConfigMap
  metadata:
    name: '{{ .Release.Name }}-more'
- 'apiVersion: v1

  kind: ConfigMap

  metadata: {name: text}

  '
jobs:
  extraEnv:
  - name: SSL_CERT_FILE
    value: /roots/ca.crt
  extraVolumeMounts:
  - mountPath: /roots
    name: roots
  extraVolumes:
  - configMap:
      name: roots
    name: roots
  nodeSelector:
    jobs: 'yes'
  podAnnotations:
    a: b
  podLabels:
    tier: jobs
  podSpec:
    dnsPolicy: Default
  priorityClassName: low
  tolerations:
  - operator: Exists
metrics:
  dashboards: true
  labels:
    release: prometheus
  monitor: ServiceMonitor
  relabelings:
  - action: labeldrop
    regex: pod
  rules: true
networkPolicy:
  edgeFrom:
  - ipBlock:
      cidr: 10.0.0.0/8
  enabled: true
  metricsFrom:
  - namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: monitoring
  nodeEgress:
  - ports:
    - port: 443
  nodeIngress:
  - ports:
    - port: 7443
node:
  config:
    delivery:
      give_up_after_ms: 3600000
    step_down_timeout_ms: 8000
    storage:
      log_bytes_max: 8589934592
  extraArgs:
  - --admin=0.0.0.0:9090
  extraContainers:
  - *id001
  extraEnv:
  - name: A
    value: b
  extraEnvFrom:
  - configMapRef:
      name: more
  extraVolumeMounts:
  - mountPath: /etc/banyan/handover
    name: handover
  extraVolumes:
  - name: handover
    secret:
      secretName: handover
  initContainers:
  - image: registry.example.com/helper:1.0
    name: before
    resources: *id002
    securityContext: *id003
  nodeSelector:
    disk: nvme
  persistence:
    annotations:
      example.com/tier: gold
    labels:
      tier: gold
    selector:
      matchLabels:
        disk: nvme
    storageClass: fast
  podAnnotations:
    example.com/a: b
  podDisruptionBudget:
    unhealthyPodEvictionPolicy: AlwaysAllow
  podLabels:
    tier: data
  podSpec:
    dnsConfig:
      options:
      - name: ndots
        value: '2'
    hostAliases:
    - hostnames:
      - naf
      ip: 10.0.0.1
    runtimeClassName: gvisor
  priorityClassName: important
  replicas: 7
  replicationFactor: 5
  serviceAccount:
    annotations:
      example.com/role: backups
  tolerations:
  - effect: NoSchedule
    key: dedicated
    operator: Equal
    value: scl
  topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/region
    whenUnsatisfiable: ScheduleAnyway
objectStore:
  endpoint: https://store.example.net
  region: eu-central-1
  secret: bucket
scl:
  authorities:
  - nscl.example.com
  hosts:
  - nscl.example.com
  - m2m.example.com
  publicUri: https://nscl.example.com
