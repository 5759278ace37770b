//! Request router settings.

use banyan_model::{command::QueueLimits, deferred};
use std::time::Duration;

/// Limits and timeouts for a node's requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Maximum number of submissions awaiting a response at this node; more are rejected as busy. Default 16,384.
    pub requests_max: usize,
    /// Maximum margin by which a response precedes its deadline; the margin is otherwise a tenth of the remaining time.
    /// Default 50 ms.
    pub margin_max: Duration,
    /// Delay after which a rejected submission may be retried. Default 200 ms.
    pub retry_after: Duration,
    /// Confirm leadership with a quorum before each read, so that even a machine that was frozen cannot return stale
    /// state. Costs one round trip between nodes. Default false: the leader relies on its lease.
    pub majority_reads: bool,
    /// Maximum number of members of a root collection in one response to a client that cannot request pages, such as
    /// groups and other parts of the cluster itself. Default 20,000.
    pub members_max: usize,
    /// Maximum number of shards that this node reads concurrently for one listing or discovery. Default 4.
    pub gather_per_node_max: usize,
    /// Maximum number of nodes queried concurrently for one listing or discovery. Default 1,024.
    pub gather_max: usize,
    /// Maximum number of concurrent subrequests in one group fan-out. Default 32.
    pub fan_out_concurrency: usize,
    /// Maximum number of concurrent subrequests in all fan-outs on this node. Default 512.
    pub fan_out_node_concurrency: usize,
    /// Maximum number of fan-outs that this node tracks so that none expands a group twice; further fan-outs are
    /// rejected. Default 16,384.
    pub fan_outs_max: usize,
    /// Maximum bytes of member responses in one aggregated response. Default 8 MiB.
    pub fan_out_bytes_max: usize,
    /// Maximum number of members of a group. Default 10,000.
    pub group_members_max: usize,
    /// `http(s)://host[:port]` at which group members on other SCLs notify an aggregation on this SCL. Default:
    /// `http://` and the first authority. If neither is set, members notify the final contact directly.
    pub public_uri: Option<String>,
    /// SCL-ID of the registered SCL that receives requests for SCLs that are not registered here. Default: none, and
    /// such requests fail with NOT_FOUND. Only for a single-shard cluster.
    pub others_by: Option<String>,
    /// Maximum number of addresses in a discovery response, regardless of the requested maxSize. Default 1,000.
    pub discovered_max: usize,
    /// Time for which an accessRight from another shard may be cached, counted from the query to its owner. A
    /// revocation takes effect everywhere within this time. Default 1 s.
    pub rights_lease: Duration,
    /// Time for which an accessRight from another SCL, or a failure to retrieve it, may be cached. Default 10 s.
    pub rights_elsewhere_lease: Duration,
    /// Timeout for retrieving an accessRight from its owner. Default 3 s, because a failover takes less than 2 s.
    pub rights_timeout: Duration,
    /// Maximum number of cached accessRights from other shards. Default 10,000.
    pub rights_max: usize,
    /// Maximum number of long polls waiting at this node, in addition to `requests_max`; more are rejected. Default
    /// 16,384.
    pub polls_max: usize,
    /// Maximum number of container watches at this node: live streams, and reads of stored messages for MQTT
    /// subscribers. Default 65,536.
    pub observers_max: usize,
    /// Maximum number of long polls waiting at one channel; more are rejected. Default 4.
    pub polls_per_channel_max: usize,
    /// Time after which a polled but unacknowledged message is redelivered. Default 5 s.
    pub poll_redelivery: Duration,
    /// Time for which the response to an asynchronous request is retained for clients that repeat the request. Default
    /// 300 s.
    pub async_lifetime: Duration,
    /// Limits for stored asynchronous requests and their responses; more are rejected. Default: 1,000 requests and 8
    /// MiB per requestingEntity, 100,000 requests and 256 MiB per shard.
    pub async_limits: deferred::Limits,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            requests_max: 16_384,
            margin_max: Duration::from_millis(50),
            retry_after: Duration::from_millis(200),
            majority_reads: false,
            members_max: 20_000,
            gather_per_node_max: 4,
            gather_max: 1_024,
            fan_out_concurrency: 32,
            fan_out_node_concurrency: 512,
            fan_outs_max: 16_384,
            fan_out_bytes_max: 8 << 20,
            group_members_max: 10_000,
            public_uri: None,
            others_by: None,
            discovered_max: 1_000,
            rights_lease: Duration::from_secs(1),
            rights_elsewhere_lease: Duration::from_secs(10),
            rights_timeout: Duration::from_secs(3),
            rights_max: 10_000,
            polls_max: 16_384,
            observers_max: 65_536,
            polls_per_channel_max: 4,
            poll_redelivery: Duration::from_secs(5),
            async_lifetime: Duration::from_secs(300),
            async_limits: deferred::Limits {
                entity: QueueLimits { entries_max: 1_000, octets_max: 8 << 20 },
                shard: QueueLimits { entries_max: 100_000, octets_max: 256 << 20 },
            },
        }
    }
}

impl Config {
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
            ("members_max", self.members_max),
            ("gather_per_node_max", self.gather_per_node_max),
            ("gather_max", self.gather_max),
            ("fan_out_concurrency", self.fan_out_concurrency),
            ("fan_out_node_concurrency", self.fan_out_node_concurrency),
            ("fan_outs_max", self.fan_outs_max),
            ("fan_out_bytes_max", self.fan_out_bytes_max),
            ("group_members_max", self.group_members_max),
            ("discovered_max", self.discovered_max),
            ("rights_max", self.rights_max),
            ("polls_max", self.polls_max),
            ("observers_max", self.observers_max),
            ("polls_per_channel_max", self.polls_per_channel_max),
        ];
        let times = [
            ("retry_after", self.retry_after),
            ("rights_lease", self.rights_lease),
            ("rights_elsewhere_lease", self.rights_elsewhere_lease),
            ("rights_timeout", self.rights_timeout),
            ("poll_redelivery", self.poll_redelivery),
            ("async_lifetime", self.async_lifetime),
        ];
        let zero = counts.into_iter().filter(|(_, count)| *count == 0).map(|(setting, _)| setting);
        let zero =
            zero.chain(times.into_iter().filter(|(_, time)| time.is_zero()).map(|(setting, _)| setting));
        zero.map(|setting| ConfigError { setting, why: "must not be 0" }).collect()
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
