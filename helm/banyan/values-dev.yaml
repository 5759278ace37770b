# For trying Banyan on one machine: one node, one edge, no persistent data and no authentication.
#
#   helm install banyan helm/banyan -f helm/banyan/values-dev.yaml
node:
  replicas: 1
  persistence: {enabled: false, size: 2Gi}
  resources:
    requests: {cpu: 100m, memory: 512Mi}
    limits: {memory: 512Mi}

edge:
  replicas: 1
  open: true
  http: {enabled: true}
  https: {enabled: false}

tls: {source: none}
keys: {enabled: false}
