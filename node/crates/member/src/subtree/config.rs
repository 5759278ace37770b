//! Subtree settings.

use banyan_model::{command::QueueLimits, validate::Policy};
use std::time::Duration;

/// Settings for the shards of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Maximum number of requests in flight in one subtree. Further requests are rejected as busy, so that one noisy
    /// gateway cannot starve the others. Default 512.
    pub requests_max: usize,
    /// Maximum number of requests in flight in one shard. One subtree may hold as many of these slots as remain free.
    /// Default 4,096.
    pub shard_requests_max: usize,
    /// Target latency for the writes of a shard. A slower shard counts as overloaded and admits fewer requests until
    /// its writes meet the target again. Default 1 s.
    pub write_within: Duration,
    /// Maximum number of subtree actors in one shard. While all actors have work, requests to further subtrees are
    /// rejected as busy. Default 4,096.
    pub subtrees_max: usize,
    /// Idle time after which an actor stops. Default 60 s.
    pub idle: Duration,
    /// Maximum number of concurrent listings on this node. Further listings are rejected as busy. Default 16.
    pub listings_max: usize,
    /// Maximum size in bytes of the outbox entries returned by one read. Default 1 MiB.
    pub outbox_bytes_max: usize,
    /// The operator's resource limits. `name_seed` is generated randomly for each request.
    pub policy: Policy,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            requests_max: 512,
            shard_requests_max: 4_096,
            write_within: Duration::from_secs(1),
            subtrees_max: 4_096,
            idle: Duration::from_secs(60),
            listings_max: 16,
            outbox_bytes_max: 1 << 20,
            policy: Policy {
                expiration_default_ms: 0,
                expiration_min_ms: 0,
                expiration_max_ms: 0,
                content_bytes_max: 1 << 20,
                instances_default: 0,
                instances_max: Config::INSTANCES_MAX,
                container_bytes_max: Config::CONTAINER_BYTES_MAX,
                subscriptions_per_resource_max: 1_000,
                resources_per_subtree_max: 1_000_000,
                search_strings_max: 100,
                search_string_bytes_max: 256,
                members_per_group_max: 10_000,
                m2m_pocs_per_scl_max: 32,
                list_entries_max: 1_000,
                announce_all: false,
                channel: QueueLimits { entries_max: 1_000, octets_max: 8 << 20 },
                aggregation: QueueLimits { entries_max: 1_000, octets_max: 8 << 20 },
                aggregations_per_group_max: 64,
                public_uri: None,
                name_seed: 0,
            },
        }
    }
}

impl Config {
    /// The defaults of `policy.instances_max` and `policy.container_bytes_max`.
    pub(super) const INSTANCES_MAX: i64 = 10_000_000;
    pub(super) const CONTAINER_BYTES_MAX: i64 = 16 << 30;

    /// Validates the settings.
    ///
    /// # Errors
    /// Names the setting and its requirement.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.problems().into_iter().next().map_or(Ok(()), Err)
    }

    /// Returns every setting that is out of range.
    pub(crate) fn problems(&self) -> Vec<ConfigError> {
        let counts = [
            ("requests_max", self.requests_max),
            ("shard_requests_max", self.shard_requests_max),
            ("subtrees_max", self.subtrees_max),
            ("listings_max", self.listings_max),
            ("outbox_bytes_max", self.outbox_bytes_max),
        ];
        let zero = counts.into_iter().filter(|(_, count)| *count == 0);
        let mut problems: Vec<_> =
            zero.map(|(setting, _)| ConfigError { setting, why: "must not be 0" }).collect();
        if self.write_within.is_zero() {
            problems.push(ConfigError { setting: "write_within", why: "must not be 0" });
        }
        if self.idle < Duration::from_millis(20) {
            problems.push(ConfigError { setting: "idle", why: "must be at least 20 ms" });
        }
        let Policy { expiration_min_ms: min, expiration_max_ms: max, expiration_default_ms: default, .. } =
            self.policy;
        if min < 0 || max < 0 || default < 0 {
            problems.push(ConfigError { setting: "policy", why: "expiration times must not be negative" });
        }
        if max != 0 && (min > max || default > max) {
            problems.push(ConfigError {
                setting: "policy.expiration_max_ms",
                why: "must not be below expiration_min_ms and expiration_default_ms",
            });
        }
        problems
    }
}

/// An invalid setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{setting}: {why}")]
pub struct ConfigError {
    /// The setting.
    pub setting: &'static str,
    /// The requirement.
    pub why: &'static str,
}
