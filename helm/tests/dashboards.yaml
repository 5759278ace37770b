# Source of the Grafana dashboards. `helm/check --bless` generates the chart's files/dashboards from it (dashboards.py).
#
# `variables` maps each filter to the metric whose label provides its choices. `$labels` in an expression expands to the selection.
# `lines` maps legends to expressions. `number` is a single value, which turns red at `red_from`. Units are Grafana's.

cluster:
  title: Banyan cluster
  variables: {namespace: banyan_build_info}
  panels:
    - title: Nodes not ready
      about: Each node's /readyz endpoint reports the reason.
      unit: short
      red_from: 1
      number: count(banyan_ready{$labels} == 0) or vector(0)
    - title: Groups without a leader
      about: The highest count that any node reports. Requests to these groups fail with 503.
      unit: short
      red_from: 1
      number: max(banyan_groups{$labels, role="Candidate"})
    - title: Unresponsive replicas
      about: A shard may become unavailable if another of its replicas fails.
      unit: short
      red_from: 1
      number: sum(banyan_group_silent_voters{$labels})
    - title: Requests
      about: Requests over mIa and mId, summed across all edges.
      unit: reqps
      number: sum(rate(banyan_edge_requests_total{$labels}[$__rate_interval]))
    - title: 5xx responses
      about: Share of all requests.
      unit: percentunit
      red_from: 0.01
      number: |-
        sum(rate(banyan_edge_requests_total{$labels, status=~"5.."}[$__rate_interval]))
          / sum(rate(banyan_edge_requests_total{$labels}[$__rate_interval]))
    - title: Oldest notification
      about: How long the oldest queued notification has waited for its contact.
      unit: s
      red_from: 3600
      number: max(banyan_outbox_oldest_age_seconds{$labels})
    - title: Requests
      about: Requests from devices, applications and gateways.
      unit: reqps
      stacked: true
      lines:
        '{{reference_point}} {{method}}': sum by (reference_point, method) (rate(banyan_edge_requests_total{$labels}[$__rate_interval]))
    - title: Non-2xx responses
      about: '429: a client exceeded its rate limit. 503: overload, or no leader.'
      unit: reqps
      stacked: true
      lines:
        '{{status}}': sum by (status) (rate(banyan_edge_requests_total{$labels, status!~"2.."}[$__rate_interval]))
    - title: Requests without a result from the cluster
      about: 'busy: overload. unavailable: no leader. unknown: the request may have been applied.'
      unit: reqps
      stacked: true
      lines:
        '{{why}}': sum by (why) (rate(banyan_edge_unanswered_total{$labels}[$__rate_interval]))
    - title: Write latency (p99)
      about: The stages of a write, from the outermost to the innermost. Each includes the next, so a gap between two lines shows where the time is spent.
      unit: s
      lines:
        edge: histogram_quantile(0.99, sum by (le) (rate(banyan_edge_request_seconds_bucket{$labels, method!="GET"}[$__rate_interval])))
        write: histogram_quantile(0.99, sum by (le) (rate(banyan_request_write_seconds_bucket{$labels}[$__rate_interval])))
        commit: histogram_quantile(0.99, sum by (le) (rate(banyan_request_commit_seconds_bucket{$labels}[$__rate_interval])))
        log sync: histogram_quantile(0.99, sum by (le) (rate(banyan_log_write_seconds_bucket{$labels}[$__rate_interval])))
    - title: Read latency (p99)
      about: Excludes long polls.
      unit: s
      lines:
        edge: histogram_quantile(0.99, sum by (le) (rate(banyan_edge_request_seconds_bucket{$labels, method="GET"}[$__rate_interval])))
        node: histogram_quantile(0.99, sum by (le) (rate(banyan_request_read_seconds_bucket{$labels}[$__rate_interval])))
    - title: Leaders
      about: Number of shards that each node leads. Leaders should be spread evenly.
      unit: short
      stacked: true
      lines:
        '{{instance}}': banyan_groups{$labels, role="Leader"}
    - title: Pending deliveries
      about: Queued notifications, announcements and responses, by the node that leads their shard.
      unit: short
      stacked: true
      lines:
        '{{instance}}': banyan_outbox_entries{$labels}
    - title: CPU usage
      about: Cores in use.
      unit: short
      lines:
        '{{instance}}': rate(banyan_process_cpu_seconds_total{$labels}[$__rate_interval])
    - title: Memory
      about: Resident set size.
      unit: bytes
      lines:
        '{{instance}}': banyan_process_resident_bytes{$labels}

