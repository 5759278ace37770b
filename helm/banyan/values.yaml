# The chart's values. A comment that starts with two dashes documents a value. `helm/check --bless` generates the table in
# README.md and values.schema.json from this file; `@schema` adds constraints that the default does not imply.

# == Names and labels

# -- Overrides the chart name in object names.
nameOverride: ""
# @schema {maxLength: 42}
# -- Overrides the whole prefix of object names, which is otherwise derived from the release name.
fullnameOverride: ""
# -- Namespace for all objects; empty: the release namespace.
namespaceOverride: ""
# -- Labels added to every object and pod.
commonLabels: {}
# -- DNS domain of the Kubernetes cluster. Nodes address each other by names in this domain.
clusterDomain: cluster.local

# == Images

image:
  # -- Registry for all of the chart's images, with an optional port or path.
  registry: ""
  # -- Image for nodes and jobs.
  repository: banyan
  # -- Image tag; empty: the chart's appVersion. If the tag names an earlier release (`0.2.0`, `v0.2`, `0.2.0-arm64`), the chart
  # omits the settings and checks that the release does not support. With a digest, the tag only identifies the release.
  tag: ""
  # @schema {pattern: "^(sha256:[0-9a-f]{64})?$"}
  # -- Digest of the node image, `sha256:...`. Takes precedence over the tag.
  digest: ""
  # @schema {enum: [Always, IfNotPresent, Never]}
  # -- Image pull policy.
  pullPolicy: IfNotPresent
  # @schema {items: {type: object, required: [name]}}
  # -- Image pull Secrets, `[{name: ...}]`.
  pullSecrets: []

# == Service Capability Layer

scl:
  # -- SCL-ID. Applies only when the cluster is initialized.
  id: nscl
  # @schema {pattern: "^/.*[^/]$"}
  # -- Path of sclBase. Applies only when the cluster is initialized.
  base: /m2m
  # @schema {items: {type: string}}
  # -- `host[:port]` values that refer to this SCL; empty: any. Set it if gateways register here. After a change, restart
  # the edges once the nodes have restarted. The values from the first start stay valid.
  authorities: []
  # @schema {items: {type: string}}
  # -- Host names at which devices, applications and other SCLs reach the edges. Used for certificates, the Ingress and the
  # HTTPRoute.
  hosts: []
  # @schema {pattern: "^(https?://[^/?#]+)?$"}
  # -- `http(s)://host[:port]` of this SCL in links, for example in notifications; empty: `https://` and the first of `scl.hosts`.
  # If neither is set, notifications use the edge Service if its type is ClusterIP, and no resources are announced.
  publicUri: ""

# == Nodes (data storage)

