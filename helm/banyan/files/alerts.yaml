# Rules for Prometheus. docs/runbooks.md has a section for each.
#
# What a program tells ends with it, and so would each alert about it. So some look for who has told something within three days and does not now.
# Of a disk nodes tell, and gateways, which alone tell whether they are registered; `up` does not say what it is about.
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
          summary: No node tells anything any more. Without nodes nothing is served.
          runbook: docs/runbooks.md#banyanallnodesdown
      - alert: BanyanNodeDown
        expr: up == 0 and on (namespace, job, instance) last_over_time(banyan_disk_well[3d])
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer. If one more node is lost, shards may stop."
          runbook: docs/runbooks.md#banyannodedown
      - alert: BanyanNodeNotReady
        expr: banyan_ready == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot do its part. Its /readyz says why."
          runbook: docs/runbooks.md#banyannodenotready
      - alert: BanyanNoLeader
        expr: banyan_groups{role="Candidate"} > 0
        # Longer than two scrapes are apart: an election may be under way in one of them.
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} groups of {{ $labels.instance }} have no leader. Their requests are answered 503."
          runbook: docs/runbooks.md#banyannoleader
      - alert: BanyanClockWrong
        expr: abs(banyan_clock_offset_seconds) >= 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.member }} differs from the others by {{ $value | humanizeDuration }}. New resources get its time."
          runbook: docs/runbooks.md#banyanclockwrong
      - alert: BanyanReplicaSilent
        # One alert for all groups, and none where BanyanNodeDown names the node.
        expr: |
          count by (namespace) (banyan_group_silent_voters > 0)
            unless on (namespace) (
              up == 0 and on (namespace, job, instance) last_over_time(banyan_disk_well[3d])
                unless on (namespace, instance) last_over_time(banyan_gateway_registered[3d])
            )
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Replicas of {{ $value }} groups do not answer their leaders. If one more is lost, these groups may stop."
          runbook: docs/runbooks.md#banyanreplicasilent
      - alert: BanyanReplicaStopped
        expr: banyan_group_stopped == 1
        labels: {severity: critical}
        annotations:
          summary: The replica of group {{ $labels.group }} stopped and serves no more until its node is restarted.
          runbook: docs/runbooks.md#banyanreplicastopped
      - alert: BanyanReplicaBehind
        expr: banyan_group_committed_index - banyan_group_applied_index > 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The replica of group {{ $labels.group }} does not catch up.
          runbook: docs/runbooks.md#banyanreplicabehind
      - alert: BanyanLeadersChange
        expr: changes(banyan_group_term[15m]) > 10
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.group }} had {{ $value }} elections in a quarter of an hour.
          runbook: docs/runbooks.md#banyanleaderschange
      - alert: BanyanDiskTooSlow
        expr: |
          rate(banyan_overlay_waits_total[5m]) > 0
            or histogram_quantile(0.9, rate(banyan_log_write_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Writes wait for a node's disk.
          runbook: docs/runbooks.md#banyandisktooslow
      - alert: BanyanDiskNotWell
        expr: banyan_disk_well == 0
        labels: {severity: critical}
        annotations:
          summary: A node's disk is nearly full or does not answer. The node leads nothing.
          runbook: docs/runbooks.md#banyandisknotwell
      - alert: BanyanDiskFills
        expr: banyan_disk_free_bytes < banyan_disk_bytes / 3 or banyan_disk_free_bytes < 2147483648
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize1024 }}B are free on a node's disk."
          runbook: docs/runbooks.md#banyandiskfills
      - alert: BanyanNoEdges
        expr: banyan_edges == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No edge takes deliveries of a node. Notifications wait.
          runbook: docs/runbooks.md#banyannoedges
      - alert: BanyanNotificationsWait
        expr: banyan_outbox_oldest_age_seconds > 3600
        for: 5m
        labels: {severity: info}
        annotations:
          summary: A contact has not taken its notifications for {{ $value | humanizeDuration }}.
          runbook: docs/runbooks.md#banyannotificationswait
      - alert: BanyanSubscribersLost
        expr: increase(banyan_deliveries_total{result="given_up"}[1h]) > 0
        labels: {severity: info}
        annotations:
          summary: Contacts did not answer for so long that their subscriptions ended.
          runbook: docs/runbooks.md#banyansubscriberslost
  - name: banyan-edges
    rules:
      - alert: BanyanAllEdgesDown
        expr: group by (namespace) (last_over_time(banyan_edge_ready[3d])) unless on (namespace) (banyan_edge_ready == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No edge takes requests. Devices and applications are not served.
          runbook: docs/runbooks.md#banyanalledgesdown
      - alert: BanyanEdgeDown
        expr: up == 0 and on (namespace, job, instance) last_over_time(banyan_edge_ready[3d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer. Other edges serve, if there are any."
          runbook: docs/runbooks.md#banyanedgedown
      - alert: BanyanEdgeNotReady
        expr: banyan_edge_ready == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: An edge takes no requests. Its /readyz says why.
          runbook: docs/runbooks.md#banyanedgenotready
      - alert: BanyanRequestsRefused
        expr: |
          sum by (namespace) (rate(banyan_edge_requests_total{status="503"}[5m]))
            > 0.01 * sum by (namespace) (rate(banyan_edge_requests_total[5m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: More than one request in a hundred is answered 503.
          runbook: docs/runbooks.md#banyanrequestsrefused
      - alert: BanyanRequestsSlow
        expr: |
          histogram_quantile(0.99, sum by (namespace, le) (rate(banyan_edge_request_seconds_bucket{reference_point!="dIa"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: One request in a hundred takes longer than {{ $value | humanizeDuration }}.
          runbook: docs/runbooks.md#banyanrequestsslow
      - alert: BanyanInternalErrors
        expr: sum by (namespace) (increase(banyan_edge_requests_total{status="500"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Requests are answered 500.
          runbook: docs/runbooks.md#banyaninternalerrors
      - alert: BanyanRevocationsNotHeard
        expr: banyan_edge_mid_closures_age_seconds > 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: An edge does not hear which keys are revoked.
          runbook: docs/runbooks.md#banyanrevocationsnotheard
      - alert: BanyanHandshakesFail
        expr: |
          sum by (namespace) (rate(banyan_edge_handshakes_total{listener=~"mid.*", result="failed"}[10m]))
            > sum by (namespace) (rate(banyan_edge_handshakes_total{listener=~"mid.*", result="done"}[10m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More gateways fail to connect than succeed.
          runbook: docs/runbooks.md#banyanhandshakesfail
      - alert: BanyanAuditLost
        expr: increase(banyan_edge_audit_lost_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Refusals on mId come faster than the audit log takes them.
          runbook: docs/runbooks.md#banyanauditlost
      - alert: BanyanDeviceSessionsFail
        expr: |
          sum by (namespace) (rate(banyan_edge_device_sessions_total{result!="done"}[1h]))
            > 0.1 * sum by (namespace) (rate(banyan_edge_device_sessions_total[1h]))
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: More than one in ten sessions of managed devices fails.
          runbook: docs/runbooks.md#banyandevicesessionsfail
      - alert: BanyanCoapMessagesDropped
        expr: |
          sum by (namespace) (rate(banyan_edge_coap_messages_total{result="dropped"}[15m]))
            > 0.1 * sum by (namespace) (rate(banyan_edge_coap_messages_total[15m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: More than one in ten messages of CoAP gets no answer.
          runbook: docs/runbooks.md#banyancoapmessagesdropped
  - name: banyan-gateways
    rules:
      - alert: BanyanGatewayNotRegistered
        expr: banyan_gateway_registered == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A gateway does not reach its NSCL, or is refused there.
          runbook: docs/runbooks.md#banyangatewaynotregistered
  - name: banyan-programs
    rules:
      - alert: BanyanCertificateUnusable
        expr: banyan_certificate_usable == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The certificate of [{{ $labels.settings }}] cannot be read again. What was read before is used until the program ends.
          runbook: docs/runbooks.md#banyancertificateunusable
      - alert: BanyanCertificateExpires
        expr: banyan_certificate_expiry_time_seconds - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: The certificate of [{{ $labels.settings }}] expires in {{ $value | humanizeDuration }}.
          runbook: docs/runbooks.md#banyancertificateexpires
      - alert: BanyanRestarts
        # An upgrade, a rollback and a drain in a row are three starts of each node. A program that fails is started again and again.
        expr: changes(banyan_process_start_time_seconds[1h]) > 5
        labels: {severity: warning}
        annotations:
          summary: A program was started {{ $value }} times within an hour.
          runbook: docs/runbooks.md#banyanrestarts
