//! The cluster client. The modules in `client/` contain its methods by topic, and the state that all requests of a
//! process share.

mod all_shards;
mod broker;
mod channels;
mod devices;
mod fleet;
mod nodes;
mod registry;
mod resources;

pub(crate) use broker::until_failure;
mod state;

pub use nodes::ShardPlace;
pub(crate) use state::ClientState;

use crate::{
    Actor, Config, ConfigError, RequestError, TransportError, actor, connect,
    link::{OutboundRequest, Payload},
    map::{self, Map},
    one_request, request, route,
    session::RequestTicket,
    target::RequestTarget,
};
use banyan_metrics::Counter;
use banyan_model::{Body, Method, RequestId, RequestPrimitive, ResponsePrimitive, placement::NodeId};
use banyan_proto::{
    convert::{self, ConversionError},
    v1::{self, answer, submission},
};
use futures_util::{FutureExt, future::BoxFuture};
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, task::AbortHandle, time::Instant};
use tonic::transport::Channel;

/// Maximum size of an encoded request, which fits into one frame with a margin.
const REQUEST_BYTES_MAX: usize = 32 << 20;
/// Minimum size that a request counts toward the byte limit.
const REQUEST_BYTES_MIN: usize = 256;
/// Retry-After value when this client's limits are reached.
const BUSY_RETRY_AFTER: Duration = Duration::from_millis(500);

/// Cluster client. Create one per process and clone it, which is cheap. Its streams close when the last clone is
/// dropped.
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<ClientState>,
    follower: AbortHandle,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.follower.abort();
    }
}

/// Source of the request id. Read-only requests have no id.
enum RequestIdSource {
    None,
    Own,
    Given(RequestId),
}

banyan_metrics::counters! {
    /// Requests rejected by a limit, labeled with the name of its setting.
    pub struct AdmissionRefusals {
        /// There were too many requests in total, or for one subtree.
        in_flight = "limits.in_flight_max",
        /// The shard's admission limit was reached. That limit is lowered while the shard leader reports that it is
        /// busy.
        overloaded = "subtree.write_within_ms",
    }
}

impl Client {
    /// Creates a client and starts connecting to the cluster in the background. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// [`ConfigError`].
    pub fn new(config: Config) -> Result<Client, ConfigError> {
        config.validate()?;
        let shared = Arc::new(ClientState::new(config));
        let seeds = shared.config.nodes.clone();
        let tls = shared.config.tls.clone();
        let publisher = shared.clone();
        let publish = move |map, history| publisher.publish(map, history);
        let reporter = shared.clone();
        let fail = move |why| drop(reporter.failure.send_replace(why));
        let following = map::follow(seeds, tls, publish, fail, shared.map.subscribe());
        let follower = tokio::spawn(following).abort_handle();
        Ok(Client { inner: Arc::new(Inner { shared, follower }) })
    }

    /// Sends `request` to the cluster and waits for the response until `deadline`. If the future is dropped, the
    /// request may still be executed.
    ///
    /// # Errors
    /// [`RequestError`]; its `response()` is the response for the issuer.
    pub fn submit(
        &self,
        request: RequestPrimitive,
        deadline: Instant,
    ) -> impl Future<Output = Result<ResponsePrimitive, RequestError>> {
        // Not an `async fn`, because each such layer would hold and move another copy of the request.
        self.submit_as(RequestId::default(), request, deadline)
    }

