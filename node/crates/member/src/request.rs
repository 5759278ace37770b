//! The request router: receives every request at this node and routes it to the responsible shard.
//!
//! [`RequestRouter::submit`] decodes a submission, finds the shard and responds: immediately if possible, otherwise when the
//! shard responds, and always before the deadline. If another node is responsible, the response names that node.
//!
//! Invariants: `submit` never blocks; every submission gets exactly one response; the number of pending submissions is
//! limited; a submission is not started after its deadline.

pub use crate::renamed::request::*;

mod aggregation;
mod all_shards;
mod audit;
mod bindings;
mod broker;
mod call;
mod channel_requests;
mod config;
mod deferred;
mod device_actions;
mod discover;
mod fan_out;
mod fan_out_registry;
mod features;
mod fleet;
mod gather;
mod internal;
mod managed_devices;
mod members;
mod names;
mod notified;
mod observe;
mod onem2m;
mod own_commands;
mod parameter_changes;
mod pending;
mod poll;
mod registry;
mod reported;
mod response_lists;
mod revocation;
mod rights;
mod saf;
mod shared_lags;
mod slot_pool;
pub mod uplink;
mod waiting_changes;

#[cfg(test)]
pub(crate) mod tests;

pub use call::{Exchange, OutboundClient};
pub use config::{Config, ConfigError};
pub(crate) use deferred::tolerated;
pub use observe::TooManyObservers;
pub(crate) use registry::{Failure as RegistryFailure, SubscriberAccess, has_sealed, is_served_by_edge};
pub use revocation::CheckedPage;
pub use rights::RightsCache;
pub use saf::ForwardOutcome;
pub(crate) use shared_lags::SharedLag;
pub(crate) use slot_pool::{SlotClaim, SlotPermit, SlotPool};

use crate::{
    directory::View,
    security::Keys,
    subtree::{ReadResponse, ShardError, ShardHandle, Shards, Write},
};
use banyan_client::Client;
use banyan_metrics::counters;
use banyan_model::{
    Entity, Method, Path, RequestId, RequestPrimitive, ResponsePrimitive, StatusCode, SubtreeRoot, admit,
    aggregation::is_aggregation,
    channel,
    group::{self, VerifiedMembers},
    internal::access_context,
    path::Slot,
    placement::{NodeId, ShardId},
};
use banyan_net::{FairPool, TenantId};
use banyan_proto::{
    convert,
    v1::{self, answer::What, submission},
};
use banyan_trace::{Step, Trace};
use bytes::Bytes;
use fan_out_registry::FanOutRegistry;
use pending::{Kind, PendingRequests, Ticket};
use revocation::DependencyCache;
use std::{
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};
use tokio::sync::watch;
use waiting_changes::WaitingChanges;

/// This node's request router; cheap to clone.
#[derive(Clone)]
pub struct RequestRouter {
    inner: Arc<Inner>,
}

struct Inner {
    config: Config,
    shards: Shards,
    views: watch::Receiver<Option<Arc<View>>>,
    client: Client,
    pending: Arc<PendingRequests>,
    /// Limits requests that wait for a sleeping shard. Each shard has a share, because one without a quorum does not wake.
    waking: FairPool,
    fan_outs: Arc<FanOutRegistry>,
    /// Limits concurrent subrequests across all fan-outs.
    fan_out_permits: SlotPool,
    /// Limits waiting long polls.
    polls: FairPool,
    /// Limits watches.
    observers: FairPool,
    /// Updates that wait for managed devices.
    parameter_changes: WaitingChanges,
    known_rights: DependencyCache,
    /// Other SCLs for which requests are stored.
    targets: saf::Targets,
    /// Set once edges can send requests out of the cluster.
    outside: rights::OutboundClientCell,
    /// Set once this node participates in the key group.
    keys: OnceLock<Keys>,
    registry: registry::RegistryState,
    shared_lags: shared_lags::SharedLags,
    refused: RouterRejections,
}

counters! {
    /// Requests rejected because this node had no capacity, by the setting whose limit was reached.
    pub struct RouterRejections {
        /// Requests.
        requests = "request.requests_max",
        /// Long polls.
        polls = "request.polls_max",
        /// Container watches.
        observers = "request.observers_max",
    }
}

/// The shard responsible for a request, according to this node's map.
#[derive(Clone, Copy)]
struct ResponsibleShard {
    shard: ShardId,
    epoch: u64,
}

/// The shard that the client believes to be responsible.
#[derive(Clone, Copy)]
struct ClaimedShard {
    shard: ShardId,
    /// For a whole-shard query: the shard's last slot according to the client.
    last: Slot,
}

