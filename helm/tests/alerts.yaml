# For each alert, series for which it fires (`bad`) and for which nothing does (`good`), as promtool writes them, a value a minute.
# `after`: when it is looked at, the time for which the alert waits included. `names`: the instance that the alert names. `interval`: between two
# values, if not a minute. Further cases of an alert have more words after its name.
BanyanAllNodesDown:
  after: 5m
  # Their pods are gone, and `up` with them. A gateway is there still.
  bad:
    'banyan_disk_well{instance="node-0"}': 1 1 stale
    'banyan_disk_well{instance="node-1"}': 1 stale
    'banyan_disk_well{instance="gateway"}': 1x9
    'banyan_gateway_registered{instance="gateway"}': 1x9
  # One node serves, and where there are only gateways there is no node to be missed.
  good: {'banyan_disk_well{instance="node-0"}': 1 stale, 'banyan_disk_well{instance="node-1"}': 1x9}
BanyanNodeDown:
  after: 5m
  names: node-2
  # It has a replica of every group, and their leaders miss it: one alert all the same.
  bad:
    'up{instance="node-2"}': 1 0x9
    'banyan_disk_well{instance="node-2"}': 1 stale
    'banyan_disk_well{instance="node-0"}': 1x9
    'banyan_group_silent_voters{instance="node-0", group="0"}': 0 1x9
    'banyan_group_silent_voters{instance="node-0", group="1"}': 0 1x9
    'banyan_group_silent_voters{instance="node-0", group="2"}': 0 1x9
  # A restart that takes a minute, and something that is no node.
  good:
    'up{instance="node-2"}': 1x3 0x9
    'banyan_disk_well{instance="node-2"}': 1x3 stale
    'banyan_disk_well{instance="node-0"}': 1x9
    'up{instance="database"}': 0x9
BanyanNodeNotReady:
  after: 2m
  bad: {banyan_ready: 0x9}
  good: {banyan_ready: 1x9}
BanyanNoLeader:
  interval: 30s
  after: 75s
  # What the last of three nodes tells, whichever groups it led before.
  bad: {'banyan_groups{role="Candidate"}': 18x9, 'banyan_groups{role="Leader"}': 0x9, 'banyan_groups{role="Follower"}': 0x9}
  # An election while it was scraped.
  good: {'banyan_groups{role="Candidate"}': 0 0 1 0x9, 'banyan_groups{role="Leader"}': 5x9}
BanyanClockWrong:
  after: 2m
  bad: {'banyan_clock_offset_seconds{member="n1:7000"}': 0x9, 'banyan_clock_offset_seconds{member="n2:7000"}': -86400x9}
  good: {'banyan_clock_offset_seconds{member="n1:7000"}': 0.2x9, 'banyan_clock_offset_seconds{member="n2:7000"}': 0 5 0x9}
BanyanClockIgnored:
  after: 2m
  bad: {banyan_system_clock_offset_seconds: -86400x9}
  good: {banyan_system_clock_offset_seconds: 0 86400 0x9}
BanyanShardTimeAhead:
  after: 2m
  bad: {'banyan_shard_time_ahead_seconds{group="3"}': 86400x9}
  good: {'banyan_shard_time_ahead_seconds{group="3"}': 2x9}
BanyanReplicaSilent:
  after: 4m
  # A gateway that is down does not explain it.
  bad:
    'banyan_group_silent_voters{group="3"}': 1x9
    'banyan_group_silent_voters{group="4"}': 1x9
    'up{instance="gateway"}': 1x3 0x9
    'banyan_disk_well{instance="gateway"}': 1x3 stale
    'banyan_gateway_registered{instance="gateway"}': 1x3 stale
    'banyan_disk_well{instance="node-0"}': 1x9
  good: {'banyan_group_silent_voters{group="3"}': 0 1 1 0x9}
BanyanReplicaStopped:
  after: 1m
  bad: {'banyan_group_stopped{group="3"}': 1x9}
  good: {'banyan_group_stopped{group="3"}': 0x9}
BanyanReplicaRolledBack:
  after: 3m
  bad: {'banyan_log_reversions_total': 0 0 4x9}
  good: {'banyan_log_reversions_total': 4x9}
BanyanReplicaBehind:
  after: 7m
  bad: {'banyan_group_committed_index{group="3"}': 5000x9, 'banyan_group_applied_index{group="3"}': 3000x9}
  good: {'banyan_group_committed_index{group="3"}': 5000x9, 'banyan_group_applied_index{group="3"}': 4999x9}
