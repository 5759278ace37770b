# Values of the chart. A comment that begins with two dashes documents a value. The table in README.md and
# values.schema.json are made from this file by `helm/check --bless`; `@schema` says of a value what its default does not.

# == Names and labels

# -- Replaces the chart's name in the names of objects.
nameOverride: ""
# @schema {maxLength: 42}
# -- Replaces the whole prefix of the names of objects, which is the release's name otherwise.
fullnameOverride: ""
# -- Namespace of all objects; empty: the release's.
namespaceOverride: ""
# -- Labels of every object and pod.
commonLabels: {}
# -- The domain of the Kubernetes cluster. Nodes know each other by names in it.
clusterDomain: cluster.local

# == Images

image:
  # -- Registry of all images of the chart, with a port or path if it has one.
  registry: ""
  # -- Image of nodes and jobs.
  repository: banyan
  # -- Tag of the images; empty: the chart's appVersion. If it names an earlier release (`0.2.0`, `v0.2`, `0.2.0-arm64`), the chart leaves out
  # settings and checks that this release does not know. Beside a digest it says only which release that is.
  tag: ""
  # @schema {pattern: "^(sha256:[0-9a-f]{64})?$"}
  # -- Digest of the nodes' image, `sha256:...`; goes before the tag.
  digest: ""
  # @schema {enum: [Always, IfNotPresent, Never]}
  # -- When images are pulled.
  pullPolicy: IfNotPresent
  # @schema {items: {type: object, required: [name]}}
  # -- Secrets for the registry, `[{name: ...}]`.
  pullSecrets: []

# == The service capability layer

scl:
  # -- SCL-ID. Counts when the cluster is founded.
  id: nscl
  # @schema {pattern: "^/.*[^/]$"}
  # -- Path of sclBase. Counts when the cluster is founded.
  base: /m2m
  # @schema {items: {type: string}}
  # -- `host[:port]` values that mean this SCL; empty: every one. Counts when the cluster is founded.
  authorities: []
  # @schema {items: {type: string}}
  # -- Names at which devices, applications and other SCLs reach the edges: for certificates, Ingress and HTTPRoute.
  hosts: []
  # @schema {pattern: "^(https?://[^/?#]+)?$"}
  # -- `http(s)://host[:port]` of this SCL in links, for example in notifications; empty: `https://` and the first of `scl.hosts`. Without either,
  # notifications name the edges' Service if it is of type ClusterIP, and nothing is announced.
  publicUri: ""

# == Nodes: they hold the data