edges:
  title: Banyan edges
  variables: {namespace: banyan_edge_ready, instance: banyan_edge_ready}
  panels:
    - title: Requests
      about: Requests per edge. The load should be even.
      unit: reqps
      stacked: true
      lines:
        '{{instance}}': sum by (instance) (rate(banyan_edge_requests_total{$labels}[$__rate_interval]))
    - title: Request latency
      about: All methods, excluding long polls.
      unit: s
      lines:
        p50: histogram_quantile(0.5, sum by (le) (rate(banyan_edge_request_seconds_bucket{$labels}[$__rate_interval])))
        p90: histogram_quantile(0.9, sum by (le) (rate(banyan_edge_request_seconds_bucket{$labels}[$__rate_interval])))
        p99: histogram_quantile(0.99, sum by (le) (rate(banyan_edge_request_seconds_bucket{$labels}[$__rate_interval])))
    - title: Requests in flight
      about: Includes long polls.
      unit: short
      lines:
        '{{instance}}': banyan_edge_requests_in_flight{$labels}
    - title: Rejected by limit
      about: Rejections, by the setting whose limit was exceeded.
      unit: reqps
      stacked: true
      lines:
        '{{limit}}': sum by (limit) (rate(banyan_edge_refused_total{$labels}[$__rate_interval])) > 0
    - title: Non-2xx responses
      about: By status code.
      unit: reqps
      stacked: true
      lines:
        '{{status}}': sum by (status) (rate(banyan_edge_requests_total{$labels, status!~"2.."}[$__rate_interval]))
    - title: Connections
      about: By listener. Connections on mId listeners are gateway sessions.
      unit: short
      stacked: true
      lines:
        '{{listener}}': sum by (listener) (banyan_edge_connections{$labels})
    - title: Unsuccessful handshakes
      about: 'failed: wrong certificates or keys. abandoned: the peer disconnected or timed out.'
      unit: reqps
      stacked: true
      lines:
        '{{listener}} {{result}}': sum by (listener, result) (rate(banyan_edge_handshakes_total{$labels, result!="done"}[$__rate_interval]))
    - title: Deliveries
      about: Notifications, by the contact's response.
      unit: reqps
      stacked: true
      lines:
        '{{result}}': sum by (result) (rate(banyan_edge_deliveries_total{$labels}[$__rate_interval]))
    - title: Certificate expiry
      about: Days until each certificate expires, by settings section.
      unit: d
      lines:
        '{{settings}}': min by (settings) (banyan_certificate_expiry_time_seconds{$labels} - time()) / 86400

storage:
  title: Banyan storage
  variables: {namespace: banyan_ready, instance: banyan_ready}
  panels:
    - title: Free disk space
      about: Add capacity when free space falls below 2 GiB or below a third of the stored data.
      unit: bytes
      lines:
        '{{instance}}': banyan_disk_free_bytes{$labels}
    - title: Disk usage
      about: The Raft log has a size limit. The state contains the data that devices store.
      unit: bytes
      lines:
        '{{instance}} state': sum by (instance) (banyan_state_disk_bytes{$labels})
        '{{instance}} log': sum by (instance) (banyan_log_disk_bytes{$labels})
    - title: Write amplification
      about: Bytes written to disk per byte of log entries. Includes the log, the state and the overhead of the storage engines.
      unit: short
      lines:
        '{{instance}}': |-
          rate(banyan_process_written_bytes_total{$labels}[$__rate_interval])
            / (rate(banyan_log_entry_bytes_total{$labels}[$__rate_interval]) > 0)
    - title: Log sync latency (p99)
      about: Every write waits for a log sync on a quorum.
      unit: s
      lines:
        '{{instance}}': histogram_quantile(0.99, sum by (instance, le) (rate(banyan_log_write_seconds_bucket{$labels}[$__rate_interval])))
    - title: Log syncs
      about: Syncs per second.
      unit: ops
      lines:
        '{{instance}}': rate(banyan_log_syncs_total{$labels}[$__rate_interval])
    - title: Entries per log sync
      about: Batches grow with the write load.
      unit: short
      lines:
        '{{instance}}': |-
          rate(banyan_log_batch_entries_sum{$labels}[$__rate_interval])
            / (rate(banyan_log_batch_entries_count{$labels}[$__rate_interval]) > 0)
    - title: State flush latency (p99)
      about: Requests do not wait for state flushes unless the in-memory buffer is full.
      unit: s
      lines:
        '{{instance}}': histogram_quantile(0.99, sum by (instance, le) (rate(banyan_state_write_seconds_bucket{$labels}[$__rate_interval])))
    - title: Unflushed data
      about: Data in memory that is not yet on disk. Limited by storage.overlay_bytes_max and storage.log_queue_bytes_max.
      unit: bytes
      lines:
        '{{instance}} state': banyan_overlay_bytes{$labels}
        '{{instance}} log': banyan_log_queue_bytes{$labels}
    - title: Write stalls
      about: Writes that waited for a state flush. A sustained rate above zero means that the disk is too slow.
      unit: ops
      lines:
        '{{instance}}': rate(banyan_overlay_waits_total{$labels}[$__rate_interval])

shard:
  title: Banyan shard
  variables: {namespace: banyan_group_term, group: banyan_group_term}
  panels:
    - title: Unresponsive replicas
      about: As reported by the leader. The legend shows which node was the leader at the time.
      unit: short
      lines:
        '{{instance}} (leader)': banyan_group_silent_voters{$labels}
    - title: Term
      about: The term increases with each election. All replicas should have the same term.
      unit: short
      lines:
        '{{instance}}': banyan_group_term{$labels}
    - title: Entries applied
      about: Writes per second to this shard, on each replica.
      unit: ops
      lines:
        '{{instance}}': rate(banyan_group_applied_index{$labels}[$__rate_interval])
    - title: Lag
      about: Committed entries that a replica has not applied.
      unit: short
      lines:
        '{{instance}}': scalar(max(banyan_group_committed_index{$labels})) - banyan_group_applied_index{$labels}
    - title: Proposals in flight
      about: Writes that are being appended to the log. Limited by raft.proposals_in_flight_max.
      unit: short
      lines:
        '{{instance}}': banyan_group_proposals_in_flight{$labels}
    - title: Snapshots installed
      about: A replica receives a snapshot when it is new, or when it needs entries that are no longer in the log.
      unit: short
      lines:
        '{{instance}}': increase(banyan_group_snapshots_installed_total{$labels}[$__rate_interval])
