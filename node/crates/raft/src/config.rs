//! The settings of all groups of a node.

use std::time::Duration;

use banyan_proto::release::Release;
use banyan_storage::GroupId;

/// The settings of a node's groups. Every member of a cluster should use the same values.
#[derive(Debug, Clone)]
pub struct Config {
    /// Interval between a leader's heartbeats. Default 200 ms.
    pub heartbeat: Duration,
    /// Minimum election timeout. Default 600 ms: enough for two heartbeats, their minimum interval and a margin.
    pub election_timeout_min: Duration,
    /// Maximum election timeout, which is also the leader's lease: a failover waits for the lease to expire, then for a
    /// random timeout. Default 1,000 ms.
    pub election_timeout_max: Duration,
    /// Number of entries after which the state is made durable and the log may be purged. Default 20,000.
    pub snapshot_after_entries: u64,
    /// Number of entries that stay in the log although the state includes them, so that a follower that was briefly
    /// offline does not need a snapshot. Default 20,000.
    pub log_keep_entries: u64,
    /// Maximum size in bytes of the entries that a group retains, not counting entries that the durable state does not
    /// include yet. While a snapshot is being sent to a member, the limit is raised to the size of the snapshot.
    /// Default 64 MiB.
    pub log_bytes_max: usize,
    /// Maximum number of proposals that one group may have in flight; more are rejected as busy. Default 4,096.
    pub proposals_in_flight_max: usize,
    /// Maximum bytes of commands that one group may have in flight; more are rejected as busy. Default 32 MiB.
    pub proposal_bytes_in_flight_max: usize,
    /// Bytes that may be queued for one peer; while the queue is full, entries stay in the log. Pass it to
    /// [`crate::Links::new`]. Default 16 MiB.
    pub link_queue_bytes_max: usize,
    /// Snapshots that this node may transfer at the same time, for all groups together. Default 2.
    pub snapshots_in_transfer_max: usize,
    /// Idle time after which a group goes to sleep, if its [`crate::Replica`] allows it; zero disables sleeping.
    /// Default 5 s.
    pub hibernate_after: Duration,
    /// The release of this node: its replicas stop at entries that need a newer one. Default: this release.
    pub release: Release,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            heartbeat: Duration::from_millis(200),
            election_timeout_min: Duration::from_millis(600),
            election_timeout_max: Duration::from_millis(1_000),
            snapshot_after_entries: 20_000,
            log_keep_entries: 20_000,
            log_bytes_max: 64 << 20,
            proposals_in_flight_max: 4_096,
            proposal_bytes_in_flight_max: 32 << 20,
            link_queue_bytes_max: 16 << 20,
            snapshots_in_transfer_max: 2,
            hibernate_after: Duration::from_secs(5),
            release: Release::this(),
        }
    }
}