BanyanLeadersChange:
  after: 15m
  bad: {'banyan_group_term{group="3"}': 7+1x20}
  # A restart of all nodes, one after the other.
  good: {'banyan_group_term{group="3"}': 7 8 8 9 9 9 10 11 11 12x15}
BanyanDiskTooSlow:
  after: 20m
  bad: {banyan_overlay_waits_total: 0+5x25}
  good:
    banyan_overlay_waits_total: 5x25
    'banyan_log_write_seconds_bucket{le="0.01"}': 0+98x25
    'banyan_log_write_seconds_bucket{le="0.25"}': 0+99x25
    'banyan_log_write_seconds_bucket{le="+Inf"}': 0+100x25
BanyanDiskNotWell:
  after: 1m
  bad: {banyan_disk_well: 0x9}
  good: {banyan_disk_well: 1x9}
BanyanDiskFills:
  after: 6m
  bad: {banyan_disk_free_bytes: 3e9x9, banyan_disk_bytes: 12e9x9}
  good: {banyan_disk_free_bytes: 5e9x9, banyan_disk_bytes: 12e9x9}
BanyanResourceQuotaNear:
  after: 7m
  bad: {banyan_resource_quota_used_ratio: 0.8x9}
  good: {banyan_resource_quota_used_ratio: 0.7x9}
BanyanDefaultLimitNear:
  after: 7m
  bad: {'banyan_container_default_limit_used_ratio{limit="maxByteSize"}': 0.8x9}
  good: {'banyan_container_default_limit_used_ratio{limit="maxByteSize"}': 0.7x9}
BanyanStorageQuotaNear:
  after: 1m
  bad: {banyan_storage_quota_used_ratio: 0.85x9}
  good: {banyan_storage_quota_used_ratio: 0.75x9}
BanyanStorageRejectsWrites:
  after: 3m
  bad: {banyan_storage_rejections_total: 0+5x9}
  good: {banyan_storage_rejections_total: 5x9}
BanyanBackupLags:
  after: 10m
  bad: {banyan_backup_lag_seconds: 10+60x12}
  # The snapshots after a split take three minutes.
  good: {banyan_backup_lag_seconds: 10x6 70 130 190 10x3}
BanyanBackupUnrestorable:
  after: 3m
  bad: {banyan_backup_problems: 0 1x8}
  good: {banyan_backup_problems: 0 0 1 0x6}
BanyanBackupKeyMissing:
  after: 3m
  bad: {banyan_backup_missing_keys: 1x9}
  good: {banyan_backup_missing_keys: 0x9}
BanyanReadOnly:
  after: 16m
  bad: {banyan_read_only: 1x19}
  # A planned move takes ten minutes.
  good: {banyan_read_only: 0x6 1x10 0x3}
BanyanBackupGap:
  after: 5m
  bad: {banyan_backup_gaps_total: 0 0 1x7}
  good: {banyan_backup_gaps_total: 1x9}
BanyanBackupFails:
  after: 4h
  interval: 4m
  bad: {banyan_backup_failures_total: 0+1x62}
  # The store was down for 20 minutes.
  good: {banyan_backup_failures_total: 0x50 1+1x4 5x7}
BanyanFullBackupOld:
  after: 27h
  interval: 4m
  bad: {banyan_backup_full_timestamp_seconds: 1x410}
  # One node was down during the last backup, and one has joined since.
  good:
    'banyan_backup_full_timestamp_seconds{instance="node-0"}': 1x410
    'banyan_backup_full_timestamp_seconds{instance="node-1"}': 1x360 86400x50
    'banyan_backup_full_timestamp_seconds{instance="node-2"}': 0x410
BanyanNoEdges:
  after: 6m
  bad: {banyan_edges: 0x9}
  good: {banyan_edges: 0 0 1x9}
BanyanNotificationsWait:
  after: 6m
  bad: {banyan_outbox_oldest_age_seconds: 3700+60x9}
  good: {banyan_outbox_oldest_age_seconds: 0 300 600x9}
BanyanSubscribersLost:
  after: 9m
  bad: {'banyan_deliveries_total{result="given_up"}': 0x4 1x9}
  good: {'banyan_deliveries_total{result="given_up"}': 4x9, 'banyan_deliveries_total{result="confirmed"}': 0+9x9}
BanyanRevocationsBehind:
  after: 5m
  names: node-1
  bad: {'banyan_registry_shards_behind{instance="node-1"}': 0 2x9}
  # A new leader counts as behind until it has checked its shard.
  good: {banyan_registry_shards_behind: 0 0 0 0 4 0x9}
BanyanCampaignStopped:
  after: 5m
  bad: {banyan_campaigns_stopped: 0 1x9}
  # The operator has resumed the campaign.
  good: {banyan_campaigns_stopped: 0 1 0x9}