node:
  # -- Installs nodes. If false, the release contains only edges, which connect to a cluster elsewhere; see `edge.nodes`.
  enabled: true
  # @schema {minimum: 1, maximum: 1000}
  # -- Number of nodes. Change it with Helm, never with `kubectl scale`: Helm moves replicas off nodes before it removes them. The
  # first three nodes initialize the cluster, and the others join it.
  replicas: 3
  # @schema {uniqueItems: true, items: {type: string, maxLength: 63, pattern: "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"}}
  # -- Failure zones for the nodes, as in the machines' `topology.kubernetes.io/zone` label: `[europe-west1-b, europe-west1-c]`.
  # Nodes are divided evenly among the zones, each zone has its own StatefulSet, and [upgrades](../../docs/kubernetes.md#zones)
  # proceed one zone at a time. Empty: a single StatefulSet. Decide before you install.
  zones: []
  # -- Zone whose nodes an upgrade replaces; empty: the first outdated zone. Required if Helm has no cluster access and therefore
  # cannot determine that zone ([GitOps](../../docs/kubernetes.md#gitops)).
  upgradeZone: ""
  # @schema {minimum: 1, maximum: 9}
  # -- Number of replicas per shard. Applies only when the cluster is initialized; the cluster cannot later be scaled down below
  # this number of nodes.
  replicationFactor: 3
  # @schema {minimum: 1, maximum: 4096}
  # -- Number of shards in a new cluster. Choose a few times the largest number of nodes that you expect.
  shards: 16
  # An init container that queries the API server for the zone would need permission to read all machines, and a fixed zone per
  # pod would be wrong as soon as the pod moves.
  # -- Pod label that contains the failure zone; a shard's replicas are spread across zones. Kubernetes 1.35 and later (1.33 with
  # a feature gate) copy the machine's zone into this label. On earlier versions, nodes have no zone. That makes no difference if
  # the number of nodes equals the replication factor; with more nodes, set `node.zones` or have an admission policy write the
  # label.
  zoneLabel: topology.kubernetes.io/zone
  # @schema {settings: node}
  # -- Additional [node.toml](../../docs/configuration.md#node) settings, with sections as maps: `{storage: {state_cache_bytes:
  # 1 GiB}}`. The chart sets `majority_wait_ms` to 30 s, or less if `node.terminationGracePeriodSeconds` is too short for
  # that. A node that is stopped while another is down keeps serving for at most this long.
  config: {}
  persistence:
    # -- Stores data on persistent volumes. If false, data is lost when the pod is deleted, so use that only for evaluation.
    enabled: true
    # @schema {pattern: "^[1-9][0-9]*(Mi|Gi|Ti)$"}
    # -- Size of each volume. To change it later, see [Change the storage size](../../docs/kubernetes.md#change-the-storage-size).
    size: 20Gi
    # -- StorageClass; empty: the cluster's default, `-`: none. Use block storage with a working fsync, not NFS.
    storageClass: ""
    # @schema {items: {type: string}}
    # -- Access modes of the volume claims.
    accessModes: [ReadWriteOnce]
    # -- Annotations for the volume claims.
    annotations: {}
    # -- Labels for the volume claims, in addition to the selector labels.
    labels: {}
    # -- Label selector for binding existing volumes.
    selector: {}
    # -- Whether volume claims are deleted when the release is uninstalled or scaled down. `Retain` keeps them until you delete
    # them.
    retentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  # -- Resource requests and limits. There is no CPU limit, because a throttled node misses heartbeats.
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 1Gi}
  # -- StatefulSet update strategy. Pods are replaced one at a time, from the last to the first. If `node.zones` has at least as
  # many zones as a shard has replicas, `rollingUpdate.maxUnavailable` defaults to `20%` of a zone's nodes.
  updateStrategy: {type: RollingUpdate}
  upgradeCheck:
    # -- Rejects `helm upgrade` while a member is unresponsive, because Kubernetes would still replace the other nodes and a shard
    # could lose its quorum. Set it to false if the upgrade itself brings that member back.
    enabled: true
  # @schema {minimum: 0}
  # -- Seconds for which a node must be ready before the next one is replaced. A node resumes leading shards after 10 s. Many
  # Kubernetes versions ignore this value for pods that start in parallel, as nodes do, and continue as soon as the node is ready.
  minReadySeconds: 15
  # @schema {minimum: 1}
  # -- Seconds allowed for a node to shut down. The node transfers its leaderships (`step_down_timeout_ms`), finishes requests and
  # flushes its buffers to disk, which takes a few seconds. A node that is killed earlier loses no acknowledged write.
  terminationGracePeriodSeconds: 60
  podDisruptionBudget:
    # -- Prevents evictions from costing a shard its quorum. Not created for a single node, which could then never be evicted.
    enabled: true
    # @schema {type: [integer, string, "null"]}
    # -- Maximum number of unavailable nodes; empty: the number of replicas that a shard can lose (one of three, two of five), or
    # one with `node.zones`.
    maxUnavailable:
    # @schema {enum: ["", IfHealthyBudget, AlwaysAllow]}
    # -- `AlwaysAllow` permits evicting pods that are not ready, regardless of the other pods. A node that is not ready may still
    # be needed for a quorum.
    unhealthyPodEvictionPolicy: ""
  spread:
    # @schema {enum: [hard, soft, none]}
    # -- Spreads nodes across machines. `hard` leaves a pod pending rather than schedule two on one machine.
    machines: hard
    # @schema {enum: [hard, soft, none]}
    # -- Spreads nodes evenly across zones. With `node.zones`, they are always spread evenly.
    zones: soft
  # -- Pod affinity rules; replaces `node.spread.machines`. The chart adds the zone from `node.zones`.
  affinity: {}
  # @schema {items: {type: object}}
  # -- Topology spread constraints; replaces `node.spread.zones`. The chart adds the label selector.
  topologySpreadConstraints: []
  # -- Startup probe; the other probes start once it succeeds. The port opens after the state is loaded from disk, which takes
  # longer after a crash.
  startupProbe:
    httpGet: {path: /livez, port: admin}
    periodSeconds: 5
    failureThreshold: 120
  # -- Readiness probe. A node is ready when every shard with a replica on it has a leader and those replicas are up to date.
  readinessProbe:
    httpGet: {path: /readyz, port: admin}
    periodSeconds: 5
    timeoutSeconds: 3
    failureThreshold: 2
  # -- Liveness probe. It checks only that the process responds, because a restart does not help a node that lacks a quorum.
  livenessProbe:
    httpGet: {path: /livez, port: admin}
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 6
  serviceAccount:
    # -- Creates a service account for nodes and jobs. Its token is not mounted.
    create: true
    # -- Service account name; empty: derived from the release name.
    name: ""
    # -- Service account annotations, for example for an identity with access to the backup bucket.
    annotations: {}
  # -- Labels for node pods.
  podLabels: {}
  # -- Annotations for node pods.
  podAnnotations: {}
  # -- Labels of the machines on which node pods may run.
  nodeSelector: {}
  # @schema {items: {type: object}}
  # -- Tolerations for node pods.
  tolerations: []
  # -- Priority class for node pods.
  priorityClassName: ""
  # @schema {free: pod}
  # -- Additional pod spec fields: `{runtimeClassName: ..., hostAliases: [...], dnsConfig: {...}}`.
  podSpec: {}
  # @schema {items: {type: string}}
  # -- Additional arguments for `banyan node`.
  extraArgs: []
  # @schema {items: {type: object, required: [name]}}
  # -- Additional environment variables.
  extraEnv: []
  # @schema {items: {type: object}}
  # -- Secrets and ConfigMaps with additional environment variables.
  extraEnvFrom: []
  # @schema {items: {type: object, required: [name]}}
  # -- Additional volumes.
  extraVolumes: []
  # @schema {items: {type: object, required: [name, mountPath]}}
  # -- Additional volume mounts.
  extraVolumeMounts: []
  # @schema {items: {type: object, required: [name]}}
  # -- Additional containers.
  extraContainers: []
  # @schema {items: {type: object, required: [name]}}
  # -- Init containers.
  initContainers: []

