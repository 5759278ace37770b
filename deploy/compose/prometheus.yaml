global: {scrape_interval: 5s, evaluation_interval: 15s}
rule_files: [/etc/prometheus/alerts.yaml, /etc/prometheus/reading-alerts.yaml]
scrape_configs:
  - job_name: banyan-node
    static_configs: [{targets: ["node-0:9090", "node-1:9090", "node-2:9090"]}]
  - job_name: banyan-edge
    static_configs: [{targets: ["edge-0:9091", "edge-1:9091"]}]
  - job_name: banyan-gateway
    static_configs: [{targets: ["gateway:9090"]}]
  - job_name: banyan-readings
    metrics_path: /m2m/readings
    params: {format: [prometheus], every: [5m], within: [1d]}
    # An edge in open mode takes the user name as the requesting entity.
    basic_auth: {username: /m2m}
    static_configs: [{targets: ["edge-0:8080"]}]