node:
  # -- Installs nodes. Without them the release has only edges, of a cluster elsewhere: see `edge.nodes`.
  enabled: true
  # @schema {minimum: 1, maximum: 1000}
  # -- Number of nodes. Change it by Helm, never by `kubectl scale`: Helm empties nodes before it removes them. The first three found the cluster,
  # all others join it.
  replicas: 3
  # @schema {uniqueItems: true, items: {type: string, maxLength: 63, pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"}}
  # -- Failure zones of the nodes, as the label `topology.kubernetes.io/zone` of the machines names them: `[europe-west1-b, europe-west1-c]`. The
  # nodes are divided evenly over them, each zone has a StatefulSet of its own, and [upgrades](../../docs/kubernetes.md#zones) go zone by zone.
  # Empty: one StatefulSet for all. Choose it before you install.
  zones: []
  # -- Zone whose nodes an upgrade replaces; empty: the first one that is not up to date. Needed where Helm has no access to the cluster, and does not
  # know that one ([GitOps](../../docs/kubernetes.md#gitops)).
  upgradeZone: ""
  # @schema {minimum: 1, maximum: 9}
  # -- Replicas of each shard. Counts when the cluster is founded; there are never fewer nodes than this afterwards.
  replicationFactor: 3
  # @schema {minimum: 1, maximum: 4096}
  # -- Shards of a new cluster: a few times the number of nodes that there may be one day.
  shards: 16
  # An init container that asks the API server for the zone would need a right to read all machines, and a zone written down for each pod would
  # be wrong as soon as the pod moves.
  # -- Label of the pod that holds its failure zone; replicas of a shard are spread over zones. Kubernetes copies the zone of the machine into this
  # label of its pods from 1.35 on (1.33 with a feature gate). Earlier releases do not, so nodes have no zone. With as many nodes as a shard has
  # replicas this makes no difference; for more nodes set `node.zones`, or have an admission policy write the label.
  zoneLabel: topology.kubernetes.io/zone
  # @schema {settings: node}
  # -- Further settings of [node.toml](../../docs/configuration.md#node), sections as maps: `{storage: {state_cache_bytes: 1073741824}}`. The chart
  # sets `majority_wait_ms` to 30 s, or to the time that `node.terminationGracePeriodSeconds` leaves for it: a node that is told to stop while
  # another one is away serves on for at most that time.
  config: {}
  persistence:
    # -- Keeps data on volumes. Without them the data is lost with the pod: only for trying out.
    enabled: true
    # @schema {pattern: "^[1-9][0-9]*(Mi|Gi|Ti)$"}
    # -- Size of each volume. To change it later: [storage size](../../docs/kubernetes.md#change-the-storage-size).
    size: 20Gi
    # -- StorageClass; empty: the cluster's default, `-`: none. Block storage with a working fsync, no NFS.
    storageClass: ""
    # @schema {items: {type: string}}
    # -- Access modes.
    accessModes: [ReadWriteOnce]
    # -- Annotations of the claims.
    annotations: {}
    # -- Labels of the claims, besides the selector's.
    labels: {}
    # -- Selects volumes that exist.
    selector: {}
    # -- Deletion of claims with the release, and when the number of nodes is reduced. `Retain` keeps them until you delete them.
    retentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  # -- Requests and limits. No limit of CPU: a throttled node misses heartbeats.
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 1Gi}
  # -- How pods are replaced by an upgrade: one after the other, from the last to the first. With `node.zones`, and as many of them as a shard has
  # replicas, `rollingUpdate.maxUnavailable` is `20%` of a zone's nodes if it is not set.
  updateStrategy: {type: RollingUpdate}
  upgradeCheck:
    # -- Refuses `helm upgrade` while a member does not answer: Kubernetes would still replace the other nodes, and with the next one a shard could
    # lose its majority. Set it to false if the upgrade itself brings that member back.
    enabled: true
  # @schema {minimum: 0}
  # -- How long a node must have been ready before the next one is replaced. It leads again after 10 s. Many releases of Kubernetes ignore this
  # for pods that start in parallel, as nodes do, and go on as soon as the node is ready.
  minReadySeconds: 15
  # @schema {minimum: 1}
  # -- Time for a node to stop. It hands over its leaderships (`step_down_timeout_ms`), finishes requests and writes its memory to disk, which
  # takes seconds. A node that is killed earlier loses no acknowledged write.
  terminationGracePeriodSeconds: 60
  podDisruptionBudget:
    # -- Keeps evictions from taking the majority of a shard. Not made for a single node, which could never be evicted.
    enabled: true
    # @schema {type: [integer, string, "null"]}
    # -- Nodes that may be away at once; empty: as many replicas as a shard can lose, one of three, two of five. With `node.zones` it is one.
    maxUnavailable:
    # @schema {enum: ["", IfHealthyBudget, AlwaysAllow]}
    # -- `AlwaysAllow` allows the eviction of pods that are not ready, whatever the state of the others. A node that is not ready may still be
    # needed for a majority.
    unhealthyPodEvictionPolicy: ""
  spread:
    # @schema {enum: [hard, soft, none]}
    # -- Nodes on different machines: `hard` leaves a pod pending rather than put two together.
    machines: hard
    # @schema {enum: [hard, soft, none]}
    # -- Nodes evenly over zones. With `node.zones` they always are.
    zones: soft
  # -- Affinity, in the place of `node.spread.machines`. The zone of `node.zones` is added.
  affinity: {}
  # @schema {items: {type: object}}
  # -- Topology spread constraints, in the place of `node.spread.zones`. The label selector is added.
  topologySpreadConstraints: []
  # -- The other probes begin when this one succeeds. The port opens when the state is read from disk, which takes longer after a crash.
  startupProbe:
    httpGet: {path: /livez, port: admin}
    periodSeconds: 5
    failureThreshold: 120
  # -- Ready: all shards with a replica on this node have a leader, and the replicas are up to date.
  readinessProbe:
    httpGet: {path: /readyz, port: admin}
    periodSeconds: 5
    timeoutSeconds: 3
    failureThreshold: 2
  # -- Alive: the process answers. The probe does not depend on the cluster: a restart does not help a node without a majority.
  livenessProbe:
    httpGet: {path: /livez, port: admin}
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 6
  serviceAccount:
    # -- Makes a service account for nodes and jobs. Its token is not mounted.
    create: true
    # -- Its name; empty: made from the release's.
    name: ""
    # -- Its annotations, for example for the identity with access to the bucket of backups.
    annotations: {}
  # -- Labels of the pods.
  podLabels: {}
  # -- Annotations of the pods.
  podAnnotations: {}
  # -- Labels of machines that may run them.
  nodeSelector: {}
  # @schema {items: {type: object}}
  # -- Taints that they tolerate.
  tolerations: []
  # -- Priority class.
  priorityClassName: ""
  # @schema {free: pod}
  # -- Any other field of the pods' spec: `{runtimeClassName: ..., hostAliases: [...], dnsConfig: {...}}`.
  podSpec: {}
  # @schema {items: {type: string}}
  # -- Further arguments of `banyan node`.
  extraArgs: []
  # @schema {items: {type: object, required: [name]}}
  # -- Further variables.
  extraEnv: []
  # @schema {items: {type: object}}
  # -- Secrets and ConfigMaps with further variables.
  extraEnvFrom: []
  # @schema {items: {type: object, required: [name]}}
  # -- Further volumes.
  extraVolumes: []
  # @schema {items: {type: object, required: [name, mountPath]}}
  # -- Where they are mounted.
  extraVolumeMounts: []
  # @schema {items: {type: object, required: [name]}}
  # -- Further containers.
  extraContainers: []
  # @schema {items: {type: object, required: [name]}}
  # -- Containers that run before.
  initContainers: []

