# Overrides for the production profile: three small machines, and periods of a few seconds instead of the chart's longer
# ones, so that CI does not have to wait.
scl: {hosts: [nscl.example.com]}
node:
  replicas: 3
  shards: 6
  persistence: {size: 1Gi}
  resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 1Gi}}
  config: {storage: {state_cache_bytes: 67108864}}
  startupProbe: {periodSeconds: 1}
  readinessProbe: {periodSeconds: 1}
edge:
  service: {type: LoadBalancer}
  autoscaling: {minReplicas: 2, maxReplicas: 3}
  resources: {requests: {cpu: 200m, memory: 64Mi}, limits: {memory: 512Mi}}
  readinessProbe: {periodSeconds: 1}
  # The load balancer in addons/balancers.py runs its health check every second.
  minReadySeconds: 4
  preStopSeconds: 8
jobs: {resources: {requests: {cpu: 10m, memory: 32Mi}}}
