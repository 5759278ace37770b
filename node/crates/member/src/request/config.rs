//! Settings of the front desk.

use banyan_model::{command::QueueLimits, deferred};
use std::time::Duration;

/// Limits and times for the requests of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Maximum number of submissions that wait for an answer at this node; more are refused as busy. Default 16,384.
    pub requests_max: usize,
    /// Time by which an answer precedes its deadline: a tenth of the remaining time, but at most this. Default 50 ms.
    pub margin_max: Duration,
    /// Time after which a refused submission may be repeated. Default 200 ms.
    pub retry_after: Duration,
    /// Each read asks a majority of the shard's replicas first, so that not even a machine that was frozen answers with old
    /// state. Costs a round between nodes. Default false: a leader trusts its clock.
    pub majority_reads: bool,
    /// Maximum number of members of a root collection in one response to a client that cannot request pages, such as
    /// groups and other parts of the cluster itself. Default 20,000.
    pub members_max: usize,
    /// Maximum number of shards that this node searches at once for one discovery. Default 4.
    pub gather_per_node_max: usize,
    /// Maximum number of nodes queried at once for a listing or a discovery. Default 1,024.
    pub gather_max: usize,
    /// Maximum number of members that one fan-out of a group addresses at once. Default 32.
    pub fan_out_concurrency: usize,
    /// Maximum number of members that all fan-outs of this node address at once. Default 512.
    pub fan_out_node_concurrency: usize,
    /// Maximum number of fan-outs that this node remembers, so that no group is expanded twice in one of them; further
    /// ones are refused. Default 16,384.
    pub fan_outs_max: usize,
    /// Maximum octets of members' responses in one aggregated response. Default 8 MiB.
    pub fan_out_bytes_max: usize,
    /// Maximum number of members of a group. Default 10,000.
    pub group_members_max: usize,
    /// `http(s)://host[:port]` of this SCL for other SCLs, where members of a group notify an aggregation. Default:
    /// `http://` and the first authority. Without both they notify the final contact directly.
    pub public_uri: Option<String>,
    /// SCL-ID of the registered SCL that receives requests for SCLs that are not registered here. Default: none, and
    /// such requests are answered with NOT_FOUND. Only for a cluster of one shard.
    pub others_by: Option<String>,
    /// Maximum number of addresses in a discovery response, whatever maxSize it asks for. Default 1,000.
    pub discovered_max: usize,
    /// Time that a right from another shard may be cached, counted from the query to its owner. A revocation takes
    /// effect everywhere within it. Default 1 s.
    pub rights_lease: Duration,
    /// Time that a right from another SCL, or a failure to retrieve it, may be cached. Default 10 s.
    pub rights_elsewhere_lease: Duration,
    /// Time limit for retrieving a right from its owner. Default 3 s: a failover takes less than two.
    pub rights_timeout: Duration,
    /// Maximum number of cached rights from other shards. Default 10,000.
    pub rights_max: usize,
    /// Maximum number of long polls waiting at this node, in addition to the requests; more are refused. Default
    /// 16,384.
    pub polls_max: usize,
    /// Maximum number of observers of containers at this node: live streams and subscriptions that edges serve. Default
    /// 65,536.
    pub observers_max: usize,
    /// Maximum number of long polls waiting at one channel; more are refused. Default 4.
    pub polls_per_channel_max: usize,
    /// Time after which a message that a poll received without confirming it is handed out again. Default 5 s.
    pub poll_redelivery: Duration,
    /// Time that the response to an asynchronous request is kept for clients that repeat the request. Default 300 s.
    pub async_lifetime: Duration,
    /// Limits for stored asynchronous requests and their responses; more are refused. Default: 1,000 with 8 MiB for a
    /// requestingEntity, 100,000 with 256 MiB in a shard.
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
    /// Refuses invalid settings.
    ///
    /// # Errors
    /// Names the setting and its requirement.
    pub fn validate(&self) -> Result<(), ConfigError> {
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
        match { zero }.next() {
            Some(setting) => Err(ConfigError { setting, why: "must not be 0" }),
            None => Ok(()),
        }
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
