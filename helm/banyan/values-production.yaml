# For production: automatic certificate renewal, larger disks and caches, network policies, metrics and alerts. Requires
# cert-manager and the Prometheus operator. Add your own values for scl.hosts, for exposing the edges (edge.service, edge.ingress
# or edge.httpRoute), and for backup.
#
# For a million meters, add values-million-meters.yaml.
#
#   helm install banyan helm/banyan -f helm/banyan/values-production.yaml -f yours.yaml
node:
  replicas: 5
  shards: 64
  persistence: {size: 200Gi}
  resources:
    requests: {cpu: "2", memory: 4Gi}
    limits: {memory: 4Gi}
  config:
    storage:
      state_cache_bytes: 1073741824
  spread: {machines: hard, zones: hard}

edge:
  autoscaling:
    enabled: true
    minReplicas: 3
    maxReplicas: 20
    metrics:
      - type: Resource
        resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}
      # Quiet devices use memory, but no CPU. At this target, two edges have capacity for the connections of a third.
      - type: Resource
        resource: {name: memory, target: {type: AverageValue, averageValue: 400Mi}}
  config:
    # A stopping edge closes its connections over up to this period, so that devices do not all reconnect at the same time.
    drain_period_ms: 60000
    # Prevents a gateway from registering another gateway's address.
    mid: {links: own}
    # A full table of DTLS sessions takes half of an edge's memory.
    coap: {sessions_max: 200000}
    # The MQTT subscriptions of all devices that share a login.
    limits: {identity_watches_max: 200000}
    mqtt:
      # New MQTT topics delete their messages after this many days. 0 keeps them.
      age_days_max: 90
      # Keep every QoS 1 message until its subscriber acknowledges it, in any order.
      drop_overtaken: false
      # Offline subscribers get this many messages of each topic, even if the topic keeps a shorter history.
      queue_messages_max: 1000
      # Home Assistant subscribes to the topics of each entity separately.
      subscriptions_max: 10000
      # $queue/ is a shared subscription, and the other special topics of EMQX are rejected.
      emqx_topics: true
  resources:
    requests: {cpu: "1", memory: 1Gi}
    limits: {memory: 1Gi}
  # With 1 GiB, each listener accepts 40,000 connections.
  connectionsFromMemory: true

tls: {source: certManager}
networkPolicy: {enabled: true}
metrics: {monitor: PodMonitor, rules: true, dashboards: true}
