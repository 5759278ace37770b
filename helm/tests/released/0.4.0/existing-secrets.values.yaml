credentials:
  secret: scl-credentials
edge:
  devices:
    enabled: true
  https:
    clientCaSecret: scl-devices
    clientCrl: true
    secret: scl-https
  nodes:
  - banyan-nodes.scl.svc.cluster.local:7000
image:
  pullSecrets:
  - name: registry
  registry: registry.example.com:5000/iot
  tag: 0.1.3
keys:
  old:
  - kek-2025
  secret: scl-kek
tls:
  edgeSecret: scl-edge
  nodeSecret: scl-node
  source: existing
