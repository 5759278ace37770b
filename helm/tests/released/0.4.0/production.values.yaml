edge:
  autoscaling:
    enabled: true
    maxReplicas: 20
    minReplicas: 3
  config:
    mid:
      links: own
  resources:
    limits:
      memory: 1Gi
    requests:
      cpu: '1'
      memory: 1Gi
metrics:
  dashboards: true
  monitor: PodMonitor
  rules: true
networkPolicy:
  enabled: true
node:
  config:
    storage:
      state_cache_bytes: 1073741824
  persistence:
    size: 200Gi
  replicas: 5
  resources:
    limits:
      memory: 4Gi
    requests:
      cpu: '2'
      memory: 4Gi
  shards: 64
  spread:
    machines: hard
    zones: hard
tls:
  source: certManager