# == Edges: they face devices, applications and other SCLs

edge:
  # -- Installs edges.
  enabled: true
  # @schema {minimum: 1}
  # -- Number of edges, unless `edge.autoscaling.enabled`.
  replicas: 2
  # @schema {items: {type: string, pattern: ":[0-9]+$"}}
  # -- `host:port` of nodes; empty: the release's own.
  nodes: []
  # -- Trusts the `From` header without proof. Only for trying out, in a closed network.
  open: false
  image:
    # -- Image of the edges.
    repository: banyan-edge
    # -- Its tag, if it differs from `image.tag`: during an upgrade the edges follow after the nodes.
    tag: ""
    # @schema {pattern: "^(sha256:[0-9a-f]{64})?$"}
    # -- Its digest; goes before the tag.
    digest: ""
  https:
    # -- HTTPS for devices and applications.
    enabled: true
    # -- Secret with `tls.crt` and `tls.key` for the names in `scl.hosts`; empty: made as `tls.source` says.
    secret: ""
    # -- cert-manager's issuer for this certificate, `{name: ..., kind: ClusterIssuer}`; empty: the one of `tls.issuer`.
    issuer: {}
    # -- Secret with `ca.crt`: clients must show a certificate of these CAs.
    clientCaSecret: ""
    # -- That Secret also has revocation lists, as `ca.crl`.
    clientCrl: false
  http:
    # -- Plain HTTP, for a proxy that ends TLS before the edges: an Ingress, a gateway, a load balancer. Passwords and tokens are accepted there.
    enabled: false
  # Other SCLs (mId) have listeners and a Service of their own.
  mid:
    # -- TLS with pre-shared keys, port 8445. Needs `keys.enabled`.
    psk: false
    # -- Bootstrap by device certificates, port 8444. Needs `edge.mid.secret`.
    bootstrap: false
    # -- Device certificates instead of pre-shared keys, port 8446. Needs `edge.mid.secret`.
    certificates: false
    # -- Secret with `tls.crt`, `tls.key`, and `ca.crt` with the CAs of device certificates.
    secret: ""
    # -- That Secret also has the revocation lists of these CAs, as `ca.crl`.
    crl: false
    service:
      # @schema {enum: [ClusterIP, NodePort, LoadBalancer]}
      # -- Type of the Service.
      type: LoadBalancer
      # -- Its annotations.
      annotations: {}
      # @schema {free: service}
      # -- Any other field of its spec, as of `edge.service.spec`.
      spec: {}
  # Managed devices, too, have a listener and a Service of their own.
  devices:
    # -- Manages [devices that speak TR-069 or OMA DM](../../docs/device-management.md), at port 7547. `banyan ctl device add` lets a device in. So
    # do `[[credentials]]` in the Secret `credentials.secret`; edges notice new ones within minutes.
    enabled: false
    # -- Plain HTTP, for devices without TLS. Otherwise `edge.https` holds for them, too, with its certificate and its `clientCaSecret`.
    plaintext: false
    # -- Wakes [devices behind NAT](../../docs/device-management.md#behind-nat) by UDP, at port 3478 of a Service of its own, `...-devices-udp`:
    # many load balancers take either TCP or UDP.
    udp: false
    # @schema {type: [boolean, "null"]}
    # -- Gives port 3478 to the Service of port 7547, so that both have one address; empty: only if that Service has it already.
    mixedService:
    # -- Table with [further parameters](../../docs/device-management.md#read-what-it-says) of devices that fill management objects:
    # `--set-file edge.devices.mapping=devices.csv`.
    mapping: ""
    service:
      # @schema {enum: [ClusterIP, NodePort, LoadBalancer]}
      # -- Type of the Service.
      type: LoadBalancer
      # -- Its annotations. Some load balancers need one to send each source address to the same machine.
      annotations: {}
      # @schema {free: service}
      # -- Any other field of its spec, as of `edge.service.spec`. All requests of a device's session have to reach the same edge: keep
      # `sessionAffinity`, except on AWS, which rejects it (use `values-aws.yaml`).
      spec: {sessionAffinity: ClientIP}
  # So has MQTT.
  mqtt:
    # -- Takes values by [MQTT](../../docs/mqtt.md), over TLS at port 8883, with the certificate and the `clientCaSecret` of `edge.https`.
    enabled: false
    # -- Plain MQTT at port 1883, too. Passwords and tokens can be read on the way there.
    plaintext: false
    # -- Adds the cluster-internal Service `...-mqtt-ingress` with the plaintext port `mqtt`, to which an Ingress can route MQTT over WebSocket.
    # The public Service does not get this port, and the port never expects the PROXY protocol.
    ingress: false
    # -- The load balancer of the Service sends the clients' addresses by the PROXY protocol. Most need an annotation for that.
    proxyProtocol: false
    service:
      # @schema {enum: [ClusterIP, NodePort, LoadBalancer]}
      # -- Type of the Service.
      type: LoadBalancer
      # -- Its annotations.
      annotations: {}
      # @schema {free: service}
      # -- Any other field of its spec, as of `edge.service.spec`.
      spec: {}
  # And CoAP, for UDP alone.
  coap:
    # -- Takes [CoAP and LwM2M](../../docs/coap.md) over DTLS at port 5684.
    enabled: false
    # -- Plain CoAP at port 5683, too. Passwords and tokens can be read on the way there.
    plaintext: false
    # -- A table of further [resources of LwM2M](../../docs/coap.md#values): `--set-file edge.coap.resources=FILE`.
    resources: ""
    service:
      # @schema {enum: [ClusterIP, NodePort, LoadBalancer]}
      # -- Type of the Service.
      type: LoadBalancer
      # -- Its annotations.
      annotations: {}
      # @schema {free: service}
      # -- Any other field of its spec, as of `edge.service.spec`. A session of DTLS lives at one edge: keep `sessionAffinity`, except
      # on AWS, which rejects it (use `values-aws.yaml`).
      spec: {sessionAffinity: ClientIP}
  service:
    # @schema {enum: [ClusterIP, NodePort, LoadBalancer]}
    # -- Type of the Service for devices and applications.
    type: ClusterIP
    # @schema {minimum: 1, maximum: 65535}
    # -- Its port of HTTPS.
    httpsPort: 443
    # @schema {minimum: 1, maximum: 65535}
    # -- Its port of HTTP.
    httpPort: 80
    # -- Its annotations.
    annotations: {}
    # @schema {free: service}
    # -- Any other field of its spec: `{loadBalancerSourceRanges: [...], ipFamilyPolicy: PreferDualStack}`. For a Service that is reached from
    # outside, the default of `externalTrafficPolicy` is `Local`: edges then see the clients' addresses, which `limits.source_*` need.
    spec: {}
  # @schema {items: {type: object, required: [name, port], properties: {name: {type: string}, port: {type: integer}, protocol: {enum: [TCP, UDP]}, nodePort: {type: integer}}, additionalProperties: false}}
  # -- Further ports of pods and Service, `[{name: coap-tcp, port: 5683, protocol: TCP}]`.
  extraPorts: []
  ingress:
    # -- Makes an Ingress for `scl.hosts`. It sends plain HTTP if `edge.http.enabled`, else HTTPS, for which most controllers need an annotation.
    enabled: false
    # -- Ingress class.
    className: ""
    # -- Its annotations.
    annotations: {}
    # @schema {items: {type: object}}
    # -- Its TLS, `[{hosts: [...], secretName: ...}]`.
    tls: []
  httpRoute:
    # -- Makes an HTTPRoute (Gateway API) for `scl.hosts`, to the same port as an Ingress.
    enabled: false
    # @schema {items: {type: object, required: [name]}}
    # -- Gateways that it belongs to, `[{name: ..., namespace: ..., sectionName: ...}]`.
    parentRefs: []
    # -- Its annotations.
    annotations: {}
  console:
    # -- Secret with `people.toml`, the users of the [console](../../docs/console.md); empty: there is no console.
    secret: ""
    # -- Makes all users of the console read-only.
    readOnly: false
  # -- ConfigMap with `ca-certificates.crt`, the root certificates for `https` contacts of notifications; empty: those of the image.
  trustedRoots: ""
  # @schema {settings: edge}
  # -- Further settings of [edge.toml](../../docs/configuration.md#banyan-edge), sections as maps. Subscribers choose the addresses of
  # notifications: `routable` excludes the pod itself and its machine, `public` also private networks, including this cluster's. `null` removes a
  # setting of another file of values.
  config:
    worker_threads: 2
    egress: {reach: routable}
    limits: {bodies_bytes_max: 134217728}
  autoscaling:
    # -- Adapts the number of edges to their load.
    enabled: false
    # @schema {minimum: 1}
    # -- Smallest number of edges.
    minReplicas: 2
    # @schema {minimum: 1}
    # -- Largest number of edges.
    maxReplicas: 10
    # @schema {items: {type: object, required: [type]}}
    # -- Metrics of the load.
    metrics:
      - type: Resource
        resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}
    # -- Speed of the adaptation. Long polls and mId sessions end with their edge, so the number shrinks slowly.
    behavior:
      scaleDown: {stabilizationWindowSeconds: 600, policies: [{type: Pods, value: 1, periodSeconds: 60}]}
  # -- Requests and limits.
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 512Mi}
  # -- How pods are replaced by an upgrade.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  # @schema {type: [integer, "null"], minimum: 0}
  # -- Time for which a new edge must have been ready before an old one is stopped; empty: 30 behind a load balancer with health checks of its own
  # (a Service with `externalTrafficPolicy: Local`), else 0.
  minReadySeconds:
  # @schema {type: [integer, "null"], minimum: 0}
  # -- Time for which a pod that is told to stop still accepts connections, until the load balancer sends no new ones; empty: 30 behind such a load
  # balancer, whose checks take 10 to 20 s to fail, else 5. Kubernetes 1.29 leaves it out.
  preStopSeconds:
  # @schema {type: [integer, "null"], minimum: 1}
  # -- Time for an edge to stop: `edge.preStopSeconds`, and the time for requests in flight (`drain_timeout_ms`, 10 s); empty: both and 15 s.
  terminationGracePeriodSeconds:
  podDisruptionBudget:
    # -- Keeps evictions from taking all edges at once. Not made for a single one.
    enabled: true
    # @schema {type: [integer, string]}
    # -- Edges that may be away at once.
    maxUnavailable: 1
  spread:
    # @schema {enum: [hard, soft, none]}
    # -- Edges on different machines.
    machines: soft
    # @schema {enum: [hard, soft, none]}
    # -- Edges evenly over zones.
    zones: soft
  # -- Affinity, in the place of `edge.spread.machines`.
  affinity: {}
  # @schema {items: {type: object}}
  # -- Topology spread constraints, in the place of `edge.spread.zones`. The label selector is added.
  topologySpreadConstraints: []
  # -- Ready: it knows the cluster's map and is not stopping.
  readinessProbe:
    httpGet: {path: /readyz, port: admin}
    periodSeconds: 5
    timeoutSeconds: 3
    failureThreshold: 2
  # -- Alive: the process answers.
  livenessProbe:
    httpGet: {path: /healthz, port: admin}
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 6
  serviceAccount:
    # -- Makes a service account for the edges. Its token is not mounted.
    create: true
    # -- Its name; empty: made from the release's.
    name: ""
    # -- Its annotations.
    annotations: {}
  # -- Labels of the pods.
  podLabels: {}
  # -- Annotations of the pods.
  podAnnotations: {}
  # -- Labels of machines that may run them.
  nodeSelector: {}
  # @schema {items: {type: object}}
  # -- Taints that they tolerate.
  tolerations: []
  # -- Priority class.
  priorityClassName: ""
  # @schema {free: pod}
  # -- Any other field of the pods' spec.
  podSpec: {}
  # @schema {items: {type: string}}
  # -- Further arguments of `banyan-edge`.
  extraArgs: []
  # @schema {items: {type: object, required: [name]}}
  # -- Further variables.
  extraEnv: []
  # @schema {items: {type: object}}
  # -- Secrets and ConfigMaps with further variables.
  extraEnvFrom: []
  # @schema {items: {type: object, required: [name]}}
  # -- Further volumes.
  extraVolumes: []
  # @schema {items: {type: object, required: [name, mountPath]}}
  # -- Where they are mounted.
  extraVolumeMounts: []
  # @schema {items: {type: object, required: [name]}}
  # -- Further containers.
  extraContainers: []
  # @schema {items: {type: object, required: [name]}}
  # -- Containers that run before.
  initContainers: []

