# A trial cluster on one machine: three nodes, two edges, a gateway, Prometheus and Grafana. The first run builds the images.
#
#     docker compose -f deploy/compose.yaml up --wait
#
#   http://127.0.0.1:8080/m2m     the SCL, through the first edge; the second edge is on port 8081
#   http://127.0.0.1:8082/m2m     the gateway
#   http://127.0.0.1:9091/console the console: user banyan, with the password in compose/people.toml
#   http://127.0.0.1:9090         Prometheus
#   http://127.0.0.1:3000         Grafana
#
# Clients are not authenticated, and the keys are in the repository. Do not use this setup in production.

name: banyan

x-container: &container
  pull_policy: never
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  image: banyan:0.5.0
  configs:
    - {source: node, target: /etc/banyan/node.toml}
    - {source: key, target: /etc/banyan/kek}
  healthcheck:
    test: [CMD, banyan, node, --config=/etc/banyan/node.toml, --ready]
    interval: 3s
    start_period: 60s

x-edge: &edge
  <<: *container
  image: banyan-edge:0.5.0
  command: [--config=/etc/banyan/edge.toml]
  configs:
    - {source: edge, target: /etc/banyan/edge.toml}
    - {source: people, target: /etc/banyan/people.toml}
  healthcheck:
    test: [CMD, banyan-edge, --config=/etc/banyan/edge.toml, --ready]
    interval: 3s
    start_period: 60s

services:
  node-0:
    <<: *node
    build: {context: .., dockerfile: deploy/Dockerfile, target: node}
    command: [node, --config=/etc/banyan/node.toml, --advertise=node-0:7000]
    volumes: ["node-0:/var/lib/banyan"]
  node-1:
    <<: *node
    command: [node, --config=/etc/banyan/node.toml, --advertise=node-1:7000]
    volumes: ["node-1:/var/lib/banyan"]
  node-2:
    <<: *node
    command: [node, --config=/etc/banyan/node.toml, --advertise=node-2:7000]
    volumes: ["node-2:/var/lib/banyan"]

  # Inside this network, nscl.example.com resolves to both edges.
  edge-0:
    <<: *edge
    build: {context: .., dockerfile: deploy/Dockerfile, target: edge}
    ports: ["127.0.0.1:8080:8080", "127.0.0.1:9091:9091"]
    networks: {default: {aliases: [nscl.example.com]}}
  edge-1:
    <<: *edge
    ports: ["127.0.0.1:8081:8080"]
    networks: {default: {aliases: [nscl.example.com]}}

  # Imports the gateway's root key into the cluster and exits. The import is idempotent.
  gateway-key:
    <<: *container
    image: banyan:0.5.0
    restart: on-failure
    command: [ctl, keys, import, /etc/banyan/gateway.sealed, --transfer-key=/etc/banyan/transfer-key, "--node=node-0:7000"]
    configs:
      - {source: sealed, target: /etc/banyan/gateway.sealed}
      - {source: key, target: /etc/banyan/transfer-key}
    depends_on: {node-0: {condition: service_healthy}}
  gateway:
    <<: *container
    image: banyan:0.5.0
    command: [gateway, --config=/etc/banyan/gateway.toml]
    configs:
      - {source: gateway, target: /etc/banyan/gateway.toml}
      - {source: key, target: /etc/banyan/gateway.kmr}
    volumes: ["gateway:/var/lib/banyan"]
    ports: ["127.0.0.1:8082:8080"]
    # The gateway serves plain HTTP only on a specific address, which gateway.toml sets to this one.
    networks: {default: {ipv4_address: 172.30.77.10}}
    depends_on: {gateway-key: {condition: service_completed_successfully}}
    healthcheck:
      test: [CMD, banyan, gateway, --config=/etc/banyan/gateway.toml, --ready]
      interval: 3s
      start_period: 60s

  prometheus:
    image: prom/prometheus:v3.13.4
    restart: unless-stopped
    configs:
      - {source: prometheus, target: /etc/prometheus/prometheus.yml}
      - {source: alerts, target: /etc/prometheus/alerts.yaml}
      - {source: reading-alerts, target: /etc/prometheus/reading-alerts.yaml}
    volumes: ["prometheus:/prometheus"]
    ports: ["127.0.0.1:9090:9090"]
    healthcheck: {test: [CMD, promtool, check, ready], interval: 5s, start_period: 60s}

  grafana:
    image: grafana/grafana:13.2.4
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Editor
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    configs:
      - {source: datasource, target: /etc/grafana/provisioning/datasources/banyan.yaml}
      - {source: dashboards, target: /etc/grafana/provisioning/dashboards/banyan.yaml}
      - {source: history-alerts, target: /etc/grafana/provisioning/alerting/banyan.json}
      - {source: readings, target: /etc/grafana/readings/readings.json}
      - {source: history, target: /etc/grafana/readings/history.json}
    volumes: ["grafana:/var/lib/grafana", "../helm/banyan/files/dashboards:/etc/grafana/dashboards:ro"]
    ports: ["127.0.0.1:3000:3000"]
    healthcheck: {test: [CMD, wget, -q, --spider, "http://127.0.0.1:3000/api/health"], interval: 5s, start_period: 60s}

networks:
  default: {ipam: {config: [{subnet: 172.30.77.0/24}]}}

volumes: {node-0: {}, node-1: {}, node-2: {}, gateway: {}, prometheus: {}, grafana: {}}

configs:
  node: {file: compose/node.toml}
  edge: {file: compose/edge.toml}
  people: {file: compose/people.toml}
  gateway: {file: compose/gateway.toml}
  key: {file: compose/key}
  sealed: {file: compose/gateway.sealed}
  prometheus: {file: compose/prometheus.yaml}
  alerts: {file: ../helm/banyan/files/alerts.yaml}
  reading-alerts: {file: compose/reading-alerts.yaml}
  readings: {file: compose/readings.json}
  history: {file: compose/history.json}
  history-alerts: {file: compose/history-alerts.json}
  datasource: {file: compose/datasource.yaml}
  dashboards: {file: compose/dashboards.yaml}
