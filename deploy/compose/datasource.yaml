apiVersion: 1
datasources:
  - {name: Prometheus, uid: prometheus, type: prometheus, url: "http://prometheus:9090", isDefault: true}
  - name: Banyan
    uid: banyan
    type: influxdb
    url: "http://edge-0:8080"
    jsonData: {dbName: "#", httpMode: POST, httpHeaderName1: From}
    secureJsonData: {httpHeaderValue1: /m2m}