/// A request, with this node's replica of the responsible shard.
struct RoutedRequest {
    /// The subtree that handles the request.
    subtree: SubtreeRoot,
    request: RequestPrimitive,
    id: RequestId,
    shard: ShardHandle,
    responsible: ResponsibleShard,
    deadline: Instant,
    answer: pending::Answer,
}

/// A [`RoutedRequest`] that has been registered as pending.
struct OpenRequest {
    subtree: SubtreeRoot,
    request: RequestPrimitive,
    id: RequestId,
    shard: ShardHandle,
    responsible: ResponsibleShard,
    deadline: Instant,
    ticket: Ticket,
}

impl RequestRouter {
    /// Creates a router for this node's shards. Must be called in a tokio runtime.
    pub fn new(
        config: Config,
        shards: Shards,
        views: watch::Receiver<Option<Arc<View>>>,
        client: Client,
    ) -> RequestRouter {
        let pending = PendingRequests::new(config.requests_max);
        let waking = FairPool::new(config.requests_max);
        let fan_outs = FanOutRegistry::new(config.fan_outs_max);
        let fan_out_permits = SlotPool::new(config.fan_out_node_concurrency);
        let polls = FairPool::new(config.polls_max);
        let observers = FairPool::new(config.observers_max);
        let outside = rights::OutboundClientCell::default();
        let targets = saf::Targets::default();
        let inner = Inner {
            config,
            shards,
            views,
            client,
            pending,
            waking,
            fan_outs,
            fan_out_permits,
            polls,
            observers,
            parameter_changes: WaitingChanges::default(),
            known_rights: DependencyCache::default(),
            targets,
            outside,
            keys: OnceLock::new(),
            registry: registry::RegistryState::default(),
            shared_lags: shared_lags::SharedLags::default(),
            refused: RouterRejections::default(),
        };
        RequestRouter { inner: Arc::new(inner) }
    }

    /// Routes key group queries to `keys` from now on.
    pub fn keep_keys(&self, keys: Keys) {
        if self.inner.keys.set(keys).is_err() {
            tracing::warn!("key group registered twice with the request router");
        }
    }

    pub(crate) fn shards(&self) -> &Shards {
        &self.inner.shards
    }

    pub(crate) fn client(&self) -> &Client {
        &self.inner.client
    }

    /// Returns the number of requests awaiting a response.
    pub fn waiting(&self) -> usize {
        self.inner.pending.len()
    }

    /// Returns the counters of rejected requests.
    pub fn refused(&self) -> &RouterRejections {
        &self.inner.refused
    }

    /// Accepts a submission. Never blocks. `answer` is called exactly once, possibly before this function returns, and
    /// must not block. `internal`: true if the peer is a node, which may send queries that an edge may not.
    pub fn submit(
        &self,
        submission: v1::Submission,
        internal: bool,
        answer: impl FnOnce(v1::Answer) + Send + 'static,
    ) {
        let correlation = submission.correlation;
        let caller: Option<Trace> = submission.traceparent.parse().ok();
        let mut step = Step::of(caller, banyan_trace::Kind::Server, "request");
        if let Some(step) = &mut step {
            step.note("banyan.shard", i64::try_from(submission.shard).unwrap_or(i64::MAX));
        }
        let trace = step.as_ref().map(Step::trace).or(caller);
        let answer: pending::Answer = Box::new(move |what| {
            drop(step);
            answer(v1::Answer { correlation, what: Some(what) });
        });
        let budget = Duration::from_millis(u64::from(submission.deadline_ms));
        // Leave time for the response to reach the client.
        let deadline = Instant::now() + (budget - (budget / 10).min(self.inner.config.margin_max));
        if budget.is_zero() {
            return answer(busy(
                self.inner.config.retry_after,
                "the request's deadline passed before the node could start it",
            ));
        }
        let asleep =
            self.inner.shards.get(ShardId(submission.shard)).filter(|shard| shard.group().is_asleep());
        let Some(asleep) = asleep.filter(|_| internal::wakes(&submission)) else {
            return banyan_trace::during(trace, || {
                self.enter_request(submission, internal, deadline, answer)
            });
        };
        let Some(permit) = self.inner.waking.take_for(TenantId::named(submission.shard), 1) else {
            self.inner.refused.requests.inc();
            return answer(busy(
                self.inner.config.retry_after,
                "too many requests are waiting for sleeping shards",
            ));
        };
        let router = self.clone();
        tokio::spawn(async move {
            asleep.group().wake().await;
            drop(permit);
            banyan_trace::during(trace, || router.enter_request(submission, internal, deadline, answer));
        });
    }