impl Config {
    /// Validates the settings.
    ///
    /// # Errors
    /// Names the invalid setting and its requirement.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let refuse = |setting, reason: String| Err(ConfigError { setting, reason });
        if self.heartbeat < Duration::from_millis(10) {
            return refuse("heartbeat", "must be at least 10 ms".to_owned());
        }
        // openraft skips a heartbeat if an acknowledged append makes it unnecessary. The rest allows for a late timer.
        let quiet = self.heartbeat * 2 + self.heartbeat * 13 / 64;
        if self.election_timeout_min <= quiet {
            let least = quiet.as_millis() + 1;
            return refuse(
                "election_timeout_min",
                format!("must be at least {least} ms with this heartbeat"),
            );
        }
        if self.election_timeout_max <= self.election_timeout_min {
            return refuse("election_timeout_max", "must be greater than election_timeout_min".to_owned());
        }
        // A group can sleep only after its members have acknowledged a heartbeat, which must fit into the idle time.
        if !self.hibernate_after.is_zero() && self.hibernate_after < self.heartbeat * 2 {
            return refuse("hibernate_after", "must be 0, or at least two heartbeats".to_owned());
        }
        for (setting, value) in [
            ("snapshot_after_entries", self.snapshot_after_entries),
            ("log_bytes_max", self.log_bytes_max as u64),
            ("proposals_in_flight_max", self.proposals_in_flight_max as u64),
            ("proposal_bytes_in_flight_max", self.proposal_bytes_in_flight_max as u64),
            ("link_queue_bytes_max", self.link_queue_bytes_max as u64),
            ("snapshots_in_transfer_max", self.snapshots_in_transfer_max as u64),
        ] {
            if value == 0 {
                return refuse(setting, "must not be 0".to_owned());
            }
        }
        Ok(())
    }

    /// Returns how long a group may go without leader contact before it counts as leaderless. A normal election has
    /// finished by then, even if its first round elected no leader.
    pub(crate) fn leaderless_after(&self) -> Duration {
        self.election_timeout_max * 3
    }

    /// Returns the smallest number of entries that is worth a purge.
    pub(crate) fn purge_batch(&self) -> u64 {
        (self.snapshot_after_entries / 4).clamp(1, 4_096)
    }

    /// Returns the settings of openraft, all of them explicit.
    pub(crate) fn to_openraft(&self, group: GroupId) -> Result<openraft::Config, ConfigError> {
        self.validate()?;
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let config = openraft::Config {
            // Only used in log messages.
            cluster_name: format!("group-{group}"),
            heartbeat_interval: ms(self.heartbeat),
            // An acknowledged append also counts as a heartbeat, so a busy group sends no heartbeats.
            heartbeat_min_interval: Some(ms(self.heartbeat)),
            election_timeout_min: ms(self.election_timeout_min),
            election_timeout_max: ms(self.election_timeout_max),
            // Only passed to this crate's snapshot transfer, which has its own timeout for each step.
            install_snapshot_timeout: 600_000,
            snapshot_max_chunk_size: 256 << 10,
            // Log reads reach their byte limit before this limit.
            max_payload_entries: 1_024,
            max_append_entries: Some(4_096),
            // A follower gets entries as long as the log has them, which is far cheaper than a snapshot.
            replication_lag_threshold: u64::MAX / 2,
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(self.snapshot_after_entries),
            // `reclaim` decides how much of the log is kept.
            max_in_snapshot_log_to_keep: u64::MAX,
            purge_batch_size: 1,
            // Larger than the number of proposals in flight, so that queueing a proposal never blocks.
            api_channel_size: Some(2 * self.proposals_in_flight_max as u64 + 1_024),
            // All waiting proposals go into one append. No linger time is needed, because proposals accumulate during
            // the previous fsync.
            api_batch_capacity: Some(4_096),
            api_batch_linger_ms: Some(0),
            notification_channel_size: Some(65_536),
            state_machine_channel_size: Some(1_024),
            enable_unbounded_state_machine_buffer: Some(false),
            // `reads.rs` checks the lease itself.
            enable_local_lease_read: Some(false),
            enable_relaxed_read: Some(false),
            // openraft's own statistics are disabled.
            log_stage_capacity: Some(1),
            // Entries are sent to followers while the leader is still writing them to disk. This lowers the latency and
            // saves about 4 % of the CPU time of a write.
            broadcast_submitted_on_append: Some(true),
            enable_tick: true,
            enable_heartbeat: true,
            // `Groups` enables elections once every lease that this replica may have granted has expired.
            enable_elect: false,
            // A leader that is no longer a member steps down immediately.
            removed_leader_step_down: openraft::Config::default().removed_leader_step_down,
            // A leader without a quorum rejects proposals, and rejects reads once its lease expires, so it need not
            // step down.
            quorum_loss_probe_interval: None,
            // A rejoining replica must not depose a working leader.
            enable_pre_vote: Some(true),
            // Only used if the network defines no backoff; ours does.
            backoff: Some("100ms 200ms ...400ms".to_owned()),
            reset_backoff_on_transfer_leader: Some(true),
            // A follower that has lost entries gets them again; `reversion.rs` reports it.
            allow_log_reversion: Some(true),
            // A restarted leader waits for its turn to campaign, like any other replica.
            enable_leader_restore: Some(false),
        };
        config.validate().map_err(|error| ConfigError { setting: "raft", reason: error.to_string() })
    }
}

/// An invalid setting.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
#[error("{setting}: {reason}")]
pub struct ConfigError {
    /// The field of [`Config`].
    pub setting: &'static str,
    /// The requirement that it violates.
    pub reason: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_accepted_by_us_and_by_openraft() {
        let config = Config::default();
        assert_eq!(config.validate(), Ok(()));
        assert!(config.to_openraft(GroupId(1)).is_ok());
    }

    #[test]
    fn a_validation_error_names_the_setting() {
        let mut config = Config { election_timeout_min: Duration::from_millis(440), ..Config::default() };
        let refused = config.validate().expect_err("two heartbeats and a tick take longer");
        assert_eq!(refused.to_string(), "election_timeout_min: must be at least 441 ms with this heartbeat");

        config.election_timeout_min = config.election_timeout_max;
        assert_eq!(config.validate().expect_err("no range to randomize in").setting, "election_timeout_max");
    }
}