# == Certificates, keys and credentials

tls:
  # @schema {enum: [generated, certManager, existing, none]}
  # -- Source of the certificates. `generated`: a job makes a CA and certificates for ten years, once, and discards the CA's key; for trying out.
  # `certManager`: cert-manager makes and renews them. `existing`: Secrets of yours. `none`: connections between nodes and edges are not encrypted.
  source: generated
  # -- For `certManager`: the issuer of the certificates between nodes and edges, `{name: ..., kind: Issuer}`. It must sign for the names
  # `banyan-node` and `banyan-edge`, and issue no certificates for other uses. Empty: a CA of the release's own.
  issuer: {}
  # -- For `certManager`: lifetime of the certificates. They are renewed after two thirds, without a restart.
  duration: 2160h
  # -- For `existing`: Secret with `ca.crt`, `tls.crt` and `tls.key` for the name `banyan-node`.
  nodeSecret: ""
  # -- For `existing`: the same for the name `banyan-edge`.
  edgeSecret: ""

keys:
  # -- Keeps root keys of M2M nodes, for gateways that bootstrap or connect with pre-shared keys.
  enabled: true
  # -- Secret with the key-encryption key as `kek`: 32 octets in hexadecimal digits or Base64. Empty: a job makes one, once. Keep a copy elsewhere:
  # backups do not contain it, and without it all stored keys are lost.
  secret: ""
  # @schema {items: {type: string}}
  # -- Names of older key-encryption keys in that Secret, until the newest one has replaced them.
  old: []

