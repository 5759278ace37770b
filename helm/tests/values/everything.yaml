# Every switch on, every list and map filled.
commonLabels: {team: metering}
scl: {authorities: ["nscl.example.com"], hosts: [nscl.example.com, m2m.example.com], publicUri: "https://nscl.example.com"}
node:
  replicas: 7
  replicationFactor: 5
  config:
    step_down_timeout_ms: 8000
    storage: {log_bytes_max: 8589934592}
    delivery: {give_up_after_ms: 3600000}
  persistence:
    storageClass: fast
    annotations: {example.com/tier: gold}
    labels: {tier: gold}
    selector: {matchLabels: {disk: nvme}}
  podDisruptionBudget: {unhealthyPodEvictionPolicy: AlwaysAllow}
  topologySpreadConstraints:
    - {maxSkew: 1, topologyKey: topology.kubernetes.io/region, whenUnsatisfiable: ScheduleAnyway}
  serviceAccount: {annotations: {example.com/role: backups}}
  podLabels: {tier: data}
  podAnnotations: {example.com/a: b}
  nodeSelector: {disk: nvme}
  tolerations: [{key: dedicated, operator: Equal, value: scl, effect: NoSchedule}]
  priorityClassName: important
  podSpec: {runtimeClassName: gvisor, hostAliases: [{ip: 10.0.0.1, hostnames: [naf]}], dnsConfig: {options: [{name: ndots, value: "2"}]}}
  extraArgs: ["--admin=0.0.0.0:9090"]
  extraEnv: [{name: A, value: b}]
  extraEnvFrom: [{configMapRef: {name: more}}]
  extraVolumes: [{name: handover, secret: {secretName: handover}}]
  extraVolumeMounts: [{name: handover, mountPath: /etc/banyan/handover}]
  extraContainers:
    - &helper
      name: helper
      image: registry.example.com/helper:1.0
      resources: {requests: {cpu: 10m, memory: 16Mi}, limits: {memory: 16Mi}}
      securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
  initContainers: [{<<: *helper, name: before}]
edge:
  http: {enabled: true}
  mid:
    psk: true
    bootstrap: true
    certificates: true
    secret: msbf
    crl: true
    service: {annotations: {example.com/lb: internal}}
  devices:
    enabled: true
    plaintext: true
    udp: true
    host: acs.example.com
    hookTokenSecret: hooks
    wakePasswordSecret: wake
    mapping: |
      type,attribute,parameter
      etsiBattery,standbyTime,X_ACME_Battery.Minutes
    service: {annotations: {example.com/lb: sticky}, spec: {loadBalancerSourceRanges: [10.0.0.0/8]}}
  mqtt:
    enabled: true
    host: mqtt.example.com
    plaintext: true
    service: {annotations: {example.com/lb: proxy}, ports: {mqtt: 1884}, spec: {loadBalancerSourceRanges: [10.0.0.0/8]}}
  coap:
    enabled: true
    host: coap.example.com
    plaintext: true
    resources: |
      resource,type,container,unit
      3325/5700,float,co2,ppm
    service: {annotations: {example.com/lb: udp}, spec: {loadBalancerSourceRanges: [10.0.0.0/8]}}
  service: {type: NodePort, annotations: {example.com/lb: external}}
  extraPorts: [{name: one, port: 6683, protocol: UDP}, {name: two, port: 6684, protocol: UDP, nodePort: 30684}]
  ingress: {enabled: true, annotations: {a: b}, tls: [{hosts: [nscl.example.com], secretName: web}]}
  httpRoute: {enabled: true, parentRefs: [{name: public, namespace: gateways}], annotations: {a: b}}
  console: {secret: people, readOnly: true, service: true}
  trustedRoots: roots
  config:
    coap:
      keys: [{identity: meter, key: sesame, entity: /m2m/applications/meter}]
      plain: [{source: 10.0.0.7, entity: /m2m/applications/lamp}]
    mqtt:
      topics: [{from: tele/+/SENSOR, to: "+"}]
    mid:
      nodes:
        - {serial: "0a", node: 000102030405060708090a0b0c0d0e0f}
        - {serial: "0b", node: 000102030405060708090a0b0c0d0e10}
  autoscaling: {enabled: true}
  affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {matchExpressions: [{key: edge, operator: Exists}]}}]}}
  extraContainers: [*helper]
credentials: {secret: devices}
objectStore: {secret: bucket, region: eu-central-1, endpoint: "https://store.example.net"}
backup: {enabled: true, place: "s3://backups/scl/"}
export:
  enabled: true
  place: "s3://lake/readings"
  edge: "https://nscl.example.com"
  tokenSecret: export-token
  caSecret: edge-ca
  objectStoreSecret: lake
  serviceAccount: {create: true, annotations: {example.com/role: lake}}
metrics:
  monitor: ServiceMonitor
  labels: {release: prometheus}
  relabelings: [{action: labeldrop, regex: pod}]
  rules: true
  dashboards: true
networkPolicy:
  enabled: true
  metricsFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  consoleFrom: [{podSelector: {matchLabels: {app: oauth2-proxy}}}]
  edgeFrom: [{ipBlock: {cidr: 10.0.0.0/8}}]
  nodeIngress: [{ports: [{port: 7443}]}]
  nodeEgress: [{ports: [{port: 443}]}]
jobs:
  podLabels: {tier: jobs}
  podAnnotations: {a: b}
  nodeSelector: {jobs: "yes"}
  tolerations: [{operator: Exists}]
  priorityClassName: low
  podSpec: {dnsPolicy: Default}
  extraEnv: [{name: SSL_CERT_FILE, value: /roots/ca.crt}]
  extraVolumes: [{name: roots, configMap: {name: roots}}]
  extraVolumeMounts: [{name: roots, mountPath: /roots}]
extraObjects:
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: "{{ .Release.Name }}-more"}, data: {more: "yes"}}
  - |
    apiVersion: v1
    kind: ConfigMap
    metadata: {name: text}
