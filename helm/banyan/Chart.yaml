apiVersion: v2
name: banyan
description: A replicated ETSI M2M Service Capability Layer. Nodes store the data, and edges serve devices and applications.
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.29.0-0"
keywords: [etsi, m2m, iot, scl, raft]
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/category: database
  artifacthub.io/changes: |
    - kind: changed
      description: Installs Banyan 0.5.0. Upgrade nodes before edges.
    - kind: changed
      description: A change of scl.authorities applies to an existing cluster. The notes warn of mId listeners without it.
    - kind: added
      description: The alert BanyanGatewayClockSkew reports a gateway whose clock is wrong.
    - kind: added
      description: The alerts BanyanClockIgnored and BanyanShardTimeAhead report a clock that has jumped and a shard in the future.
    - kind: added
      description: Host names, ports and node ports for the Services, routes for MQTT over WebSocket, and a Service for the console.
    - kind: added
      description: A monitor, alerts, a network policy and an optional service account for the exporter.
    - kind: added
      description: Settings accept units. The webhook token and the password for connection requests can come from Secrets.
    - kind: added
      description: edge.proxiedListeners turns off the limits per client address, and edge.connectionsFromMemory raises the connection limit.
    - kind: changed
      description: With an Ingress or HTTPRoute, listeners on their own load balancer have limits per client address.
    - kind: fixed
      description: Edges with an older image keep their DTLS keys, and the CA of cert-manager keeps its key at renewal.