# == Edges (access for devices, applications and other SCLs)

edge:
  # -- Installs edges.
  enabled: true
  # @schema {minimum: 1}
  # -- Number of edges. Ignored if `edge.autoscaling.enabled` is true.
  replicas: 2
  # @schema {items: {type: string, pattern: ":[0-9]+$"}}
  # -- Node addresses, as `host:port`; empty: this release's nodes.
  nodes: []
  # -- Trusts the `From` header without authentication. Use it only for evaluation in a closed network.
  open: false
  image:
    # -- Image for edges.
    repository: banyan-edge
    # -- Edge image tag, if it differs from `image.tag`. Use it to upgrade the edges after the nodes.
    tag: ""
    # @schema {pattern: "^(sha256:[0-9a-f]{64})?$"}
    # -- Digest of the edge image. Takes precedence over the tag.
    digest: ""
  https:
    # -- Serves HTTPS to devices and applications.
    enabled: true
    # -- Secret with `tls.crt` and `tls.key` for the names in `scl.hosts`; empty: created according to `tls.source`.
    secret: ""
    # -- For `tls.source=certManager`: the issuer of this certificate, `{name: ..., kind: ClusterIssuer}`; empty: `tls.issuer`.
    issuer: {}
    # @schema {enum: [ECDSA, RSA]}
    # -- For `tls.source=certManager`: the key of this certificate, P-256 or RSA with 2,048 bits. Tasmota needs RSA.
    keyAlgorithm: ECDSA
    # -- Secret with `ca.crt`. If set, clients must present a certificate from one of these CAs.
    clientCaSecret: ""
    # -- Whether `edge.https.clientCaSecret` also contains revocation lists, as `ca.crl`.
    clientCrl: false
  http:
    # -- Serves plain HTTP, for use behind a proxy that terminates TLS, such as an Ingress, a gateway or a load balancer. This
    # port accepts passwords and tokens.
    enabled: false
  # Other SCLs (mId) have their own listeners and Service.
  mid:
    # -- Enables TLS with pre-shared keys on port 8445. Requires `keys.enabled`.
    psk: false
    # -- Enables bootstrap with device certificates on port 8444. Requires `edge.mid.secret`.
    bootstrap: false
    # -- Enables TLS with device certificates instead of pre-shared keys on port 8446. Requires `edge.mid.secret`.
    certificates: false
    # -- Secret with `tls.crt`, `tls.key` and `ca.crt`, which contains the CAs that issue device certificates.
    secret: ""
    # -- Whether `edge.mid.secret` also contains the revocation lists of these CAs, as `ca.crl`.
    crl: false
    service:
      # @schema {enum: [ClusterIP, NodePort, LoadBalancer]}
      # -- Service type.
      type: LoadBalancer
      # -- Service annotations.
      annotations: {}
      # @schema {free: service}
      # -- Additional Service spec fields, as in `edge.service.spec`.
      spec: {}
      # @schema {propertyNames: {enum: [mid-psk, mid-bootstrap, mid-certificate]}, additionalProperties: {type: integer, minimum: 1, maximum: 65535}}
      # -- Fixed node ports by port name (`mid-psk`, `mid-bootstrap`, `mid-certificate`); Kubernetes chooses the others.
      nodePorts: {}
  # Managed devices have their own listener and Service.
  devices:
    # -- Manages [TR-069 and OMA DM devices](../../docs/device-management.md) on port 7547. Authorize a device with `banyan ctl
    # device add`, or with `[[credentials]]` in the Secret `credentials.secret`; edges load new entries within minutes.
    enabled: false
    # @schema {pattern: "^[-.a-zA-Z0-9]*$"}
    # -- Host name or IPv4 address of this Service, which the chart adds to the server certificate.
    host: ""
    # -- Secret whose key `token` is the bearer token for the webhooks (`devices.hook_token`).
    hookTokenSecret: ""
    # -- Secret whose key `password` is the password for connection requests (`devices.wake_password`).
    wakePasswordSecret: ""
    # -- Uses plain HTTP, for devices without TLS. Otherwise the listener uses the certificate and `clientCaSecret` of
    # `edge.https`.
    plaintext: false
    # -- Wakes [devices behind NAT](../../docs/device-management.md#behind-nat) over UDP port 3478. The port has a separate
    # Service, `...-devices-udp`, because many load balancers support either TCP or UDP but not both.
    udp: false
    # @schema {type: [boolean, "null"]}
    # -- Puts port 3478 on the same Service as port 7547, so that they share one address; empty: only if the installed Service
    # already has both ports.
    mixedService:
    # -- CSV file that maps [additional device parameters](../../docs/device-management.md#read-what-it-says) to management
    # objects: `--set-file edge.devices.mapping=devices.csv`.
    mapping: ""
    service:
      # @schema {enum: [ClusterIP, NodePort, LoadBalancer]}
      # -- Service type.
      type: LoadBalancer
      # -- Service annotations. Some load balancers need an annotation to route each source address to the same machine.
      annotations: {}
      # @schema {free: service}
      # -- Additional Service spec fields, as in `edge.service.spec`. All requests in a device session must reach the same edge,
      # so keep `sessionAffinity`, except on AWS, which rejects it (use `values-aws.yaml`).
      spec: {sessionAffinity: ClientIP}
      # @schema {propertyNames: {enum: [devices, stun]}, additionalProperties: {type: integer, minimum: 1, maximum: 65535}}
      # -- Service ports that differ from the edge's, by port name (`devices`, `stun`): `{devices: 443}`.
      ports: {}
      # @schema {propertyNames: {enum: [devices, stun]}, additionalProperties: {type: integer, minimum: 1, maximum: 65535}}
      # -- Fixed node ports by port name (`devices`, `stun`); Kubernetes chooses the others.
      nodePorts: {}
  # MQTT has its own listeners and Service.
  mqtt:
    # -- Accepts [MQTT](../../docs/mqtt.md) over TLS on port 8883, with the certificate and `clientCaSecret` of `edge.https`.
    enabled: false
    # @schema {pattern: "^[-.a-zA-Z0-9]*$"}
    # -- Host name or IPv4 address of this Service, which the chart adds to the server certificate.
    host: ""
    # -- Also accepts plaintext MQTT on port 1883, where passwords and tokens are sent unencrypted.
    plaintext: false
    # -- Adds the cluster-internal Service `...-mqtt-ingress` with the plaintext port `mqtt`, to which an Ingress can route MQTT over WebSocket.
    # The public Service does not get this port, and the port never expects the PROXY protocol.
    ingress: false
    # -- Expects the Service's load balancer to pass client addresses with the PROXY protocol. Most load balancers need an
    # annotation for that.
    proxyProtocol: false
    service:
      # @schema {enum: [ClusterIP, NodePort, LoadBalancer]}
      # -- Service type.
      type: LoadBalancer
      # -- Service annotations.
      annotations: {}
      # @schema {free: service}
      # -- Additional Service spec fields, as in `edge.service.spec`.
      spec: {}
      # @schema {propertyNames: {enum: [mqtts, mqtt]}, additionalProperties: {type: integer, minimum: 1, maximum: 65535}}
      # -- Service ports that differ from the edge's, by port name (`mqtts`, `mqtt`): `{mqtts: 443}`.
      ports: {}
      # @schema {propertyNames: {enum: [mqtts, mqtt]}, additionalProperties: {type: integer, minimum: 1, maximum: 65535}}
      # -- Fixed node ports by port name (`mqtts`, `mqtt`); Kubernetes chooses the others.
      nodePorts: {}
  # CoAP has its own listeners and Service, for UDP only.
  coap:
    # -- Accepts [CoAP and LwM2M](../../docs/coap.md) over DTLS on port 5684.
    enabled: false
    # @schema {pattern: "^[-.a-zA-Z0-9]*$"}
    # -- Host name or IPv4 address of this Service, which LwM2M bootstrap writes to devices; empty: the host of `scl.publicUri`.
    host: ""
    # -- Also accepts plaintext CoAP on port 5683, where passwords and tokens are sent unencrypted.
    plaintext: false
    # -- CSV file with additional [LwM2M resources](../../docs/coap.md#values): `--set-file edge.coap.resources=FILE`.
    resources: ""
    service:
      # @schema {enum: [ClusterIP, NodePort, LoadBalancer]}
      # -- Service type.
      type: LoadBalancer
      # -- Service annotations.
      annotations: {}
      # @schema {free: service}
      # -- Additional Service spec fields, as in `edge.service.spec`. Moving a DTLS session between edges is costly, so keep
      # `sessionAffinity`, except on AWS, which rejects it (use `values-aws.yaml`).
      spec: {sessionAffinity: ClientIP}
      # @schema {propertyNames: {enum: [coap-dtls, coap-udp]}, additionalProperties: {type: integer, minimum: 1, maximum: 65535}}
      # -- Fixed node ports by port name (`coap-dtls`, `coap-udp`); Kubernetes chooses the others.
      nodePorts: {}
  service:
    # @schema {enum: [ClusterIP, NodePort, LoadBalancer]}
    # -- Type of the Service for devices and applications.
    type: ClusterIP
    # @schema {minimum: 1, maximum: 65535}
    # -- HTTPS port of the Service.
    httpsPort: 443
    # @schema {minimum: 1, maximum: 65535}
    # -- HTTP port of the Service.
    httpPort: 80
    # -- Service annotations.
    annotations: {}
    # @schema {free: service}
    # -- Additional Service spec fields: `{loadBalancerSourceRanges: [...], ipFamilyPolicy: PreferDualStack}`. For an externally
    # reachable Service, `externalTrafficPolicy` defaults to `Local`, so that edges see the client addresses that
    # `limits.source_*` needs.
    spec: {}
    # @schema {propertyNames: {enum: [https, http]}, additionalProperties: {type: integer, minimum: 1, maximum: 65535}}
    # -- Fixed node ports by port name (`https`, `http`); Kubernetes chooses the others.
    nodePorts: {}
  # @schema {items: {type: object, required: [name, port], properties: {name: {type: string}, port: {type: integer}, protocol: {enum: [TCP, UDP]}, nodePort: {type: integer}}, additionalProperties: false}}
  # -- Additional ports for the pods and the Service, `[{name: coap-tcp, port: 5683, protocol: TCP}]`.
  extraPorts: []
  ingress:
    # -- Creates an Ingress for `scl.hosts`. It forwards plain HTTP if `edge.http.enabled` is true, and otherwise HTTPS, for which
    # most controllers need an annotation.
    enabled: false
    # -- Ingress class.
    className: ""
    # -- Ingress annotations.
    annotations: {}
    # @schema {items: {type: object}}
    # -- Ingress TLS configuration, `[{hosts: [...], secretName: ...}]`.
    tls: []
    # -- Routes the path `/mqtt` to MQTT over WebSocket. Requires `edge.mqtt.ingress` and `edge.http.enabled`.
    mqtt: false
  httpRoute:
    # -- Creates an HTTPRoute (Gateway API) for `scl.hosts`, with the same backend port as the Ingress.
    enabled: false
    # @schema {items: {type: object, required: [name]}}
    # -- Gateways to which the route attaches, `[{name: ..., namespace: ..., sectionName: ...}]`.
    parentRefs: []
    # -- HTTPRoute annotations.
    annotations: {}
    # -- Routes the path `/mqtt` to MQTT over WebSocket. Requires `edge.mqtt.ingress`.
    mqtt: false
  # @schema {items: {enum: [listen, listen_tls, mid.listen_psk, mid.listen_bootstrap, mid.listen_tls, devices.listen, devices.listen_tls, mqtt.listen, mqtt.listen_tls, coap.listen_tcp, coap.listen_dtls], type: string}}
  # -- Further listeners whose client addresses a proxy or load balancer hides, by their settings: `[mqtt.listen_tls]`. They have no
  # [limits per client address](../../docs/kubernetes.md#limits-per-client-address).
  proxiedListeners: []
  console:
    # -- Secret with `people.toml`, which lists the [console](../../docs/console.md) users; empty: the console is disabled.
    secret: ""
    # -- Makes all console users read-only.
    readOnly: false
    # -- Adds the cluster-internal Service `...-console`, for a [single sign-on proxy](../../docs/console.md#single-sign-on).
    service: false
  # -- ConfigMap with `ca-certificates.crt`, the root certificates for `https` notification contacts; empty: the image's root
  # certificates.
  trustedRoots: ""
  # @schema {settings: edge}
  # -- Additional [edge.toml](../../docs/configuration.md#banyan-edge) settings, with sections as maps. Subscribers choose where
  # notifications are sent, and `egress.reach` restricts them: `routable` excludes the pod itself and its machine, and `public`
  # also excludes private networks, including this cluster's. `null` removes a setting that another values file sets.
  config:
    worker_threads: 2
    egress: {reach: routable}
    limits: {bodies_bytes_max: 134217728}
  autoscaling:
    # -- Scales the number of edges with their load.
    enabled: false
    # @schema {minimum: 1}
    # -- Minimum number of edges.
    minReplicas: 2
    # @schema {minimum: 1}
    # -- Maximum number of edges.
    maxReplicas: 10
    # @schema {items: {type: object, required: [type]}}
    # -- Metrics on which the autoscaler scales.
    metrics:
      - type: Resource
        resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}
    # -- Scaling behavior. Removing an edge closes its long polls and mId sessions, so the default scales down slowly.
    behavior:
      scaleDown: {stabilizationWindowSeconds: 600, policies: [{type: Pods, value: 1, periodSeconds: 60}]}
  # -- Resource requests and limits.
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 512Mi}
  # -- Raises `limits.connections_max` to [what fits into the memory limit](../../docs/kubernetes.md#scale-the-edges): 40,000 for 1 GiB.
  connectionsFromMemory: false
  # -- Deployment update strategy.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  # @schema {type: [integer, "null"], minimum: 0}
  # -- Seconds for which a new edge must be ready before an old one is stopped; empty: 30 behind a load balancer with its own
  # health checks (a Service with `externalTrafficPolicy: Local`), otherwise 0.
  minReadySeconds:
  # @schema {type: [integer, "null"], minimum: 0}
  # -- Seconds for which a terminating pod keeps accepting connections, until the load balancer stops sending new ones; empty: 30
  # behind a load balancer with its own health checks, which take 10 to 20 s to fail, otherwise 5. Kubernetes 1.29 ignores this
  # value.
  preStopSeconds:
  # @schema {type: [integer, "null"], minimum: 1}
  # -- Seconds allowed for an edge to shut down. Must cover `edge.preStopSeconds` and the draining of requests in flight
  # (`drain_timeout_ms`, 10 s), and shortens `drain_period_ms` to the remaining time, with a warning in the notes; empty: the
  # sum of all three plus 15 s.
  terminationGracePeriodSeconds:
  podDisruptionBudget:
    # -- Prevents evictions from stopping all edges at the same time. Not created for a single edge.
    enabled: true
    # @schema {type: [integer, string]}
    # -- Maximum number of unavailable edges.
    maxUnavailable: 1
  spread:
    # @schema {enum: [hard, soft, none]}
    # -- Spreads edges across machines.
    machines: soft
    # @schema {enum: [hard, soft, none]}
    # -- Spreads edges evenly across zones.
    zones: soft
  # -- Pod affinity rules; replaces `edge.spread.machines`.
  affinity: {}
  # @schema {items: {type: object}}
  # -- Topology spread constraints; replaces `edge.spread.zones`. The chart adds the label selector.
  topologySpreadConstraints: []
  # -- Readiness probe. An edge is ready when it has the shard map and is not shutting down.
  readinessProbe:
    httpGet: {path: /readyz, port: admin}
    periodSeconds: 5
    timeoutSeconds: 3
    failureThreshold: 2
  # -- Liveness probe. It checks only that the process responds.
  livenessProbe:
    httpGet: {path: /healthz, port: admin}
    periodSeconds: 10
    timeoutSeconds: 5
    failureThreshold: 6
  serviceAccount:
    # -- Creates a service account for edges. Its token is not mounted.
    create: true
    # -- Service account name; empty: derived from the release name.
    name: ""
    # -- Service account annotations.
    annotations: {}
  # -- Labels for edge pods.
  podLabels: {}
  # -- Annotations for edge pods.
  podAnnotations: {}
  # -- Labels of the machines on which edge pods may run.
  nodeSelector: {}
  # @schema {items: {type: object}}
  # -- Tolerations for edge pods.
  tolerations: []
  # -- Priority class for edge pods.
  priorityClassName: ""
  # @schema {free: pod}
  # -- Additional pod spec fields.
  podSpec: {}
  # @schema {items: {type: string}}
  # -- Additional arguments for `banyan-edge`.
  extraArgs: []
  # @schema {items: {type: object, required: [name]}}
  # -- Additional environment variables.
  extraEnv: []
  # @schema {items: {type: object}}
  # -- Secrets and ConfigMaps with additional environment variables.
  extraEnvFrom: []
  # @schema {items: {type: object, required: [name]}}
  # -- Additional volumes.
  extraVolumes: []
  # @schema {items: {type: object, required: [name, mountPath]}}
  # -- Additional volume mounts.
  extraVolumeMounts: []
  # @schema {items: {type: object, required: [name]}}
  # -- Additional containers.
  extraContainers: []
  # @schema {items: {type: object, required: [name]}}
  # -- Init containers.
  initContainers: []