BanyanAllEdgesDown:
  after: 5m
  bad: {'banyan_edge_ready{instance="edge-0"}': 1 1 stale, 'banyan_edge_ready{instance="edge-1"}': 1 stale}
  good: {'banyan_edge_ready{instance="edge-0"}': 1 stale, 'banyan_edge_ready{instance="edge-1"}': 1x9}
BanyanEdgeDown:
  after: 8m
  names: edge-0
  bad: {'up{instance="edge-0"}': 1 0x9, 'banyan_edge_ready{instance="edge-0"}': 1 stale, 'banyan_edge_ready{instance="edge-1"}': 1x9}
  # It was replaced: nobody scrapes it any more.
  good: {'up{instance="edge-0"}': 1 0 stale, 'banyan_edge_ready{instance="edge-0"}': 1 stale, 'banyan_edge_ready{instance="edge-1"}': 1x9}
BanyanEdgeNotReady:
  after: 3m
  names: edge-0
  bad: {'banyan_edge_ready{instance="edge-0"}': 0x9, 'banyan_edge_ready{instance="edge-1"}': 1x9}
  good: {banyan_edge_ready: 1x9}
BanyanEdgeConnectionsHigh:
  after: 7m
  names: edge-0
  bad:
    'banyan_edge_connections{instance="edge-0",listener="mqtt.listen_tls"}': 9500x9
    'banyan_edge_connections_max{instance="edge-0",listener="mqtt.listen_tls"}': 10000x9
  # The limit applies to each listener, not to their sum.
  good:
    'banyan_edge_connections{listener="mqtt.listen_tls"}': 8000x9
    'banyan_edge_connections{listener="listen_tls"}': 8000x9
    'banyan_edge_connections_max{listener="mqtt.listen_tls"}': 10000x9
    'banyan_edge_connections_max{listener="listen_tls"}': 10000x9
BanyanRequestsRefused:
  after: 12m
  bad: {'banyan_edge_requests_total{status="503"}': 0+2x15, 'banyan_edge_requests_total{status="201"}': 0+98x15}
  good: {'banyan_edge_requests_total{status="503"}': 0+1x15, 'banyan_edge_requests_total{status="201"}': 0+199x15}
BanyanRequestsSlow:
  after: 20m
  bad:
    'banyan_edge_request_seconds_bucket{reference_point="mIa", le="1"}': 0+98x25
    'banyan_edge_request_seconds_bucket{reference_point="mIa", le="2.5"}': 0+100x25
    'banyan_edge_request_seconds_bucket{reference_point="mIa", le="+Inf"}': 0+100x25
  good:
    'banyan_edge_request_seconds_bucket{reference_point="mIa", le="1"}': 0+100x25
    'banyan_edge_request_seconds_bucket{reference_point="mIa", le="2.5"}': 0+100x25
    'banyan_edge_request_seconds_bucket{reference_point="mIa", le="+Inf"}': 0+100x25
BanyanInternalErrors:
  after: 9m
  bad: {'banyan_edge_requests_total{status="500"}': 0x4 1x9}
  good: {'banyan_edge_requests_total{status="500"}': 1x15, 'banyan_edge_requests_total{status="404"}': 0+9x15}
BanyanRevocationsNotHeard:
  after: 2m
  bad: {banyan_edge_mid_closures_age_seconds: 60+60x9}
  good: {banyan_edge_mid_closures_age_seconds: 0.4x9}
BanyanHandshakesFail:
  after: 20m
  bad:
    'banyan_edge_handshakes_total{listener="mid.listen_psk", result="failed"}': 0+9x25
    'banyan_edge_handshakes_total{listener="mid.listen_psk", result="done"}': 0+1x25
  # Whoever searches the internet for servers fails at HTTPS.
  good:
    'banyan_edge_handshakes_total{listener="listen_tls", result="failed"}': 0+9x25
    'banyan_edge_handshakes_total{listener="mid.listen_psk", result="failed"}': 0+1x25
    'banyan_edge_handshakes_total{listener="mid.listen_psk", result="done"}': 0+5x25
BanyanAuditLost:
  after: 5m
  bad: {banyan_edge_audit_lost_total: 0 0 3x9}
  good: {banyan_edge_audit_lost_total: 3x9}