credentials:
  # -- Secret with `credentials.toml`: `[[credentials]]` tables of [edge.toml](../../docs/configuration.md#banyan-edge). Empty: a job makes one,
  # once, with a token for an administrator. Other tokens are made by `banyan ctl token create` and need no restart.
  secret: ""

# == Backup and restore

objectStore:
  # -- Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`; empty: the service account gives access.
  secret: ""
  # -- Region.
  region: ""
  # -- `https://host[:port]` of a store that is not Amazon's.
  endpoint: ""

backup:
  # -- Makes backups by a CronJob, each in a separate folder.
  enabled: false
  # @schema {enum: [pod, job]}
  # -- Name of the folder. `pod`: that of the job's pod, so a failed try is followed by a whole new backup. `job`: that of the job, which is known
  # before the pod starts, as with release 0.1.0; further tries continue in the same folder.
  folder: pod
  # @schema {pattern: "^(s3://[^/]+(/.*)?)?$"}
  # -- `s3://bucket/prefix`.
  place: ""
  # -- Time of the backups, in the notation of cron.
  schedule: "17 2 * * *"
  # -- Reads each backup back, and fails if it is incomplete or damaged.
  verify: true

restore:
  # @schema {pattern: "^(s3://[^/]+/.+)?$"}
  # -- `s3://bucket/prefix/name` of a backup to found a new cluster from. Remove it once all nodes are ready.
  place: ""