# == Certificates, keys and credentials

tls:
  # @schema {enum: [generated, certManager, existing, none]}
  # -- Source of the certificates. `generated`: a job creates a CA and ten-year certificates once, and discards the CA key; for
  # evaluation. `certManager`: cert-manager issues and renews them. `existing`: your own Secrets. `none`: connections between
  # nodes and edges are not encrypted.
  source: generated
  # -- For `certManager`: the issuer of the certificates for connections between nodes and edges, `{name: ..., kind: Issuer}`. It
  # must sign the names `banyan-node` and `banyan-edge`, and must not issue certificates for any other purpose. Empty: a dedicated
  # CA for this release.
  issuer: {}
  # -- For `certManager`: certificate lifetime. Certificates are renewed after two thirds of their lifetime, without a restart.
  duration: 2160h
  # -- For `existing`: Secret with `ca.crt`, `tls.crt` and `tls.key` for the name `banyan-node`.
  nodeSecret: ""
  # -- For `existing`: Secret with `ca.crt`, `tls.crt` and `tls.key` for the name `banyan-edge`.
  edgeSecret: ""

keys:
  # -- Stores tokens, the root keys of gateways, and the key that encrypts device secrets.
  enabled: true
  # -- Secret with the key-encryption key as `kek`: 32 bytes in hex or Base64. Empty: a job generates the key once. Keep a copy
  # elsewhere, because backups do not contain it and stored keys cannot be decrypted without it.
  secret: ""
  # @schema {items: {type: string}}
  # -- Names of previous key-encryption keys in `keys.secret`. Keep them until the current key has replaced them.
  old: []