    /// Decodes a submission and passes it to the responsible shard.
    fn enter_request(
        &self,
        submission: v1::Submission,
        internal: bool,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        let v1::Submission { shard, id, what, last_slot, actor, .. } = submission;
        let claimed = ClaimedShard { shard: ShardId(shard), last: Slot(last_slot) };
        let id = id.map(RequestId::from).unwrap_or_default();
        match what {
            Some(submission::What::Request(bytes)) => match convert::request_from_bytes(bytes) {
                Ok(request) => {
                    self.with_masked_reports(request, deadline, answer, move |router, request, answer| {
                        match actor {
                            Some(actor) => {
                                router.route_audited((request, *actor), claimed.shard, id, deadline, answer)
                            }
                            None => router.route_to_shard(request, claimed.shard, id, deadline, answer),
                        }
                    })
                }
                Err(error) => answer(What::Refused(error.to_string())),
            },
            Some(submission::What::Internal(question)) if internal || internal::is_for_edges(&question) => {
                match question.kind {
                    Some(v1::internal::Kind::Keys(question)) => self.keys(question, actor, deadline, answer),
                    _ => self.internal(question, claimed, id, deadline, answer),
                }
            }
            Some(submission::What::Internal(_)) => {
                answer(What::Refused("only a node may send this query".to_owned()));
            }
            None => answer(What::Refused("the submission contains no request of a known type".to_owned())),
        }
    }

    /// Returns the time for which this node may cache an accessRight from another shard.
    pub fn rights_lease(&self) -> Duration {
        self.inner.config.rights_lease
    }

    /// Returns true if the creator of a subscription on this node may still READ the watched resource
    /// (docs/standard/procedures.md 8.5). Also returns true if the subscription or the resource is gone, because the
    /// final notification reports only that.
    ///
    /// # Errors
    /// [`ShardError`], for example if this node is not the shard leader.
    pub async fn may_notify(&self, subscription: &Path) -> Result<bool, ShardError> {
        // An aggregation has no content of its own; the hosts of its members check each notification.
        if is_aggregation(subscription) {
            return Ok(true);
        }
        let Some(shard) = self.inner.shards.owner(subscription) else {
            return Err(ShardError::NotLeader { leader: None });
        };
        let Some(resource) = shard.resource(subscription)? else { return Ok(true) };
        // `<watched>/subscriptions/<s>`
        let Some(watched) = subscription.parent().and_then(|collection| collection.parent()) else {
            return Ok(true);
        };
        let deadline = Instant::now() + self.inner.config.rights_timeout;
        let request = RequestPrimitive {
            onem2m: access_context::subscriber(&resource.representation).map(Box::new),
            ..RequestPrimitive::new(Method::Retrieve, watched, Entity(resource.creator))
        };
        shard.may_retrieve(request, deadline).await
    }

    fn route_to_shard(
        &self,
        request: RequestPrimitive,
        claimed: ShardId,
        id: RequestId,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        let Some(subtree) = request.subtree() else {
            // If the name were chosen here, every retry would create another child.
            return answer(What::Refused(
                "a child of a root collection must be named before it is submitted".to_owned(),
            ));
        };
        let (responsible, shard) = match self.replica_of(&subtree, claimed) {
            Ok(replica) => replica,
            Err(elsewhere) => return answer(elsewhere),
        };
        let routed = RoutedRequest { subtree, request, id, shard, responsible, deadline, answer };
        if let Some(response) = self.check_features(&routed) {
            return (routed.answer)(response);
        }
        if let Some(correlation) = routed.request.later().cloned() {
            return self.defer(routed, correlation);
        }
        if routed.request.onem2m.is_some() { self.enter_onem2m(routed) } else { self.dispatch(routed) }
    }

    /// Executes a request whose target is a path.
    fn dispatch(&self, mut routed: RoutedRequest) {
        if channel::is_response_uri(&routed.request.target) {
            let Some(open) = self.open(routed, Kind::Write) else { return };
            return self.accept_channel_response(open);
        }
        notified::open(&mut routed.request);
        let kind = if routed.request.method == Method::Retrieve { Kind::Read } else { Kind::Write };
        if group::leads_to_members(&routed.request.target) {
            let Some(open) = self.open(routed, kind) else { return };
            return self.fan_out(open);
        }
        if kind == Kind::Read {
            return self.retrieve(routed);
        }
        if routed.request.onem2m.is_some() {
            // A oneM2M request skips the steps below: the edge has already checked any group members, and the request
            // changes no managed device.
            let Some(open) = self.open(routed, kind) else { return };
            return self.prepare_and_write(open);
        }
        let routed = self.with_device_action(self.with_mandatory_lists(routed));
        let Some(open) = self.open(routed, kind) else { return };
        self.seal_arguments(open, RequestRouter::write_in_steps);
    }