# == Metrics

metrics:
  # @schema {enum: [none, PodMonitor, ServiceMonitor]}
  # -- Object that makes the Prometheus operator scrape nodes and edges.
  monitor: none
  # -- Interval between two scrapes.
  interval: 30s
  # -- Labels by which your Prometheus finds monitors and rules.
  labels: {}
  # @schema {items: {type: object}}
  # -- Relabelings of the scraped targets.
  relabelings: []
  # -- Makes a PrometheusRule of the alerts in `files/alerts.yaml`.
  rules: false
  # -- Address of this release's `docs` on a server of yours, or of the page of runbooks itself if it has another name (`.../runbooks.html`). The
  # alerts link to it (`runbook_url`); empty: they name their section of [the runbooks](../../docs/runbooks.md), without a link.
  docsUrl: ""
  # -- Makes a ConfigMap of each dashboard in `files/dashboards`, for Grafana's sidecar.
  dashboards: false
  # -- Labels by which the sidecar finds them.
  dashboardLabels: {grafana_dashboard: "1"}

# == Network policies

networkPolicy:
  # -- Allows only nodes, edges and jobs to connect to nodes, and nodes only to each other. The edges' public ports stay open to all.
  enabled: false
  # @schema {items: {type: object}}
  # -- Sources that may scrape metrics, as `from` of a NetworkPolicy; empty: every pod.
  metricsFrom: []
  # @schema {items: {type: object}}
  # -- Further sources that may connect to the edges' public ports, besides this release's own pods, likewise; empty: all.
  edgeFrom: []
  # @schema {items: {type: object}}
  # -- Further ingress rules of nodes.
  nodeIngress: []
  # @schema {items: {type: object}}
  # -- Further egress rules of nodes.
  nodeEgress: []