credentials:
  # -- Secret with `credentials.toml`, which contains `[[credentials]]` tables as in
  # [edge.toml](../../docs/configuration.md#banyan-edge). Empty: a job creates the Secret once, with an administrator token.
  # Create other tokens with `banyan ctl token create`, which needs no restart.
  secret: ""

# == Backup and restore

objectStore:
  # -- Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`; empty: the service account provides access.
  secret: ""
  # -- Region of the object store.
  region: ""
  # -- `https://host[:port]` of an S3-compatible store other than Amazon S3.
  endpoint: ""

backup:
  # -- Creates backups with a CronJob, each in a separate directory.
  enabled: false
  # @schema {enum: [pod, job]}
  # -- How the backup directory is named. `pod`: after the job's pod, so a retry starts a completely new backup. `job`: after the
  # job, so the name is known before the pod starts and retries continue in the same directory.
  folder: pod
  # @schema {pattern: "^(s3://[^/]+(/.*)?)?$"}
  # -- Backup location, `s3://bucket/prefix`.
  place: ""
  # -- Backup schedule, in cron syntax.
  schedule: "17 2 * * *"
  # -- Reads each backup back, and fails if it is incomplete or damaged.
  verify: true
  # @schema {pattern: "^(s3://[^/]+/.+)?$"}
  # -- Location of the [continuous backup](../../docs/disaster-recovery.md), `s3://bucket/prefix`, independent of `enabled`.
  # `node.config.backup` has its other settings.
  log: ""

