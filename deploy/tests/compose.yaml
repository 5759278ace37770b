# Overrides for running without an image registry: Debian's Prometheus runs in a Banyan image, which has its libraries, and
# Grafana is disabled.
services:
  prometheus:
    image: banyan:0.5.0
    pull_policy: never
    user: "0"
    entrypoint: [prometheus, --config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
    volumes: ["${PROMETHEUS}:/usr/bin/prometheus:ro"]
    healthcheck: {test: [CMD, prometheus, --version]}
  grafana: {profiles: [never]}