    /// Like [`Client::submit`], with a caller-supplied request id: requests with the same id are deduplicated. An
    /// all-zero id means no id. If `request` creates a child of a root collection, the child must have a name.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn submit_as(
        &self,
        id: RequestId,
        mut request: RequestPrimitive,
        deadline: Instant,
    ) -> Result<ResponsePrimitive, RequestError> {
        self.submit_in_place(id, &mut request, deadline).await
    }

    /// Like [`Client::submit_as`], without moving the request into the future. This call encodes the request under the
    /// current task's actor, and removes its body.
    #[doc(hidden)]
    pub fn submit_in_place<'a>(
        &'a self,
        id: RequestId,
        request: &mut RequestPrimitive,
        deadline: Instant,
    ) -> impl Future<Output = Result<ResponsePrimitive, RequestError>> + use<'a> {
        let target = RequestTarget::Slot(route::subtree(request).slot());
        let is_mutating = request.method != Method::Retrieve;
        let id = if is_mutating && id.session == 0 { one_request::id_of(request).unwrap_or(id) } else { id };
        let actor = actor::of(request, || self.state().map().map(|map| map.scl.clone()));
        let bytes = convert::request_to_bytes(request);
        request.body = Body::None;
        let size = bytes.len();
        let what = submission::What::Request(bytes);
        let id_source = match (is_mutating, id.session) {
            (false, _) => RequestIdSource::None,
            (true, 0) => RequestIdSource::Own,
            (true, _) => RequestIdSource::Given(id),
        };
        let timeout = request::ATTEMPT_TIMEOUT;
        self.ask_as(target, (what, actor), size, id_source, deadline, timeout).map(|what| response(what?))
    }

    /// Returns true if the client has a shard map and a stream to at least one node.
    pub fn ready(&self) -> bool {
        self.inner.shared.map().is_some() && self.inner.shared.links.read().values().any(|link| link.is_up())
    }

    /// Returns a receiver for the errors of the last failed round of fetching the cluster map; empty before the first
    /// round. The errors are relevant while the client is not [`Client::ready`].
    pub fn failure(&self) -> watch::Receiver<String> {
        self.inner.shared.failure.subscribe()
    }

    /// Returns the counters of requests that this client rejected without contacting the cluster.
    pub fn refused(&self) -> &Arc<AdmissionRefusals> {
        &self.inner.shared.refused
    }

    /// Returns a receiver for the latest shard map, which is `None` until the client has reached the cluster.
    pub fn map(&self) -> watch::Receiver<Option<Arc<Map>>> {
        self.inner.shared.map.subscribe()
    }

    /// Opens a separate connection to a member, for services other than requests.
    ///
    /// # Errors
    /// [`TransportError`]; [`TransportError::Address`] for a node that is not in the map.
    pub async fn connect(&self, node: NodeId) -> Result<Channel, TransportError> {
        let shared = &self.inner.shared;
        let member = shared.map().and_then(|map| map.members.get(&node).cloned());
        let Some(member) = member else {
            return Err(TransportError::Address(format!("node {:016x}", node.0)));
        };
        connect(&member.address, shared.config.tls.as_ref()).await
    }

    pub(crate) fn state(&self) -> &ClientState {
        &self.inner.shared
    }

    pub(crate) async fn internal(
        &self,
        target: RequestTarget,
        kind: v1::internal::Kind,
        deadline: Instant,
    ) -> Result<answer::What, RequestError> {
        let what = submission::What::Internal(v1::Internal { kind: Some(kind) });
        self.ask(target, what, 0, RequestIdSource::None, deadline).await
    }

    /// Like [`Client::internal`], for a change that is recorded under the current task's actor.
    pub(crate) async fn internal_as_actor(
        &self,
        target: RequestTarget,
        kind: v1::internal::Kind,
        deadline: Instant,
    ) -> Result<answer::What, RequestError> {
        let what = submission::What::Internal(v1::Internal { kind: Some(kind) });
        let actor = Actor::current("").map(Box::new);
        self.ask_as(target, (what, actor), 0, RequestIdSource::None, deadline, request::ATTEMPT_TIMEOUT).await
    }

    /// Sends an internal query as a long poll, which the node holds for at most `hold`. The poll does not count toward
    /// `in_flight_max`.
    pub(crate) async fn internal_held(
        &self,
        target: RequestTarget,
        kind: v1::internal::Kind,
        bytes: usize,
        hold: Duration,
        deadline: Instant,
    ) -> Result<answer::What, RequestError> {
        let shared = &*self.inner.shared;
        let shard = shared.shard(target, deadline).await?;
        let what = submission::What::Internal(v1::Internal { kind: Some(kind) });
        let question = OutboundRequest {
            shard: shard.0,
            last_slot: target.last_slot(),
            deadline,
            ticket: None,
            trace: banyan_trace::current(),
            actor: None,
            what: what.into(),
            bytes,
        };
        // The node counts as unresponsive only after the hold time has passed.
        request::ask(shared, target, question, hold + request::ATTEMPT_TIMEOUT).await
    }

    fn ask(
        &self,
        target: RequestTarget,
        what: submission::What,
        bytes: usize,
        id_source: RequestIdSource,
        deadline: Instant,
    ) -> impl Future<Output = Result<answer::What, RequestError>> {
        self.ask_as(target, (what, None), bytes, id_source, deadline, request::ATTEMPT_TIMEOUT)
    }

    /// The future is boxed, because it would otherwise be compiled into every caller and enlarge their futures.
    #[inline(never)]
    fn ask_as(
        &self,
        target: RequestTarget,
        (what, actor): (submission::What, Option<Box<v1::Actor>>),
        bytes: usize,
        id_source: RequestIdSource,
        deadline: Instant,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<answer::What, RequestError>> {
        self.admit_and_send(target, (what.into(), actor), bytes, id_source, deadline, timeout).boxed()
    }

    async fn admit_and_send(
        &self,
        target: RequestTarget,
        (what, actor): (Payload, Option<Box<v1::Actor>>),
        bytes: usize,
        id_source: RequestIdSource,
        deadline: Instant,
        timeout: Duration,
    ) -> Result<answer::What, RequestError> {
        let shared = &*self.inner.shared;
        if bytes > REQUEST_BYTES_MAX {
            return Err(RequestError::Refused(format!(
                "request size {bytes} exceeds {REQUEST_BYTES_MAX} bytes"
            )));
        }
        let weight = bytes.max(REQUEST_BYTES_MIN).min(shared.config.in_flight_bytes_max);
        let busy = |limit: &Counter, retry_after| {
            limit.inc();
            RequestError::Busy { retry_after }
        };
        let permit = shared.limiter.admit(target, weight);
        let _permit = permit.ok_or_else(|| busy(&shared.refused.in_flight, BUSY_RETRY_AFTER))?;

        let shard = shared.shard(target, deadline).await?;
        let shard_limiter = shared.shard_limiter(shard);
        let _shard_permit = shard_limiter
            .admit(target, 0)
            .ok_or_else(|| busy(&shared.refused.overloaded, request::OVERLOADED_RETRY_AFTER))?;
        let ticket = match id_source {
            RequestIdSource::None => None,
            RequestIdSource::Own => Some(shared.sessions.ticket(shard)),
            RequestIdSource::Given(id) => Some(RequestTicket::Given(id)),
        };
        let question = OutboundRequest {
            shard: shard.0,
            last_slot: target.last_slot(),
            deadline,
            ticket,
            trace: banyan_trace::current(),
            actor,
            what,
            bytes,
        };
        let response = request::ask(shared, target, question, timeout).await;
        match &response {
            Ok(_) => shard_limiter.widen(),
            Err(RequestError::Busy { .. }) => shard_limiter.narrow(),
            Err(_) => {}
        }
        response
    }
}

fn response(response: answer::What) -> Result<ResponsePrimitive, RequestError> {
    match response {
        answer::What::Response(bytes) => Ok(convert::response_from_bytes(bytes)?),
        other => Err(unexpected(&other)),
    }
}

pub(crate) fn unexpected(response: &answer::What) -> RequestError {
    let kind = match response {
        answer::What::Response(_) => "response",
        answer::What::Members(_) => "members",
        answer::What::Polled(_) => "polled",
        answer::What::Routed(_) => "routed",
        answer::What::Discovered(_) => "discovered",
        answer::What::Keys(_) => "keys",
        answer::What::Policies(_) => "policies",
        _ => "response",
    };
    RequestError::Answer(ConversionError::Unknown { what: kind, value: "unexpected response".to_owned() })
}
