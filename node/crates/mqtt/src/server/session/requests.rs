//! Executes the client's packets in the order in which they arrived.
//!
//! Messages are written without waiting for each other, and acknowledged in order. A SUBSCRIBE or UNSUBSCRIBE starts once
//! the earlier messages are stored, and later packets wait for it.

use super::{
    CREDENTIAL_ENDED, Ending, Session, Step,
    publish::{Incoming, Response},
    store::Form,
    subscribe::Subscribing,
};
use crate::protocol::{MessageRefusal, Subscription};
use banyan_broker::Position;
use banyan_net::{Share, TenantId};
use banyan_program::internal::{SpareCore, is_large};
use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use std::{
    collections::VecDeque,
    num::NonZeroU16,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

/// Number of queued filters at which reading pauses. A decoded filter is much larger than its bytes.
const FILTERS_MAX: usize = 1_000;
/// While the cluster does not respond, more requests are read, so that a PINGREQ behind QoS 0 messages gets its response.
const STALLED_AFTER: Duration = Duration::from_secs(1);
const STALLED_MAX: usize = 4_096;
/// The memory that such a request is charged, besides its packet.
pub(super) const STALLED_REQUEST_BYTES: usize = 1 << 10;
/// Capacity that the queues of an idle connection keep.
const IDLE_CAPACITY: usize = 1;

pub(super) enum Request {
    Publish(Incoming),
    Release(NonZeroU16),
    /// With the part of the memory budget that the packet uses.
    Subscribe(NonZeroU16, Vec<Subscription>, Share),
    Unsubscribe(NonZeroU16, Vec<String>, Share),
}

impl Request {
    fn filters(&self) -> usize {
        match self {
            Request::Subscribe(_, subscriptions, _) => subscriptions.len(),
            Request::Unsubscribe(_, filters, _) => filters.len(),
            Request::Publish(_) | Request::Release(_) => 0,
        }
    }

    fn is_large(&self) -> bool {
        matches!(self, Request::Publish(incoming) if is_large(incoming.message.payload.len()))
    }
}

/// The result of a step for which the following requests have waited.
pub(super) enum Continuation {
    /// The rate limits allow the next request.
    Admitted,
    /// The next request, a large message, may be parsed.
    CoreAcquired(SpareCore),
    /// An API has executed or rejected a message.
    Executed(Box<Incoming>, Result<(), MessageRefusal>),
    /// The payload of a Sparkplug birth message, by its topic.
    Birth(String, Option<Bytes>),
    /// The number of the connection, unless the cluster cannot record it.
    Recorded(Option<u64>),
    Confirmed(Box<Subscribing>, Position),
    /// With the number of the group of each subscription.
    Subscribed(Box<Subscribing>, Result<Vec<u64>, Ending>),
    Unsubscribed(NonZeroU16, Vec<bool>, Result<Vec<u64>, Ending>),
}

#[derive(Default)]
pub(super) struct Requests {
    queue: VecDeque<Request>,
    /// The number of filters in the queue.
    filters: usize,
    /// True if the first request in the queue has been counted against the rate limits.
    is_admitted: bool,
    has_tried_recording: bool,
    waiting_for: Option<BoxFuture<'static, Continuation>>,
    /// The writes that have been started, in order.
    pub(super) responses: VecDeque<Response>,
    /// True once a request has ended the connection, so that no later one may be executed or acknowledged.
    pub(super) has_failed: bool,
}

impl Requests {
    /// Returns the number of unfinished requests.
    pub(super) fn len(&self) -> usize {
        self.queue.len() + self.responses.len() + usize::from(self.waiting_for.is_some())
    }

    /// Returns true if no further packet may be read.
    pub(super) fn is_full(&self, in_flight_max: NonZeroU16, now: Instant) -> bool {
        let is_stalled = || self.stalls_at().is_some_and(|at| at <= now);
        self.len() >= usize::from(in_flight_max.get()) && (self.len() >= STALLED_MAX || !is_stalled())
            || self.filters >= FILTERS_MAX
    }

    /// Returns when the oldest write counts as stalled.
    pub(super) fn stalls_at(&self) -> Option<Instant> {
        Some(self.responses.front()?.arrived()? + STALLED_AFTER)
    }

    pub(super) fn push(&mut self, request: Request) {
        self.filters += request.filters();
        self.queue.reserve_exact(usize::from(self.queue.capacity() == 0));
        self.queue.push_back(request);
    }

    /// Makes the remaining requests wait for a step.
    pub(super) fn wait_for(&mut self, step: impl Future<Output = Continuation> + Send + 'static) {
        self.waiting_for = Some(step.boxed());
    }
}

impl Session {
    pub(super) fn execute(&mut self, context: &mut Context<'_>) -> Step {
        if self.requests.len() == 0 {
            self.requests.queue.shrink_to(IDLE_CAPACITY);
            self.requests.responses.shrink_to(IDLE_CAPACITY);
            return Ok(false);
        }
        let step = self
            .respond(context)
            .and_then(|has_responded| Ok(self.start_requests(context)? || has_responded));
        self.requests.has_failed = step.is_err();
        step
    }

    fn start_requests(&mut self, context: &mut Context<'_>) -> Step {
        let mut has_progressed = false;
        loop {
            if let Some(step) = &mut self.requests.waiting_for {
                let Poll::Ready(continuation) = step.poll_unpin(context) else { return Ok(has_progressed) };
                self.requests.waiting_for = None;
                self.continue_with(continuation)?;
            } else if self.is_next_ready(context) {
                self.start_next()?;
            } else if self.requests.waiting_for.is_none() {
                return Ok(has_progressed);
            }
            has_progressed = true;
        }
    }

    fn start_next(&mut self) -> Result<(), Ending> {
        if self.credential.has_ended() {
            return Err(Ending::Revoked(CREDENTIAL_ENDED));
        }
        self.requests.is_admitted = false;
        let request = self.requests.queue.pop_front();
        self.requests.filters -= request.as_ref().map_or(0, Request::filters);
        match request {
            Some(Request::Publish(incoming)) => self.publish(incoming)?,
            Some(Request::Release(id)) => self.release(id),
            Some(Request::Subscribe(id, subscriptions, _share)) => self.subscribe(id, subscriptions),
            Some(Request::Unsubscribe(id, filters, _share)) => self.unsubscribe(id, filters),
            None => {}
        }
        Ok(())
    }

    fn continue_with(&mut self, continuation: Continuation) -> Result<(), Ending> {
        match continuation {
            Continuation::Admitted | Continuation::Recorded(None) => {}
            Continuation::Recorded(Some(number)) => {
                self.store.form = Form::Record;
                self.feed.confirm(number, false);
            }
            Continuation::CoreAcquired(core) => core.run(|| self.start_next())?,
            Continuation::Executed(incoming, outcome) => self.executed(*incoming, outcome),
            Continuation::Birth(topic, payload) => {
                self.publisher.classifier.learn_birth(&topic, payload.as_deref())
            }
            Continuation::Confirmed(subscribing, since) => self.confirmed(subscribing, &since),
            Continuation::Subscribed(subscribing, groups) => self.subscribed(*subscribing, &groups?),
            Continuation::Unsubscribed(id, existed, saved) => {
                saved?;
                self.link.wire.unsuback(id, &existed);
            }
        }
        Ok(())
    }

    /// Returns true if the next request can start. Otherwise starts the step that it needs, if any.
    fn is_next_ready(&mut self, context: &mut Context<'_>) -> bool {
        let are_stored = self.requests.responses.is_empty();
        // Each filter searches for retained messages, so each counts as one request.
        let (count, birth) = match self.requests.queue.front() {
            None => return false,
            // The PUBREL of an earlier connection's message writes to several subtrees.
            Some(Request::Release(id)) => (usize::from(!self.publisher.is_unreleased(*id)), None),
            Some(Request::Publish(incoming)) => {
                (1, self.publisher.classifier.missing_birth(&incoming.message.topic))
            }
            Some(_) if !are_stored || self.subscriptions.poll_restored(context).is_pending() => return false,
            Some(Request::Subscribe(..)) if self.feed.inbox.is_crowded() => return false,
            Some(Request::Subscribe(_, subscriptions, _)) => {
                let is_shared = subscriptions.iter().any(|one| self.topics.may_be_shared(&one.filter));
                let count = subscriptions.len().min(self.service.subscriptions_max);
                if is_shared
                    && matches!(self.store.form, Form::None)
                    && !std::mem::replace(&mut self.requests.has_tried_recording, true)
                {
                    self.record_late();
                    return false;
                }
                (count, None)
            }
            Some(Request::Unsubscribe(..)) => return true,
        };
        if !std::mem::replace(&mut self.requests.is_admitted, true) && !self.admit(count) {
            return false;
        }
        match birth {
            None if self.requests.queue.front().is_some_and(Request::is_large) => {
                let tenant = TenantId::of(&self.cluster.scl, &self.entity);
                self.requests.wait_for(SpareCore::acquire(tenant).map(Continuation::CoreAcquired));
            }
            None => return true,
            Some(topic) if are_stored => self.fetch_birth(topic),
            Some(_) => {}
        }
        false
    }

    /// Counts requests against the rate limits. Returns false if they must wait.
    fn admit(&mut self, count: usize) -> bool {
        let Self { service, cluster, origin, entity, .. } = self;
        let address = origin.address;
        let sources = (0..count).take_while(|_| service.guard.count_source(address).is_ok()).count();
        let entities =
            (0..sources).take_while(|_| service.guard.count_entity(&cluster.scl, entity).is_ok()).count();
        if entities == count {
            return true;
        }
        let cluster = Arc::clone(cluster);
        let entity = entity.clone();
        self.requests.wait_for(async move {
            for _ in sources..count {
                cluster.guard.wait_source(address).await;
            }
            for _ in entities..count {
                cluster.guard.wait_entity(&cluster.scl, &entity).await;
            }
            Continuation::Admitted
        });
        false
    }
}