    /// Executes a write with the steps that its kind needs.
    fn write_in_steps(&self, open: OpenRequest) {
        if members::names_members(&open.request) {
            return self.write_group(open);
        }
        if parameter_changes::may_change_device(&open.request) {
            return self.write_after_device(open);
        }
        self.prepare_and_write(open);
    }

    /// Executes a request that turned out not to be a fan-out.
    fn execute_without_fan_out(&self, open: OpenRequest) {
        if open.request.method != Method::Retrieve {
            return open.write(None);
        }
        let OpenRequest { subtree, request, id, shard, responsible, deadline, ticket } = open;
        let answer = Box::new(move |what| ticket.answer(what));
        self.retrieve(RoutedRequest { subtree, request, id, shard, responsible, deadline, answer });
    }

    fn retrieve(&self, routed: RoutedRequest) {
        if !self.inner.config.majority_reads {
            return self.retrieve_by_lease(routed);
        }
        let RoutedRequest { subtree, request, id, shard, responsible, deadline, answer } = routed;
        let slot = request.target.slot();
        self.confirm_leadership(shard.clone(), responsible, slot, deadline, answer, move |router, answer| {
            let routed = RoutedRequest { subtree, request, id, shard, responsible, deadline, answer };
            router.retrieve_by_lease(routed);
        });
    }

    /// Executes a read once a quorum has confirmed that this node leads the shard.
    fn confirm_leadership(
        &self,
        shard: ShardHandle,
        responsible: ResponsibleShard,
        slot: Slot,
        deadline: Instant,
        response: pending::Answer,
        read: impl FnOnce(&RequestRouter, pending::Answer) + Send + 'static,
    ) {
        let Some(ticket) = self.register(slot, deadline, Kind::Read, response) else { return };
        let router = self.clone();
        crate::task::spawn(async move {
            match shard.group().confirm_leadership().await {
                Ok(()) => read(&router, Box::new(move |what| ticket.answer(what))),
                Err(not_leader) => ticket.answer(responsible.encode(Err(not_leader.into()))),
            }
        });
    }

    /// Serves a read from local state under the leader lease.
    fn retrieve_by_lease(&self, routed: RoutedRequest) {
        let start = Instant::now();
        let RoutedRequest { request, shard, responsible, deadline, answer, .. } = routed;
        let collection = request.target.root_collection();
        let discovers = admit::is_discovery(&request.target);
        if collection.is_none() && !discovers {
            match shard.try_read(&request) {
                Ok(Some(response)) => {
                    let response = match response {
                        ReadResponse::Encoded(bytes) => What::Response(bytes),
                        ReadResponse::Decoded(mut response) => {
                            self.add_presence(&shard, &request.target, &mut response);
                            response_of(&response)
                        }
                    };
                    shard.metrics().reads.took(start.elapsed());
                    return answer(response);
                }
                Err(error) => return answer(responsible.encode(Err(error))),
                Ok(None) => {}
            }
        }
        let Some(ticket) = self.register(request.target.slot(), deadline, Kind::Read, answer) else { return };
        let router = self.clone();
        tokio::spawn(async move {
            if discovers && let Some(response) = router.discovered_elsewhere(&request, deadline).await {
                return ticket.answer(response_of(&response));
            }
            let response = match shard.retrieve(&request, deadline).await {
                Ok(mut response) => match collection {
                    Some(collection) => {
                        Ok(router.with_members(response, collection, &request, deadline).await)
                    }
                    None if discovers => Ok(router.with_discovered(response, &request, deadline).await),
                    None => {
                        router.add_presence(&shard, &request.target, &mut response);
                        Ok(response)
                    }
                },
                Err(error) => Err(error),
            };
            shard.metrics().reads.took(start.elapsed());
            ticket.answer(match response {
                Ok(response) => response_of(&response),
                Err(error) => responsible.encode(Err(error)),
            });
        });
    }

    /// Registers a routed request. Without capacity, responds with busy and returns `None`.
    fn open(&self, routed: RoutedRequest, kind: Kind) -> Option<OpenRequest> {
        let RoutedRequest { subtree, request, id, shard, responsible, deadline, answer } = routed;
        let ticket = self.register(subtree.slot(), deadline, kind, answer)?;
        Some(OpenRequest { subtree, request, id, shard, responsible, deadline, ticket })
    }

