apiVersion: 1
providers:
  - {name: banyan, type: file, options: {path: /etc/grafana/dashboards}}
  - {name: readings, type: file, options: {path: /etc/grafana/readings}}
