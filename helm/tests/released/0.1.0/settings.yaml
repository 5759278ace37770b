defaults:
  edge:
    admin: 0.0.0.0:9091
    egress:
      reach: routable
      trusted: /etc/ssl/certs/ca-certificates.crt
    limits:
      bodies_bytes_max: 134217728
    listen_tls: 0.0.0.0:8443
    node_tls:
      ca: /etc/banyan/tls/ca.crt
      certificate: /etc/banyan/tls/tls.crt
      key: /etc/banyan/tls/tls.key
    nodes:
    - banyan-peers.scl.svc.cluster.local:7000
    open: false
    tls:
      certificate: /etc/banyan/https/tls.crt
      key: /etc/banyan/https/tls.key
    worker_threads: 2
  node:
    admin: 0.0.0.0:9090
    data: /var/lib/banyan/node
    founders:
    - banyan-node-0.banyan-peers.scl.svc.cluster.local:7000
    - banyan-node-1.banyan-peers.scl.svc.cluster.local:7000
    - banyan-node-2.banyan-peers.scl.svc.cluster.local:7000
    join:
    - banyan-peers.scl.svc.cluster.local:7000
    keys:
      kek: /etc/banyan/kek/kek
    listen: 0.0.0.0:7000
    replication_factor: 3
    scl_base: /m2m
    scl_id: nscl
    shards: 16
    tls:
      ca: /etc/banyan/tls/ca.crt
      certificate: /etc/banyan/tls/tls.crt
      key: /etc/banyan/tls/tls.key
everything:
  edge:
    admin: 0.0.0.0:9091
    console:
      people: /etc/banyan/console/people.toml
      read_only: true
    egress:
      reach: routable
      trusted: /etc/banyan/roots/ca-certificates.crt
    limits:
      bodies_bytes_max: 134217728
      handshakes_per_second: 0
      source_connections_max: 0
      source_half_open_max: 0
    listen: 0.0.0.0:8080
    listen_tls: 0.0.0.0:8443
    mid:
      certificate: /etc/banyan/mid/tls.crt
      device_ca: /etc/banyan/mid/ca.crt
      device_crl: /etc/banyan/mid/ca.crl
      key: /etc/banyan/mid/tls.key
      listen_bootstrap: 0.0.0.0:8444
      listen_psk: 0.0.0.0:8445
      listen_tls: 0.0.0.0:8446
      nodes:
      - node: 000102030405060708090a0b0c0d0e0f
        serial: 0a
      - node: 000102030405060708090a0b0c0d0e10
        serial: 0b
    node_tls:
      ca: /etc/banyan/tls/ca.crt
      certificate: /etc/banyan/tls/tls.crt
      key: /etc/banyan/tls/tls.key
    nodes:
    - banyan-peers.scl.svc.cluster.local:7000
    open: false
    plaintext_anywhere: true
    plaintext_credentials: true
    public_uri: https://nscl.example.com
    tls:
      certificate: /etc/banyan/https/tls.crt
      key: /etc/banyan/https/tls.key
    worker_threads: 2
  node:
    admin: 0.0.0.0:9090
    authorities:
    - nscl.example.com
    data: /var/lib/banyan/node
    delivery:
      give_up_after_ms: 3600000
    founders:
    - banyan-node-0.banyan-peers.scl.svc.cluster.local:7000
    - banyan-node-1.banyan-peers.scl.svc.cluster.local:7000
    - banyan-node-2.banyan-peers.scl.svc.cluster.local:7000
    join:
    - banyan-peers.scl.svc.cluster.local:7000
    keys:
      kek: /etc/banyan/kek/kek
    listen: 0.0.0.0:7000
    public_uri: https://nscl.example.com
    replication_factor: 5
    scl_base: /m2m
    scl_id: nscl
    shards: 16
    step_down_timeout_ms: 8000
    storage:
      log_bytes_max: 8589934592
    tls:
      ca: /etc/banyan/tls/ca.crt
      certificate: /etc/banyan/tls/tls.crt
      key: /etc/banyan/tls/tls.key
existing-secrets:
  edge:
    admin: 0.0.0.0:9091
    egress:
      reach: routable
      trusted: /etc/ssl/certs/ca-certificates.crt
    limits:
      bodies_bytes_max: 134217728
    listen_tls: 0.0.0.0:8443
    node_tls:
      ca: /etc/banyan/tls/ca.crt
      certificate: /etc/banyan/tls/tls.crt
      key: /etc/banyan/tls/tls.key
    nodes:
    - banyan-nodes.scl.svc.cluster.local:7000
    open: false
    tls:
      certificate: /etc/banyan/https/tls.crt
      client_ca: /etc/banyan/clients/ca.crt
      client_crl: /etc/banyan/clients/ca.crl
      key: /etc/banyan/https/tls.key
    worker_threads: 2
  node:
    admin: 0.0.0.0:9090
    data: /var/lib/banyan/node
    founders:
    - banyan-node-0.banyan-peers.scl.svc.cluster.local:7000
    - banyan-node-1.banyan-peers.scl.svc.cluster.local:7000
    - banyan-node-2.banyan-peers.scl.svc.cluster.local:7000
    join:
    - banyan-peers.scl.svc.cluster.local:7000
    keys:
      kek: /etc/banyan/kek/kek
      kek_old:
      - /etc/banyan/kek/kek-2025
    listen: 0.0.0.0:7000
    replication_factor: 3
    scl_base: /m2m
    scl_id: nscl
    shards: 16
    tls:
      ca: /etc/banyan/tls/ca.crt
      certificate: /etc/banyan/tls/tls.crt
      key: /etc/banyan/tls/tls.key
production:
  edge:
    admin: 0.0.0.0:9091
    egress:
      reach: routable
      trusted: /etc/ssl/certs/ca-certificates.crt
    limits:
      bodies_bytes_max: 134217728
    listen_tls: 0.0.0.0:8443
    node_tls:
      ca: /etc/banyan/tls/ca.crt
      certificate: /etc/banyan/tls/tls.crt
      key: /etc/banyan/tls/tls.key
    nodes:
    - banyan-peers.scl.svc.cluster.local:7000
    open: false
    tls:
      certificate: /etc/banyan/https/tls.crt
      key: /etc/banyan/https/tls.key
    worker_threads: 2
  node:
    admin: 0.0.0.0:9090
    data: /var/lib/banyan/node
    founders:
    - banyan-node-0.banyan-peers.scl.svc.cluster.local:7000
    - banyan-node-1.banyan-peers.scl.svc.cluster.local:7000
    - banyan-node-2.banyan-peers.scl.svc.cluster.local:7000
    join:
    - banyan-peers.scl.svc.cluster.local:7000
    keys:
      kek: /etc/banyan/kek/kek
    listen: 0.0.0.0:7000
    replication_factor: 3
    scl_base: /m2m
    scl_id: nscl
    shards: 64
    storage:
      state_cache_bytes: 1073741824
    tls:
      ca: /etc/banyan/tls/ca.crt
      certificate: /etc/banyan/tls/tls.crt
      key: /etc/banyan/tls/tls.key
