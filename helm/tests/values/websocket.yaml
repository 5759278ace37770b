# MQTT over WebSocket, behind both kinds of proxy.
scl: {hosts: [nscl.example.com]}
edge:
  http: {enabled: true}
  mqtt: {enabled: true, ingress: true, service: {nodePorts: {mqtts: 30883}}}
  ingress: {enabled: true, mqtt: true}
  httpRoute: {enabled: true, mqtt: true, parentRefs: [{name: public}]}
