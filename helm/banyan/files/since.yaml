# The release that began each option and setting which an older program would refuse. `helm/check --bless` writes the settings.
options:
  ctl status --expect-all: 0.2.0
node:
  delivery.positions_ms: 0.2.0
  delivery.refused_give_up_after_ms: 0.3.0
  majority_wait_ms: 0.2.0
  metrics_groups_max: 0.3.0
  placement.moves_per_node_max: 0.3.0
  request.gather_per_node_max: 0.3.0
  request.majority_reads: 0.2.0
  request.observers_max: 0.3.0
edge:
  coap.awake_ms: 0.3.0
  coap.block_bytes: 0.3.0
  coap.keys.entity: 0.3.0
  coap.keys.identity: 0.3.0
  coap.keys.key: 0.3.0
  coap.keys.key_hex: 0.3.0
  coap.linger_ms: 0.3.0
  coap.listen: 0.3.0
  coap.listen_dtls: 0.3.0
  coap.listen_tcp: 0.3.0
  coap.plain.entity: 0.3.0
  coap.plain.source: 0.3.0
  coap.public_host: 0.3.0
  coap.resources: 0.3.0
  coap.sessions_max: 0.3.0
  cors.origins: 0.2.0
  devices.direct: 0.3.0
  devices.hook_token: 0.2.0
  devices.listen: 0.2.0
  devices.listen_tls: 0.2.0
  devices.listen_udp: 0.2.0
  devices.location_hook: 0.2.0
  devices.mapping: 0.2.0
  devices.old_suites: 0.3.0
  devices.wake_hook: 0.2.0
  devices.wake_password: 0.3.0
  devices.wake_user: 0.3.0
  egress.reach=private: 0.3.0
  limits.streams_max: 0.3.0
  mid.links: 0.2.0
  mqtt.ignored_topics: 0.3.0
  mqtt.in_flight_max: 0.3.0
  mqtt.listen: 0.3.0
  mqtt.listen_tls: 0.3.0
  mqtt.packet_bytes_max: 0.3.0
  mqtt.proxy_protocol: 0.3.0
  mqtt.subscriptions_max: 0.3.0
  mqtt.topics.from: 0.3.0
  mqtt.topics.to: 0.3.0
  onem2m.enabled: 0.3.0
  onem2m.id: 0.3.0
  onem2m.name: 0.3.0
  onem2m.without_rights: 0.3.0
  plain_forms: 0.3.0
  text_content: 0.2.0
