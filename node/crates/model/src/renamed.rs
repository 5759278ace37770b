//! Aliases for names from earlier releases.

pub(crate) mod access {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `HolderLookup`")]
    pub type Asked<'a> = crate::access::HolderLookup<'a>;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `DecisionReason`")]
    pub type Because<'a> = crate::access::DecisionReason<'a>;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `HolderResolver`")]
    pub type Find<'a, E> = crate::access::HolderResolver<'a, E>;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `GoverningRight`")]
    pub type Governing = crate::access::GoverningRight;
}
pub(crate) mod admit {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `TargetAdmission`")]
    pub type Found = crate::admit::TargetAdmission;
}
pub(crate) mod aggregation {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `QueueBacklog`")]
    pub type Waiting = crate::aggregation::QueueBacklog;
    #[doc(hidden)]
    #[deprecated(since = "0.4.0", note = "renamed to `ENDPOINT`")]
    pub const DOOR: &str = crate::aggregation::ENDPOINT;
    #[doc(hidden)]
    #[deprecated(since = "0.4.0", note = "renamed to `endpoint`")]
    pub fn door(aggregation: &crate::Path) -> crate::Path {
        crate::aggregation::endpoint(aggregation)
    }
}
pub(crate) mod announce {
    #[doc(hidden)]
    pub use crate::announce::plan as look;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `AnnouncementRecord`")]
    pub type Announced = crate::announce::AnnouncementRecord;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `AnnouncementOutcome`")]
    pub type Done = crate::announce::AnnouncementOutcome;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `AnnouncementPlan`")]
    pub type Look = crate::announce::AnnouncementPlan;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `SubtreeLookup`")]
    pub type Sought<'a> = crate::announce::SubtreeLookup<'a>;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `LiveAnnouncement`")]
    pub type Standing = crate::announce::LiveAnnouncement;
}
pub(crate) mod apoc {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `MatchDepth`")]
    pub type Handling = crate::apoc::MatchDepth;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `ApplicationRoute`")]
    pub type Opened = crate::apoc::ApplicationRoute;
}
pub(crate) mod deferred {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `DeferredRequest`")]
    pub type Deferred = crate::deferred::DeferredRequest;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `RequestTotals`")]
    pub type Kept = crate::deferred::RequestTotals;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `StoredBacklog`")]
    pub type Waiting = crate::deferred::StoredBacklog;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `StoredBacklogKey`")]
    pub type WaitingKey = crate::deferred::StoredBacklogKey;
}
pub(crate) mod group {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `MemberCheck`")]
    pub type Fact = crate::group::MemberCheck;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `VerifiedMembers`")]
    pub type Verified = crate::group::VerifiedMembers;
}
pub(crate) mod key {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `RecordOwner`")]
    pub type Keeper = crate::key::RecordOwner;
}
pub(crate) mod placement {
    use crate::placement::{MoveLimits, NodeEligibility, NodeId, Shard, ShardLeader, plan};
    use std::collections::BTreeMap;

    #[doc(hidden)]
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub struct Limits {
        pub factor: usize,
        pub moves_max: usize,
    }

    #[doc(hidden)]
    #[deprecated(since = "0.3.0", note = "`plan` returns all changes at once")]
    pub fn next(
        shards: &[Shard],
        nodes: &BTreeMap<NodeId, NodeEligibility>,
        Limits { factor, moves_max }: Limits,
        is_led: impl Fn(&Shard) -> bool,
    ) -> Option<Shard> {
        let limits = MoveLimits { factor, moves_per_node_max: usize::MAX, moves_max };
        let leader = |shard: &Shard| {
            let node = *shard.replicas.first().filter(|_| is_led(shard))?;
            Some(ShardLeader { node, recipients: Vec::new() })
        };
        let planned = plan(shards.to_vec(), nodes, limits, leader);
        planned.into_iter().zip(shards).find_map(|(next, shard)| (next != *shard).then_some(next))
    }
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `SlotHistogram`")]
    pub type Share = crate::placement::SlotHistogram;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `PlannedSplit`")]
    pub type Split = crate::placement::PlannedSplit;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `NodeEligibility`")]
    pub type Standing = crate::placement::NodeEligibility;
}
pub(crate) mod query {
    #[doc(hidden)]
    pub use crate::query::resolve_references as told;
}
pub(crate) mod route {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `NextHop`")]
    pub type Next = crate::route::NextHop;
}
pub(crate) mod saf {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `ForwardingTerms`")]
    pub type Forwarding = crate::saf::ForwardingTerms;
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `StorageTerms`")]
    pub type Storing = crate::saf::StorageTerms;
    pub(crate) mod policy {
        #[doc(hidden)]
        #[deprecated(since = "0.2.0", note = "renamed to `NetworkChoice`")]
        pub type Choice = crate::saf::policy::NetworkChoice;
    }
}
pub(crate) mod tables {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `MethodSupport`")]
    pub type Allowed = crate::tables::MethodSupport;
}
pub(crate) mod trace {
    #[doc(hidden)]
    pub use crate::trace::InvalidTraceparent as NoTrace;
}
pub(crate) mod tree {
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `PageLimits`")]
    pub type Most = crate::tree::PageLimits;
}
