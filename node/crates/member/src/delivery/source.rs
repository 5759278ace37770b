//! The interface between a dispatcher and its shard. Tests implement it with a mock.

use crate::{
    request::{CheckedPage, ForwardOutcome, SubscriberAccess},
    subtree::Due,
};
use banyan_model::{
    Operation, Path, RequestId, RequestPrimitive, ResponsePrimitive, Scl, Timestamp,
    announce::AnnouncementPlan, deferred::DeferredRequest, dependent::Dependent, outbox::OutboxEntry,
    placement::ShardId, saf::ForwardingTerms,
};
use std::{
    future::Future,
    time::{Duration, Instant},
};

/// Source of outbox entries, and target of acknowledgements.
pub(super) trait Source: Send + Sync + 'static {
    /// Returns the shard.
    fn shard(&self) -> ShardId;
    /// Returns the shard that accepted an asynchronous request; after a split it may differ from this one.
    fn accepted_by(&self, _place: &Path, _number: u64) -> ShardId {
        self.shard()
    }

    /// Returns the number of shards in the cluster.
    fn shards(&self) -> usize;

    /// Returns the names of this SCL.
    fn scl(&self) -> &Scl;

    /// Returns the SCL-ID of the NSCL if this node is a gateway's.
    fn nscl_id(&self) -> Option<&str> {
        None
    }

    /// Returns whether this replica is the leader.
    fn leading(&self) -> LeaderState;

    /// Returns the queues that received entries since the last call, or all queues after this replica has become the
    /// leader. While the state is not [`LeaderState::Ready`], returns nothing and keeps the queues pending.
    fn take_queues(&self) -> Vec<(Path, Due)>;

    /// Returns the oldest entries of a queue, at most `max`. May return `None` instead of reading more than `bytes_max`.
    fn entries_within(
        &self,
        queue: &Path,
        max: usize,
        bytes_max: usize,
    ) -> Result<Option<Vec<OutboxEntry>>, SourceError>;

    /// Returns the oldest entry of a queue, which may lack the resource that it refers to.
    fn head(&self, queue: &Path) -> Result<Option<OutboxEntry>, SourceError> {
        Ok(self.entries_within(queue, 1, usize::MAX)?.and_then(|mut entries| entries.pop()))
    }

    /// Returns the sequence of a queue's newest entry if that is a final notification, which means that the
    /// subscription has ended.
    fn final_notify(&self, queue: &Path) -> Result<Option<u64>, SourceError>;

    /// Returns the time since `at`; zero if it is in the future.
    fn since(&self, at: Timestamp) -> Duration;

    /// Returns the time until `at`; zero if it has passed.
    fn until(&self, at: Timestamp) -> Duration;

    /// Returns how long the subscription's notifications must or may be delayed.
    fn notify_timing(&self, subscription: &Path) -> Result<NotifyTiming, SourceError>;

    /// Returns the time from which the rate limit of a oneM2M subscription lets a queue send; `None` if it has no windows.
    fn rate_window_opens(
        &self,
        _subscription: &Path,
        _queue: &Path,
    ) -> Result<Option<Timestamp>, SourceError> {
        Ok(None)
    }

    /// Returns how much longer an aggregation collects notifications: until delayTolerance if that is later than the
    /// oldest notification, otherwise until `window` after that notification. Returns zero once the aggregation is
    /// gone.
    fn collects(
        &self,
        aggregation: &Path,
        first: &OutboxEntry,
        window: Duration,
    ) -> Result<Duration, SourceError>;

    /// Returns whether the subscriber may still receive notifications about the resource.
    fn may_notify(&self, subscription: &Path) -> impl Future<Output = Result<bool, SourceError>> + Send;

    /// Returns true if the contact of a subscription is a container whose address a third party has reused.
    fn is_contact_replaced(
        &self,
        _subscription: &Path,
    ) -> impl Future<Output = Result<bool, SourceError>> + Send {
        async { Ok(false) }
    }

    /// Returns the state of a subscriber in the device registry.
    fn subscriber_access(
        &self,
        _subscriber: &str,
    ) -> impl Future<Output = Result<SubscriberAccess, SourceError>> + Send {
        async { Ok(SubscriberAccess::default()) }
    }

    /// Returns the creationTime of a subscription; `None` if the subscription is gone.
    fn creation_time(&self, _subscription: &Path) -> Result<Option<Timestamp>, SourceError> {
        Ok(None)
    }

    /// Checks one page of subscriptions and ends those whose subscribers may no longer read. If `right` is set, only
    /// subscriptions to resources that it governs are checked. `after` is the end of the previous page.
    fn check(
        &self,
        right: Option<&Path>,
        after: Option<&[u8]>,
    ) -> impl Future<Output = Result<CheckedPage, SourceError>> + Send;

    /// Ends a subscription if its subscriber may no longer read. Returns false if the check must be repeated.
    fn check_one(&self, subscription: &Path) -> impl Future<Output = Result<bool, SourceError>> + Send;

    /// Returns how long another shard may keep using an accessRight after it has changed.
    fn rights_lease(&self) -> Duration;

    /// Makes a dependent shard check the subscriptions that a changed accessRight governs.
    fn tell(&self, dependent: &Dependent) -> impl Future<Output = Result<(), SourceError>> + Send;

    /// Returns the differences between the announcements of a resource and its announceTo.
    fn announcements(&self, original: &Path, origin: &str) -> Result<AnnouncementPlan, SourceError>;

    /// Returns the `link` of a registered SCL; `None` if it is not registered.
    fn link(&self, scl: &Path) -> impl Future<Output = Result<Option<String>, SourceError>> + Send;

    /// Returns true if an address belongs to a registered SCL, whether or not that SCL is online.
    fn is_at_registered_scl(&self, _uri: &str) -> impl Future<Output = Result<bool, SourceError>> + Send {
        async { Ok(false) }
    }

    /// Sends a request to any resource by its URI.
    fn call(
        &self,
        uri: &str,
        request: RequestPrimitive,
        deadline: Instant,
    ) -> impl Future<Output = ResponsePrimitive> + Send {
        self.call_as(uri, RequestId::default(), request, deadline)
    }

    /// Like `call`, for a request that may be repeated to a registered SCL (`RequestRouter::call_once_registered`).
    fn call_scl(
        &self,
        uri: &str,
        request: RequestPrimitive,
        deadline: Instant,
    ) -> impl Future<Output = ResponsePrimitive> + Send {
        self.call(uri, request, deadline)
    }

    /// Like `call`, but with a request id, so that retries inside this SCL are deduplicated.
    fn call_as(
        &self,
        uri: &str,
        id: RequestId,
        request: RequestPrimitive,
        deadline: Instant,
    ) -> impl Future<Output = ResponsePrimitive> + Send;

    /// Returns the record of the asynchronous request stored at `place`, and how many more bytes may be stored for its
    /// requestingEntity.
    fn deferred(&self, place: &Path) -> Result<Option<(DeferredRequest, u64)>, SourceError>;

    /// Executes a previously accepted request. Returns `Err` if the outcome is unknown.
    fn carry_out(
        &self,
        id: RequestId,
        request: RequestPrimitive,
        deadline: Instant,
    ) -> impl Future<Output = Result<ResponsePrimitive, ResponsePrimitive>> + Send;

    /// Returns true if the request at `place` is first in its requestingEntity's store-and-forward queue for the SCL
    /// `target`.
    fn is_first(&self, place: &Path, target: &str) -> Result<bool, SourceError>;

    /// Forwards a stored request (`RequestRouter::forward`).
    fn forward(
        &self,
        id: String,
        request: RequestPrimitive,
        forwarding: &ForwardingTerms,
        forced: bool,
        deadline: Instant,
    ) -> impl Future<Output = ForwardOutcome> + Send;

    /// Applies an operation in this shard.
    fn operate(&self, operation: Operation) -> impl Future<Output = Result<(), SourceError>> + Send;

    /// Gives the entry of a scheduled request the time of its first attempt. Returns false if the source cannot record it.
    fn start_request(
        &self,
        _entry: &OutboxEntry,
        _scheduled: Timestamp,
    ) -> impl Future<Output = Result<bool, SourceError>> + Send {
        std::future::ready(Ok(false))
    }

    /// Applies an operation in the subtree of a path, in whichever shard that is.
    fn operate_at(
        &self,
        path: &Path,
        operation: Operation,
    ) -> impl Future<Output = Result<(), SourceError>> + Send;
}

/// Timing of a subscription's notifications. Has the default values if the subscription is gone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct NotifyTiming {
    /// minimalTimeBetweenNotifications.
    pub(super) least: Duration,
    /// delayTolerance.
    pub(super) tolerance: Option<Timestamp>,
}

/// Leadership of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LeaderState {
    /// The replica is the leader and may serve.
    Ready,
    /// The replica is the leader, but its lease is not confirmed yet.
    NotYet,
    /// The replica is not the leader.
    No,
}

/// Reason why a call to a source failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum SourceError {
    /// This replica may not serve now; see [`LeaderState`].
    #[error("this node does not serve the shard")]
    NotServing,
    /// A temporary failure.
    #[error("{0}")]
    Failed(String),
}
