# Prometheus alerting rules. docs/runbooks.md has a section for each alert.
#
# A process's metrics disappear when it exits, and alerts on them would resolve. Some rules therefore look for targets that
# reported within the last three days but no longer do. `up` does not identify the kind of target, so the rules use other metrics:
# nodes and gateways export disk metrics, and only gateways export banyan_gateway_registered.
groups:
  - name: banyan-nodes
    rules:
      - alert: BanyanAllNodesDown
        expr: |
          group by (namespace) (
            last_over_time(banyan_disk_well[3d]) unless on (namespace, instance) last_over_time(banyan_gateway_registered[3d])
          )
            unless on (namespace) (banyan_disk_well unless on (namespace, instance) banyan_gateway_registered)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No node is reporting metrics. Without nodes, no requests are served.
          runbook: docs/runbooks.md#banyanallnodesdown
      - alert: BanyanNodeDown
        expr: up == 0 and on (namespace, job, instance) last_over_time(banyan_disk_well[3d])
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not responding. If another node fails, shards may become unavailable."
          runbook: docs/runbooks.md#banyannodedown
      - alert: BanyanNodeNotReady
        expr: banyan_ready == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready. Its /readyz endpoint reports the reason."
          runbook: docs/runbooks.md#banyannodenotready
      - alert: BanyanNoLeader
        expr: banyan_groups{role="Candidate"} > 0
        # Longer than the scrape interval, because a single scrape may catch an election in progress.
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} Raft groups on {{ $labels.instance }} have no leader. Their requests fail with 503."
          runbook: docs/runbooks.md#banyannoleader
      - alert: BanyanClockWrong
        expr: abs(banyan_clock_offset_seconds) >= 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock on {{ $labels.member }} is off by {{ $value | humanizeDuration }} from the other members. They outvote it only while they are the majority."
          runbook: docs/runbooks.md#banyanclockwrong
      - alert: BanyanClockIgnored
        expr: abs(banyan_system_clock_offset_seconds) >= 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} ignores its clock, which is off by {{ $value | humanizeDuration }}. A single node or a gateway adopts it after ten minutes."
          runbook: docs/runbooks.md#banyanclockignored
      - alert: BanyanShardTimeAhead
        expr: max by (namespace) (banyan_shard_time_ahead_seconds) >= 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The time of a shard is {{ $value | humanizeDuration }} ahead. Its new readings are misdated and missing from exports."
          runbook: docs/runbooks.md#banyanshardtimeahead
      - alert: BanyanReplicaSilent
        # Fire once for all groups, and not at all if BanyanNodeDown already identifies the node.
        expr: |
          count by (namespace) (banyan_group_silent_voters > 0)
            unless on (namespace) (
              up == 0 and on (namespace, job, instance) last_over_time(banyan_disk_well[3d])
                unless on (namespace, instance) last_over_time(banyan_gateway_registered[3d])
            )
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Replicas in {{ $value }} Raft groups are not responding to their leaders. If another replica fails, these groups may become unavailable."
          runbook: docs/runbooks.md#banyanreplicasilent
      - alert: BanyanReplicaStopped
        expr: banyan_group_stopped == 1
        labels: {severity: critical}
        annotations:
          summary: A replica of Raft group {{ $labels.group }} has stopped and is unavailable until its node restarts.
          runbook: docs/runbooks.md#banyanreplicastopped
      - alert: BanyanReplicaRolledBack
        expr: sum by (namespace) (increase(banyan_log_reversions_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: A node has lost log entries that it had acknowledged. Its data directory may be an older copy.
          runbook: docs/runbooks.md#banyanreplicarolledback
      - alert: BanyanReplicaBehind
        expr: banyan_group_committed_index - banyan_group_applied_index > 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A replica of Raft group {{ $labels.group }} is lagging and not catching up.
          runbook: docs/runbooks.md#banyanreplicabehind
      - alert: BanyanLeadersChange
        expr: changes(banyan_group_term[15m]) > 10
        labels: {severity: warning}
        annotations:
          summary: Raft group {{ $labels.group }} held {{ $value }} elections in 15 minutes.
          runbook: docs/runbooks.md#banyanleaderschange
      - alert: BanyanDiskTooSlow
        expr: |
          rate(banyan_overlay_waits_total[5m]) > 0
            or histogram_quantile(0.9, rate(banyan_log_write_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A slow disk on a node is delaying writes.
          runbook: docs/runbooks.md#banyandisktooslow
      - alert: BanyanDiskNotWell
        expr: banyan_disk_well == 0
        labels: {severity: critical}
        annotations:
          summary: A node's disk is nearly full or unresponsive.
          runbook: docs/runbooks.md#banyandisknotwell
      - alert: BanyanDiskFills
        expr: banyan_disk_free_bytes < banyan_disk_bytes / 3 or banyan_disk_free_bytes < 2147483648 or banyan_disk_free_bytes < 2 * banyan_disk_reserve_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value | humanize1024 }}B of disk space is free on a node."
          runbook: docs/runbooks.md#banyandiskfills
      - alert: BanyanResourceQuotaNear
        expr: max by (namespace) (banyan_resource_quota_used_ratio) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A subtree uses {{ $value | humanizePercentage }} of its resource quota. At the quota, new topics and sessions are rejected.
          runbook: docs/runbooks.md#banyanresourcequotanear
      - alert: BanyanDefaultLimitNear
        expr: max by (namespace, limit) (banyan_container_default_limit_used_ratio) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A container uses {{ $value | humanizePercentage }} of its default {{ $labels.limit }}, at which it deletes its oldest values.
          runbook: docs/runbooks.md#banyandefaultlimitnear
      - alert: BanyanStorageQuotaNear
        expr: max by (namespace) (banyan_storage_quota_used_ratio) > 0.8
        labels: {severity: warning}
        annotations:
          summary: An application or device uses more than 80% of its storage quota.
          runbook: docs/runbooks.md#banyanstoragequotanear
      - alert: BanyanStorageRejectsWrites
        expr: sum by (namespace, limit) (rate(banyan_storage_rejections_total[5m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "New data is being rejected because of {{ $labels.limit }}."
          runbook: docs/runbooks.md#banyanstoragerejectswrites
      - alert: BanyanBackupLags
        expr: max by (namespace) (banyan_backup_lag_seconds) > 120
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The continuous backup is {{ $value | humanizeDuration }} behind. Newer writes would be lost with the cluster.
          runbook: docs/runbooks.md#banyanbackuplags
      - alert: BanyanBackupUnrestorable
        expr: max by (namespace) (banyan_backup_problems) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The current time cannot be restored from the continuous backup.
          runbook: docs/runbooks.md#banyanbackupunrestorable
      - alert: BanyanBackupKeyMissing
        expr: max by (namespace) (banyan_backup_missing_keys) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The continuous backup needs a key-encryption key that the nodes do not have.
          runbook: docs/runbooks.md#banyanbackupkeymissing
      - alert: BanyanReadOnly
        expr: max by (namespace) (banyan_read_only) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The cluster is read-only, because it is restored, demoted or fenced.
          runbook: docs/runbooks.md#banyanreadonly
      - alert: BanyanBackupGap
        expr: sum by (namespace) (increase(banyan_backup_gaps_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: The continuous backup has a gap, to which the cluster cannot be restored.
          runbook: docs/runbooks.md#banyanbackupgap
      - alert: BanyanBackupFails
        # Pruning is retried every ten minutes, and its failure causes no lag.
        expr: sum by (namespace) (increase(banyan_backup_failures_total[1h])) > 0
        for: 3h
        labels: {severity: warning}
        annotations:
          summary: Requests to the store of the continuous backup keep failing. Unless it can be pruned, the archive grows without limit.
          runbook: docs/runbooks.md#banyanbackupfails
      - alert: BanyanFullBackupOld
        # A continuous backup takes its own snapshots.
        expr: |
          time() - max by (namespace) (banyan_backup_full_timestamp_seconds > 0) > 26 * 3600
            unless on (namespace) increase(banyan_backup_uploads_total[1h]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The last full backup is {{ $value | humanizeDuration }} old.
          runbook: docs/runbooks.md#banyanfullbackupold
      - alert: BanyanNoEdges
        expr: banyan_edges == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No edge is accepting deliveries from a node. Its notifications are queued.
          runbook: docs/runbooks.md#banyannoedges
      - alert: BanyanNotificationsWait
        expr: banyan_outbox_oldest_age_seconds > 3600
        for: 5m
        labels: {severity: info}
        annotations:
          summary: A contact has not accepted its notifications for {{ $value | humanizeDuration }}.
          runbook: docs/runbooks.md#banyannotificationswait
      - alert: BanyanSubscribersLost
        expr: increase(banyan_deliveries_total{result="given_up"}[1h]) > 0
        labels: {severity: info}
        annotations:
          summary: Subscriptions were deleted because their contacts failed for too long.
          runbook: docs/runbooks.md#banyansubscriberslost
      - alert: BanyanRevocationsBehind
        expr: banyan_registry_shards_behind > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot tell the edges about blocked devices or revoked device secrets."
          runbook: docs/runbooks.md#banyanrevocationsbehind
      - alert: BanyanCampaignStopped
        expr: sum by (namespace) (banyan_campaigns_stopped) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A campaign has stopped itself. Its remaining devices do not get the command.
          runbook: docs/runbooks.md#banyancampaignstopped
  - name: banyan-edges
    rules:
      - alert: BanyanAllEdgesDown
        expr: group by (namespace) (last_over_time(banyan_edge_ready[3d])) unless on (namespace) (banyan_edge_ready == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No edge is accepting requests. Devices and applications have no service.
          runbook: docs/runbooks.md#banyanalledgesdown
      - alert: BanyanEdgeDown
        expr: up == 0 and on (namespace, job, instance) last_over_time(banyan_edge_ready[3d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not responding. Any other edges keep serving."
          runbook: docs/runbooks.md#banyanedgedown
      - alert: BanyanEdgeNotReady
        expr: banyan_edge_ready == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: An edge is not ready to accept requests. Its /readyz endpoint reports the reason.
          runbook: docs/runbooks.md#banyanedgenotready
      - alert: BanyanEdgeConnectionsHigh
        expr: banyan_edge_connections >= 0.9 * banyan_edge_connections_max
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The listener {{ $labels.listener }} of {{ $labels.instance }} has 90% of its connections. At the limit, new clients wait."
          runbook: docs/runbooks.md#banyanedgeconnectionshigh
      - alert: BanyanRequestsRefused
        expr: |
          sum by (namespace) (rate(banyan_edge_requests_total{status="503"}[5m]))
            > 0.01 * sum by (namespace) (rate(banyan_edge_requests_total[5m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: More than 1% of requests are failing with 503.
          runbook: docs/runbooks.md#banyanrequestsrefused
      - alert: BanyanRequestsSlow
        expr: |
          histogram_quantile(0.99, sum by (namespace, le) (rate(banyan_edge_request_seconds_bucket{reference_point!="dIa"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 99th percentile of request latency is {{ $value | humanizeDuration }}.
          runbook: docs/runbooks.md#banyanrequestsslow
      - alert: BanyanInternalErrors
        expr: sum by (namespace) (increase(banyan_edge_requests_total{status="500"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Requests are failing with 500.
          runbook: docs/runbooks.md#banyaninternalerrors
      - alert: BanyanRevocationsNotHeard
        expr: banyan_edge_mid_closures_age_seconds > 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: An edge is not receiving key revocation updates.
          runbook: docs/runbooks.md#banyanrevocationsnotheard
      - alert: BanyanHandshakesFail
        expr: |
          sum by (namespace) (rate(banyan_edge_handshakes_total{listener=~"mid.*", result="failed"}[10m]))
            > sum by (namespace) (rate(banyan_edge_handshakes_total{listener=~"mid.*", result="done"}[10m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More gateway handshakes are failing than succeeding.
          runbook: docs/runbooks.md#banyanhandshakesfail
      - alert: BanyanAuditLost
        expr: increase(banyan_edge_audit_lost_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The audit log is dropping mId rejections because they arrive too fast.
          runbook: docs/runbooks.md#banyanauditlost
      - alert: BanyanDeviceSessionsFail
        expr: |
          sum by (namespace) (rate(banyan_edge_device_sessions_total{result!="done"}[1h]))
            > 0.1 * sum by (namespace) (rate(banyan_edge_device_sessions_total[1h]))
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: More than 10% of managed device sessions are failing.
          runbook: docs/runbooks.md#banyandevicesessionsfail
      - alert: BanyanPresetsRejected
        expr: |
          sum by (namespace) (increase(banyan_edge_device_presets_total{result="rejected"}[1h])) > 10
            and sum by (namespace) (rate(banyan_edge_device_presets_total{result="rejected"}[1h]))
              > 0.1 * sum by (namespace) (rate(banyan_edge_device_presets_total{result!="failed"}[1h]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Managed devices are rejecting more than 10% of the presets that they receive.
          runbook: docs/runbooks.md#banyanpresetsrejected
      - alert: BanyanPresetsFail
        expr: sum by (namespace) (rate(banyan_edge_device_presets_total{result="failed"}[10m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Edges cannot fetch the desired values of managed devices, or cannot store the results.
          runbook: docs/runbooks.md#banyanpresetsfail
      - alert: BanyanCoapMessagesDropped
        expr: |
          sum by (namespace) (rate(banyan_edge_coap_messages_total{result="dropped"}[15m]))
            > 0.1 * sum by (namespace) (rate(banyan_edge_coap_messages_total[15m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: More than 10% of CoAP messages are being dropped without a response.
          runbook: docs/runbooks.md#banyancoapmessagesdropped
      - alert: BanyanDtlsSessionsLost
        expr: sum by (namespace) (increase(banyan_edge_coap_dtls_events_total{event="unmatched"}[15m])) > 10
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Devices keep sending on DTLS sessions that no edge has. Their values are not stored.
          runbook: docs/runbooks.md#banyandtlssessionslost
  - name: banyan-gateways
    rules:
      - alert: BanyanGatewayNotRegistered
        expr: banyan_gateway_registered == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A gateway cannot reach its NSCL, or the NSCL rejects it.
          runbook: docs/runbooks.md#banyangatewaynotregistered
      - alert: BanyanGatewayClockSkew
        expr: abs(banyan_gateway_clock_skew_seconds) > 30
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A gateway's clock is wrong, so its readings get wrong times.
          runbook: docs/runbooks.md#banyangatewayclockskew
  - name: banyan-export
    rules:
      - alert: BanyanExportStalled
        # The position advances only once per window, so its age alone says little. The second part finds an exporter that is gone.
        expr: |
          group by (namespace) (
            increase(banyan_export_failures_total[10m]) > 0 and changes(banyan_export_position_timestamp_seconds[10m]) == 0
          )
            or (
              group by (namespace) (last_over_time(banyan_export_position_timestamp_seconds[3d]))
                unless group by (namespace) (banyan_export_position_timestamp_seconds)
            )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The export makes no progress. Readings that are evicted in the meantime are not exported.
          runbook: docs/runbooks.md#banyanexportstalled
      - alert: BanyanExportGaps
        expr: sum by (namespace) (increase(banyan_export_gaps_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: Containers may have lost readings before they were exported.
          runbook: docs/runbooks.md#banyanexportgaps
  - name: banyan-programs
    rules:
      - alert: BanyanCertificateUnusable
        expr: banyan_certificate_usable == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The certificate in [{{ $labels.settings }}] cannot be reloaded. The process uses the previously loaded certificate until it exits.
          runbook: docs/runbooks.md#banyancertificateunusable
      - alert: BanyanCertificateExpires
        expr: banyan_certificate_expiry_time_seconds - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: The certificate in [{{ $labels.settings }}] expires in {{ $value | humanizeDuration }}.
          runbook: docs/runbooks.md#banyancertificateexpires
      - alert: BanyanCredentialExpires
        expr: max by (namespace, kind) (banyan_credentials_expiring) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} credentials of the kind {{ $labels.kind }} expire within a week. Their clients will then be rejected."
          runbook: docs/runbooks.md#banyancredentialexpires
      - alert: BanyanMemoryBudgetSmall
        expr: banyan_memory_used_bytes{part="page_table"} / ignoring (part) banyan_memory_budget_bytes > 0.5
        labels: {severity: warning}
        annotations:
          summary: The index of a node's stored data takes {{ $value | humanizePercentage }} of its memory budget.
          runbook: docs/runbooks.md#banyanmemorybudgetsmall
      - alert: BanyanRestarts
        # An upgrade, a rollback and a drain in a row start each node three times. A crash loop starts it far more often.
        expr: changes(banyan_process_start_time_seconds[1h]) > 5
        labels: {severity: warning}
        annotations:
          summary: A process started {{ $value }} times in the last hour.
          runbook: docs/runbooks.md#banyanrestarts