    /// Registers a pending request for this subtree. Without capacity, responds with busy and returns `None`.
    fn register(&self, slot: Slot, deadline: Instant, kind: Kind, answer: pending::Answer) -> Option<Ticket> {
        match self.inner.pending.register(slot, deadline, kind, answer) {
            Ok(ticket) => Some(ticket),
            Err(answer) => {
                self.inner.refused.requests.inc();
                answer(busy(self.inner.config.retry_after, "too many requests at this node"));
                None
            }
        }
    }

    /// Returns the responsible shard; `None` until this node has a map of the cluster.
    fn responsible_for(&self, subtree: &SubtreeRoot) -> Option<ResponsibleShard> {
        self.responsible_for_slot(subtree.slot())
    }

    fn responsible_for_slot(&self, slot: Slot) -> Option<ResponsibleShard> {
        let view = self.inner.views.borrow().clone()?;
        let shards = &view.map.shards;
        Some(ResponsibleShard { shard: shards.shard_of(slot)?.id, epoch: shards.epoch })
    }

    /// Returns a shard if this node's map has it.
    fn shard_in_map(&self, shard: ShardId) -> Option<ResponsibleShard> {
        let view = self.inner.views.borrow().clone()?;
        let shards = &view.map.shards;
        let is_known = shards.shards.iter().any(|known| known.id == shard);
        is_known.then_some(ResponsibleShard { shard, epoch: shards.epoch })
    }

    /// Returns true if the shard has been merged into another shard.
    pub(crate) fn is_merged(&self, shard: ShardId) -> bool {
        let Some(view) = self.inner.views.borrow().clone() else { return false };
        let is_in_map = || view.map.shards.shards.iter().any(|known| known.id == shard);
        shard.0 <= view.state.merged_max && !is_in_map()
    }

    /// Returns the shard responsible for a subtree and this node's replica of it, or a response that redirects the
    /// client.
    #[allow(clippy::result_large_err, reason = "the error is the response, which is sent immediately")]
    fn replica_of(
        &self,
        subtree: &SubtreeRoot,
        claimed: ShardId,
    ) -> Result<(ResponsibleShard, ShardHandle), What> {
        self.replica_of_slot(subtree.slot(), claimed)
    }

    #[allow(clippy::result_large_err, reason = "the error is the response, which is sent immediately")]
    fn replica_of_slot(&self, slot: Slot, claimed: ShardId) -> Result<(ResponsibleShard, ShardHandle), What> {
        let Some(responsible) = self.responsible_for_slot(slot) else {
            return Err(What::NotLeader(v1::NotLeader { shard: claimed.0, leader: 0, map_epoch: 0 }));
        };
        match self.inner.shards.get(responsible.shard) {
            Some(shard) => Ok((responsible, shard)),
            None => Err(responsible.not_leader(None)),
        }
    }
}

impl OpenRequest {
    /// Passes a write to the shard and responds with the outcome.
    fn write(self, verified: Option<VerifiedMembers>) {
        let OpenRequest { subtree, request, id, shard, responsible, deadline, ticket } = self;
        let answer = Box::new(move |outcome| ticket.answer(responsible.encode(outcome)));
        shard.write(Write { subtree, request, id, verified, deadline, answer });
    }
}

impl ResponsibleShard {
    fn not_leader(&self, leader: Option<NodeId>) -> What {
        What::NotLeader(self.redirection(leader))
    }

    fn redirection(&self, leader: Option<NodeId>) -> v1::NotLeader {
        v1::NotLeader {
            shard: self.shard.0,
            leader: leader.map_or(0, |leader| leader.0),
            map_epoch: self.epoch,
        }
    }

    fn encode(&self, outcome: Result<Bytes, ShardError>) -> What {
        match outcome {
            Ok(response) => What::Response(response),
            Err(ShardError::NotLeader { leader }) => self.not_leader(leader),
            Err(ShardError::Busy { retry_after, why }) => busy(retry_after, why),
            Err(ShardError::OutcomeUnknown(why)) => What::OutcomeUnknown(why.to_owned()),
            Err(ShardError::Defect) => {
                response_of(&ResponsePrimitive::status(StatusCode::InternalServerError))
            }
        }
    }
}

fn response_of(response: &ResponsePrimitive) -> What {
    What::Response(convert::response_to_bytes(response))
}

fn busy(retry_after: Duration, why: &str) -> What {
    let retry_after_ms = u32::try_from(retry_after.as_millis()).unwrap_or(u32::MAX);
    What::Busy(v1::Busy { retry_after_ms, why: why.to_owned() })
}