restore:
  # @schema {pattern: "^(s3://[^/]+/.+)?$"}
  # -- Backup from which to initialize a new cluster, `s3://bucket/prefix/name`. Remove this value once all nodes are ready.
  place: ""
  # -- Time to which a continuous backup is restored, such as `"2026-12-01T09:41:00Z"`; empty: the latest time.
  until: ""
  # -- Starts the restored cluster [read-only](../../docs/disaster-recovery.md#read-only-clusters), until `banyan ctl promote`. While
  # this value is set, the job of `backup.enabled` is suspended.
  readOnly: false
  # -- ID of a [lost key-encryption key](../../docs/disaster-recovery.md#key-encryption-keys) that the backup needs.
  lostKey: ""

# == Export

export:
  # -- Runs [`banyan export`](../../docs/export.md) as a Deployment, with the `objectStore` settings and the pod settings of `jobs`.
  enabled: false
  # @schema {pattern: "^(s3://[^/]+(/.*)?)?$"}
  # -- Location of the Parquet files, `s3://bucket/prefix`.
  place: ""
  # -- The containers to export.
  containers: "#"
  # -- Length of a window.
  every: 1h
  # -- URL of the edges, with a host name that their certificate has.
  edge: ""
  # -- Secret whose key `token` is a bearer token that may read the containers; empty for an edge in open mode.
  tokenSecret: ""
  # -- Secret whose key `ca.crt` has the CA of the edges; empty: the system's trusted certificates.
  caSecret: ""
  # -- Like `objectStore.secret`, with keys that can write only to `export.place`; empty: `objectStore.secret`, unless the exporter has
  # its own service account.
  objectStoreSecret: ""
  serviceAccount:
    # -- Creates a service account for the exporter. Otherwise it has the nodes' account, with their access to the backups.
    create: false
    # -- Service account name; empty: derived from the release name.
    name: ""
    # -- Service account annotations, for example for an identity with access to `export.place`.
    annotations: {}