BanyanDeviceSessionsFail:
  interval: 15m
  after: 2h
  bad: {'banyan_edge_device_sessions_total{result="unstored"}': 0+2x9, 'banyan_edge_device_sessions_total{result="done"}': 0+10x9}
  # One device of forty has a wrong password. It tries again at once, and then less and less often.
  good: {'banyan_edge_device_sessions_total{result="refused"}': 0 8 9 9 10 10 11 11 12 12, 'banyan_edge_device_sessions_total{result="done"}': 0+10x9}
BanyanPresetsRejected:
  interval: 5m
  after: 40m
  bad: {'banyan_edge_device_presets_total{result="rejected"}': 0+20x9, 'banyan_edge_device_presets_total{result="applied"}': 0+100x9}
  # One old device rejects its daily retry, and no other device needs new values.
  good: {'banyan_edge_device_presets_total{result="rejected"}': 0 1x9, 'banyan_edge_device_presets_total{result="applied"}': 500x10}
BanyanPresetsFail:
  interval: 5m
  after: 45m
  bad: {'banyan_edge_device_presets_total{result="failed"}': 0+3x12}
  # Some sessions fail during one failover.
  good: {'banyan_edge_device_presets_total{result="failed"}': 0 0 40x10}
BanyanCoapMessagesDropped:
  interval: 5m
  after: 40m
  bad: {'banyan_edge_coap_messages_total{result="dropped"}': 0+20x9, 'banyan_edge_coap_messages_total{result="taken"}': 0+100x9}
  good: {'banyan_edge_coap_messages_total{result="dropped"}': 0+2x9, 'banyan_edge_coap_messages_total{result="taken"}': 0+100x9}
BanyanDtlsSessionsLost:
  interval: 5m
  after: 50m
  bad: {'banyan_edge_coap_dtls_events_total{event="unmatched"}': 0+20x12}
  # The devices of a restarted edge have started new sessions.
  good: {'banyan_edge_coap_dtls_events_total{event="unmatched"}': 0 0 500 600x9, 'banyan_edge_coap_dtls_events_total{event="moved"}': 0+20x12}
BanyanGatewayNotRegistered:
  after: 12m
  bad: {banyan_gateway_registered: 0x15}
  good: {banyan_gateway_registered: 0 0 0 1x15}
BanyanGatewayClockSkew:
  after: 12m
  bad: {banyan_gateway_clock_skew_seconds: -7200x15}
  good: {banyan_gateway_clock_skew_seconds: 1x15}
BanyanExportStalled:
  after: 30m
  bad: {banyan_export_failures_total: 0+2x40, banyan_export_position_timestamp_seconds: 7x40}
  # Some attempts fail, but windows are exported. An exporter with a long window is idle, and another one was replaced.
  good:
    banyan_export_failures_total: 0+1x40
    banyan_export_position_timestamp_seconds: 0+60x40
    'banyan_export_failures_total{instance="idle"}': 3x40
    'banyan_export_position_timestamp_seconds{instance="idle"}': 7x40
    'banyan_export_position_timestamp_seconds{instance="replaced"}': 7 stale
BanyanExportStalled without an exporter:
  after: 30m
  bad: {banyan_export_position_timestamp_seconds: 7 7 stale}
  good: {banyan_export_position_timestamp_seconds: 7x40}
BanyanExportGaps:
  after: 5m
  bad: {banyan_export_gaps_total: 0 0 2x9}
  good: {banyan_export_gaps_total: 2x9}
BanyanCertificateUnusable:
  after: 2m
  bad: {'banyan_certificate_usable{settings="tls"}': 0x9}
  good: {'banyan_certificate_usable{settings="tls"}': 1x9}
BanyanCertificateExpires:
  after: 1m
  # The test begins in 1970.
  bad: {'banyan_certificate_expiry_time_seconds{settings="tls"}': 600000x9}
  good: {'banyan_certificate_expiry_time_seconds{settings="tls"}': 700000x9}
BanyanCredentialExpires:
  after: 2m
  bad: {'banyan_credentials_expiring{kind="token"}': 0 1x5}
  good: {'banyan_credentials_expiring{kind="token"}': 0x6}
BanyanMemoryBudgetSmall:
  after: 1m
  bad: {'banyan_memory_used_bytes{part="page_table"}': 6e8x9, banyan_memory_budget_bytes: 1e9x9}
  good: {'banyan_memory_used_bytes{part="page_table"}': 4e8x9, banyan_memory_budget_bytes: 1e9x9}
BanyanRestarts:
  after: 50m
  # Out of memory every seven minutes.
  bad: {banyan_process_start_time_seconds: 0x6 420x6 840x6 1260x6 1680x6 2100x6 2520x9}
  # An upgrade, a rollback and a drain within half an hour.
  good: {banyan_process_start_time_seconds: 0x4 300x9 900x9 1500x30}