# == All pods

log:
  # -- Log level, as in `RUST_LOG`.
  filter: info
  # -- Writes the log as JSON.
  json: true

# @schema {enum: ["0.0.0.0", "[::]"]}
# -- Address that nodes and edges listen on. `[::]` for clusters with IPv6, alone or beside IPv4.
listenAddress: 0.0.0.0

# -- Security context of all pods. Set `runAsUser`, `runAsGroup` and `fsGroup` to null where the platform chooses them (OpenShift).
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# -- Security context of all containers.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# Jobs: certificates and keys of a first installation, members that leave, backups, `helm test`.
jobs:
  # -- Requests and limits.
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 256Mi}
  # -- Labels of the pods.
  podLabels: {}
  # -- Annotations of the pods.
  podAnnotations: {}
  # -- Labels of machines that may run them.
  nodeSelector: {}
  # @schema {items: {type: object}}
  # -- Taints that they tolerate.
  tolerations: []
  # -- Priority class.
  priorityClassName: ""
  # @schema {free: pod}
  # -- Any other field of the pods' spec.
  podSpec: {}
  # @schema {items: {type: object, required: [name]}}
  # -- Further variables.
  extraEnv: []
  # @schema {items: {type: object, required: [name]}}
  # -- Further volumes.
  extraVolumes: []
  # @schema {items: {type: object, required: [name, mountPath]}}
  # -- Where they are mounted.
  extraVolumeMounts: []

# @schema {items: {type: [object, string]}}
# -- Further objects, as maps or as text; templates in them are rendered.
extraObjects: []
