//! Sections of the settings file whose keys set fields of a module's own `Config`.

use crate::{delivery, directory, request, subtree};
use banyan_model::validate::Policy;
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Describes a key of a section, so that tests can compare it with the documentation and the Helm chart.
#[derive(Clone, Copy, Debug)]
pub struct SectionKey {
    /// Name in the file.
    pub name: &'static str,
    /// Type of the value.
    pub value_type: ValueType,
    /// The doc comment, which states the default.
    pub comment: &'static str,
}

/// Type of a value in a section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum ValueType {
    Integer,
    Boolean,
}

/// Defines a section of the file: each key with its default, and the field of the module's `Config` that it sets.
macro_rules! section {
    (@type u32) => { ValueType::Integer };
    (@type u64) => { ValueType::Integer };
    (@type bool) => { ValueType::Boolean };
    // The module's `Config` has no field for this key, so `ValidConfig` holds it.
    (@set $config:ident, $value:expr,) => {};
    (@set $config:ident, $value:expr, $($to:ident).+) => {
        if let Some(value) = $value {
            $config.$($to).+ = Setting::new(value).into();
        }
    };
    (
        $(#[$outer:meta])*
        $name:ident = $room:path {
            $($(#[doc = $comment:literal])* $key:ident: $kind:ident $($to:ident).*),* $(,)?
        }
    ) => {
        $(#[$outer])*
        #[derive(Clone, Debug, Default, Deserialize, Serialize, DocumentedFields)]
        #[serde(deny_unknown_fields, default)]
        pub struct $name {
            $($(#[doc = $comment])* pub $key: Option<$kind>,)*
        }

        impl $name {
            /// All keys of the section.
            pub const KEYS: &'static [SectionKey] = &[$(SectionKey {
                name: stringify!($key),
                value_type: section!(@type $kind),
                comment: concat!($($comment),*).trim_ascii(),
            }),*];

            pub(super) fn over(&self, mut room: $room) -> $room {
                $(section!(@set room, self.$key, $($to).*);)*
                room
            }
        }
    };
}

/// A number as written in the file; durations are in milliseconds.
struct Setting(u64);

impl Setting {
    fn new(value: impl Into<u64>) -> Setting {
        Setting(value.into())
    }
}

impl From<Setting> for Duration {
    fn from(setting: Setting) -> Duration {
        Duration::from_millis(setting.0)
    }
}

impl From<Setting> for u64 {
    fn from(setting: Setting) -> u64 {
        setting.0
    }
}

impl From<Setting> for usize {
    fn from(setting: Setting) -> usize {
        usize::try_from(setting.0).unwrap_or(usize::MAX)
    }
}

impl From<Setting> for u32 {
    fn from(setting: Setting) -> u32 {
        u32::try_from(setting.0).unwrap_or(u32::MAX)
    }
}

impl From<Setting> for bool {
    fn from(setting: Setting) -> bool {
        setting.0 != 0
    }
}

impl From<Setting> for i64 {
    fn from(setting: Setting) -> i64 {
        i64::try_from(setting.0).unwrap_or(i64::MAX)
    }
}

section! {
    /// Consensus; use the same values on every node of a cluster.
    Raft = banyan_raft::Config {
        /// Heartbeat interval. Default 200.
        heartbeat_ms: u64 heartbeat,
        /// Minimum election timeout. Default 600.
        election_timeout_min_ms: u64 election_timeout_min,
        /// Maximum election timeout, which is also the duration of the leader lease. Default 1,000.
        election_timeout_max_ms: u64 election_timeout_max,
        /// Number of entries after which the state is made durable, so that the log may be purged. Default 20,000.
        snapshot_after_entries: u64 snapshot_after_entries,
        /// Number of log entries retained although the state already includes them. Default 20,000.
        log_keep_entries: u64 log_keep_entries,
        /// Maximum size of one group's log in bytes; while a member receives a snapshot, the log may grow to the size
        /// of that snapshot. Default 64 MiB.
        log_bytes_max: u64 log_bytes_max,
        /// Maximum number of proposals in flight in one group. Default 4,096.
        proposals_in_flight_max: u64 proposals_in_flight_max,
        /// Maximum bytes of proposals in flight in one group. Default 32 MiB.
        proposal_bytes_in_flight_max: u64 proposal_bytes_in_flight_max,
        /// Maximum bytes queued for one peer. Default 16 MiB.
        link_queue_bytes_max: u64 link_queue_bytes_max,
        /// Maximum number of concurrent snapshot transfers. Default 2.
        snapshots_in_transfer_max: u64 snapshots_in_transfer_max,
        /// Idle time after which a shard sleeps and sends no heartbeats until the next request. 0: never. Default
        /// 5,000.
        hibernate_after_ms: u64 hibernate_after,
    }
}

section! {
    /// Shard placement; use the same values on every node of a cluster.
    Placement = directory::Placement {
        /// Time that a shard's preferred replica must have been up before leadership is transferred back to it. 0:
        /// never automatically. Default 10,000.
        leader_return_ms: u64 leader_return,
        /// Time that a member may be down before its replicas are rebuilt on other nodes. Default 600,000.
        node_gone_after_ms: u64 node_gone_after,
        /// Maximum number of replicas that a node receives concurrently; the same limit applies to sending. Default 8.
        moves_per_node_max: u64 moves_per_node_max,
        /// Maximum number of concurrent shard moves in the whole cluster. Default 1,000,000.
        moves_max: u64 moves_max,
        /// Size in bytes above which a shard is split. 0: never. Default 8 GiB.
        split_above_bytes: u64 split_above_bytes,
        /// Writes per second, sustained for a minute, above which a shard is split. 0: never. Default 0.
        split_above_writes: u64 split_above_writes,
        /// Time for which all members must have supported a new feature before the cluster enables it; after that, a
        /// downgrade is impossible. 0: only when an operator enables it. Default 600,000.
        features_after_ms: u64 features_after,
    }
}

section! {
    /// Data on disk.
    Storage = banyan_storage::Config {
        /// Memory budget of the node in bytes. The defaults of its caches and buffers follow it, and are given for 1 GiB.
        /// 0: the limit of the cgroup, or else 1 GiB. Default 0.
        memory_bytes: u64,
        /// Time that applied changes stay in memory before they are written. Default 1,000.
        write_behind_ms: u64 write_behind,
        /// Maximum bytes of applied changes in memory. Default 128 MiB.
        overlay_bytes_max: u64 overlay_bytes_max,
        /// Maximum bytes of log entries cached for followers. Default 8 MiB.
        log_cache_bytes_max: u64 log_cache_bytes_max,
        /// Maximum bytes of log writes queued for the disk. Default 64 MiB.
        log_queue_bytes_max: u64 log_queue_bytes_max,
        /// Size of one log file in bytes. Default 16 MiB.
        log_file_bytes: u64 log_file_bytes,
        /// Maximum size of all log files in bytes. Default 512 MiB.
        log_bytes_max: u64 log_bytes_max,
        /// Minimum free disk space in bytes; below it, the node gives up its leaderships, and a shard with too few
        /// other nodes rejects new data. 0: disables the check. Default 256 MiB.
        free_bytes_min: u64 free_bytes_min,
        /// Size of the state's page cache in bytes. Default 32 MiB.
        state_cache_bytes: u64 state_cache_bytes,
        /// Maximum number of concurrent snapshot exports. Default 1.
        exports_max: u64 exports_max,
        /// Maximum rate of a snapshot export, in bytes per second. Default 64 MiB.
        export_bytes_per_second_max: u64 export_bytes_per_second_max,
    }
}

section! {
    /// Subtree actors.
    Subtree = subtree::Config {
        /// Maximum number of requests in flight in one subtree. Default 512.
        requests_max: u64 requests_max,
        /// Maximum number of requests in flight in one shard; one subtree may use as much of this capacity as is free.
        /// Default 4,096.
        shard_requests_max: u64 shard_requests_max,
        /// Target write latency of a shard; a slower shard admits fewer concurrent writes. Default 1,000.
        write_within_ms: u64 write_within,
        /// Maximum number of subtree actors per shard. Default 4,096.
        subtrees_max: u64 subtrees_max,
        /// Idle time after which an actor stops. Default 60,000.
        idle_ms: u64 idle,
        /// Maximum number of concurrent listings. Default 16.
        listings_max: u64 listings_max,
    }
}

section! {
    /// Limits and defaults for resources. Times are in milliseconds, 0: no limit.
    PolicySettings = Policy {
        /// expirationTime of resources created without one. Default 0: never.
        expiration_default_ms: u64 expiration_default_ms,
        /// Minimum expirationTime. Default 0.
        expiration_min_ms: u64 expiration_min_ms,
        /// Maximum expirationTime. Default 0: no limit.
        expiration_max_ms: u64 expiration_max_ms,
        /// Maximum size of a contentInstance's content in bytes. Default 1 MiB.
        content_bytes_max: u64 content_bytes_max,
        /// maxNrOfInstances of containers created without one. Default 0: no limit.
        instances_default: u64 instances_default,
        /// Upper bound of maxNrOfInstances; higher values, and no limit, are reduced to it. Default 10,000,000.
        instances_max: u64 instances_max,
        /// Upper bound of maxByteSize; higher values, and no limit, are reduced to it. Default 16 GiB.
        container_bytes_max: u64 container_bytes_max,
        /// Maximum number of subscriptions to one resource. Default 1,000.
        subscriptions_per_resource_max: u32 subscriptions_per_resource_max,
        /// Maximum number of resources in one subtree, not counting contentInstances. Default 1,000,000.
        resources_per_subtree_max: u64 resources_per_subtree_max,
        /// Storage quota of each application, scl or other subtree, in bytes. Default 0: no limit.
        subtree_bytes_max: u64,
        /// Import the messages of all containers, so that every protocol gives the same readings. Default false.
        import_messages: bool,
        /// Maximum number of searchStrings of one resource. Default 100.
        search_strings_max: u32 search_strings_max,
        /// Maximum size of one searchString in bytes. Default 256.
        search_string_bytes_max: u32 search_string_bytes_max,
        /// Maximum number of members of one group. Default 10,000.
        members_per_group_max: u32 members_per_group_max,
        /// Maximum number of m2mPocs of one scl. Default 32.
        m2m_pocs_per_scl_max: u32 m2m_pocs_per_scl_max,
        /// Maximum number of entries of any other list in a representation. Default 1,000.
        list_entries_max: u32 list_entries_max,
        /// Announce application resources to all registered SCLs if no announceTo is given. Default false.
        announce_all: bool announce_all,
        /// Maximum number of messages queued in one channel. Default 1,000.
        channel_entries_max: u64 channel.entries_max,
        /// Maximum bytes of messages queued in one channel. Default 8 MiB.
        channel_bytes_max: u64 channel.octets_max,
        /// Maximum number of aggregations of one group. Default 64.
        aggregations_per_group_max: u32 aggregations_per_group_max,
        /// Maximum number of member notifications queued in one aggregation. Default 1,000.
        aggregation_entries_max: u64 aggregation.entries_max,
        /// Maximum bytes of member notifications queued in one aggregation. Default 8 MiB.
        aggregation_bytes_max: u64 aggregation.octets_max,
    }
}

section! {
    /// Request admission.
    Request = request::Config {
        /// Maximum number of requests waiting for a response at this node. Default 16,384.
        requests_max: u64 requests_max,
        /// Confirm leadership with a quorum of the shard's replicas before each read. Default false: the leader relies
        /// on its lease.
        majority_reads: bool majority_reads,
        /// Maximum number of members of a root collection in one response to a client that cannot request pages.
        /// Default 20,000.
        members_max: u64 members_max,
        /// Maximum number of shards that this node reads concurrently for one listing or discovery. Default 4.
        gather_per_node_max: u64 gather_per_node_max,
        /// Maximum number of nodes queried concurrently for one listing or discovery. Default 1,024.
        gather_max: u64 gather_max,
        /// Maximum number of concurrent subrequests in one group fan-out. Default 32.
        fan_out_concurrency: u64 fan_out_concurrency,
        /// Maximum number of concurrent subrequests in all fan-outs on this node. Default 512.
        fan_out_node_concurrency: u64 fan_out_node_concurrency,
        /// Maximum number of fan-outs that this node tracks so that none expands a group twice; further fan-outs are
        /// rejected. Default 16,384.
        fan_outs_max: u64 fan_outs_max,
        /// Maximum bytes of member responses in one aggregated response. Default 8 MiB.
        fan_out_bytes_max: u64 fan_out_bytes_max,
        /// Maximum number of members of a group. Default 10,000.
        group_members_max: u64 group_members_max,
        /// Maximum number of addresses in a discovery response, regardless of the requested maxSize. Default 1,000.
        discovered_max: u64 discovered_max,
        /// Time for which an accessRight from another shard may be cached; a revocation takes effect within this time.
        /// Default 1,000.
        rights_lease_ms: u64 rights_lease,
        /// Time for which an accessRight from another SCL, or a failure to retrieve it, may be cached. Default 10,000.
        rights_elsewhere_lease_ms: u64 rights_elsewhere_lease,
        /// Timeout for retrieving an accessRight from its owner. Default 3,000.
        rights_timeout_ms: u64 rights_timeout,
        /// Maximum number of cached accessRights from other shards. Default 10,000.
        rights_max: u64 rights_max,
        /// Maximum number of long polls waiting at this node, in addition to `requests_max`. Default 16,384.
        polls_max: u64 polls_max,
        /// Maximum number of container watches at this node: live streams and subscriptions that edges serve. Default
        /// 65,536.
        observers_max: u64 observers_max,
        /// Maximum number of long polls waiting at one channel. Default 4.
        polls_per_channel_max: u64 polls_per_channel_max,
        /// Time after which a polled but unacknowledged message is redelivered. Default 5,000.
        poll_redelivery_ms: u64 poll_redelivery,
        /// Time for which the response to an asynchronous request is retained for clients that repeat the request.
        /// Default 300,000.
        async_lifetime_ms: u64 async_lifetime,
        /// Maximum number of asynchronous requests, including their responses, stored for one requestingEntity. Default
        /// 1,000.
        async_entries_max: u64 async_limits.entity.entries_max,
        /// Maximum bytes of asynchronous requests stored for one requestingEntity. Default 8 MiB.
        async_bytes_max: u64 async_limits.entity.octets_max,
        /// Maximum number of asynchronous requests stored in one shard. Default 100,000.
        async_shard_entries_max: u64 async_limits.shard.entries_max,
        /// Maximum bytes of asynchronous requests stored in one shard. Default 256 MiB.
        async_shard_bytes_max: u64 async_limits.shard.octets_max,
    }
}

section! {
    /// Outgoing notifications.
    Delivery = delivery::Config {
        /// Maximum number of deliveries in flight. Default 1,024.
        deliveries_max: u64 deliveries_max,
        /// Timeout for a contact's response. Default 10,000.
        timeout_ms: u64 timeout,
        /// Retry delay after the first failure. Default 500.
        retry_min_ms: u64 retry_min,
        /// Maximum retry delay. Default 30,000.
        retry_max_ms: u64 retry_max,
        /// Age of an undelivered notification at which its subscription is deleted. Default 86,400,000 (24 h).
        give_up_after_ms: u64 give_up_after,
        /// Time for which a contact may respond with 401, 403 or 404 before its subscription is deleted. Default
        /// 3,600,000 (1 h).
        refused_give_up_after_ms: u64 refused_give_up_after,
        /// Interval for rechecking the read permission of all subscribers, which detects changes to accessRights on
        /// other SCLs; 0: only when an accessRight on this SCL changes. Default 21,600,000 (6 h).
        rights_check_ms: u64 rights_check,
        /// Maximum number of asynchronous requests executed concurrently. Default 256.
        carry_out_max: u64 carry_out_max,
        /// Time for which an aggregation without delayTolerance collects notifications. Default 10,000.
        aggregation_window_ms: u64 aggregation_window,
        /// Interval for querying the location server for a device's position; 0: never. Default 900,000 (15 min).
        positions_ms: u64 positions,
    }
}