# == Metrics

metrics:
  # @schema {enum: [none, PodMonitor, ServiceMonitor]}
  # -- Kind of object that configures the Prometheus operator to scrape nodes, edges and the exporter.
  monitor: none
  # -- Scrape interval.
  interval: 30s
  # -- Labels by which your Prometheus selects monitors and rules.
  labels: {}
  # @schema {items: {type: object}}
  # -- Relabelings for the scrape targets.
  relabelings: []
  # -- Creates a PrometheusRule with the alerts in `files/alerts.yaml`.
  rules: false
  # -- URL at which you host this release's `docs`, or the URL of the runbooks page if it has another name (`.../runbooks.html`).
  # Alerts link to it in `runbook_url`; empty: alerts name their section of [the runbooks](../../docs/runbooks.md) without a link.
  docsUrl: ""
  # -- Creates a ConfigMap for each dashboard in `files/dashboards`, for the Grafana sidecar.
  dashboards: false
  # -- Labels by which the Grafana sidecar selects the dashboards.
  dashboardLabels: {grafana_dashboard: "1"}

# == Network policies

networkPolicy:
  # -- Allows only nodes, edges and jobs to connect to nodes, and nodes to connect only to each other. The edges' public ports
  # stay open to all.
  enabled: false
  # @schema {items: {type: object}}
  # -- Sources that may scrape metrics, as a NetworkPolicy `from` list; empty: every pod.
  metricsFrom: []
  # @schema {items: {type: object}}
  # -- Sources that may reach the console in addition to `networkPolicy.metricsFrom`, with which it shares its port.
  consoleFrom: []
  # @schema {items: {type: object}}
  # -- Sources that may connect to the edges' public ports in addition to this release's pods, as a NetworkPolicy `from` list;
  # empty: all.
  edgeFrom: []
  # @schema {items: {type: object}}
  # -- Additional ingress rules for nodes.
  nodeIngress: []
  # @schema {items: {type: object}}
  # -- Additional egress rules for nodes.
  nodeEgress: []

