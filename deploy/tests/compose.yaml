# What cannot be had without a registry of images: Prometheus is Debian's, in an image of ours that has the libraries; Grafana is left out.
services:
  prometheus:
    image: banyan:0.4.0
    pull_policy: never
    user: "0"
    entrypoint: [prometheus, --config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
    volumes: ["${PROMETHEUS}:/usr/bin/prometheus:ro"]
    healthcheck: {test: [CMD, prometheus, --version]}
  grafana: {profiles: [never]}