# == All pods

log:
  # -- Log level, as in `RUST_LOG`.
  filter: info
  # -- Writes logs as JSON.
  json: true

# @schema {enum: ["0.0.0.0", "[::]"]}
# -- Address on which nodes and edges listen. Use `[::]` for IPv6-only and dual-stack clusters.
listenAddress: 0.0.0.0

# -- Security context for all pods. Set `runAsUser`, `runAsGroup` and `fsGroup` to null if the platform assigns them (OpenShift).
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# -- Security context for all containers.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# Jobs generate certificates and keys on first installation, remove members, create backups and run `helm test`.
jobs:
  # -- Resource requests and limits for jobs.
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 256Mi}
  # -- Labels for job pods.
  podLabels: {}
  # -- Annotations for job pods.
  podAnnotations: {}
  # -- Labels of the machines on which job pods may run.
  nodeSelector: {}
  # @schema {items: {type: object}}
  # -- Tolerations for job pods.
  tolerations: []
  # -- Priority class for job pods.
  priorityClassName: ""
  # @schema {free: pod}
  # -- Additional pod spec fields.
  podSpec: {}
  # @schema {items: {type: object, required: [name]}}
  # -- Additional environment variables.
  extraEnv: []
  # @schema {items: {type: object, required: [name]}}
  # -- Additional volumes.
  extraVolumes: []
  # @schema {items: {type: object, required: [name, mountPath]}}
  # -- Additional volume mounts.
  extraVolumeMounts: []

# @schema {items: {type: [object, string]}}
# -- Additional objects, as maps or strings. Templates in them are rendered.
extraObjects: []
