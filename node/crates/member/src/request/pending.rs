//! Pending requests, ordered by deadline. The task that removes an entry sends its response, so each request gets
//! exactly one.

use banyan_client::{AdmissionLimiter, Capacity, Permit};
use banyan_model::path::Slot;
use banyan_proto::v1::answer::What;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};
use tokio::sync::Notify;

/// Callback that sends a response.
pub(super) type Answer = Box<dyn FnOnce(What) + Send>;

/// Precision of the deadlines.
const TICK: Duration = Duration::from_millis(20);

/// Meaning of a missed deadline.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Nothing was changed.
    Read,
    /// The change may still happen.
    Write,
}

pub(super) struct PendingRequests {
    waiting: Mutex<RequestQueue>,
    /// Capacity, shared among the subtrees that requests address.
    limiter: Arc<AdmissionLimiter<Slot>>,
    /// Notified when the first request arrives.
    arrival: Notify,
}

#[derive(Default)]
struct RequestQueue {
    by_deadline: BTreeMap<(Instant, u64), Waiter>,
    next: u64,
}

struct Waiter {
    kind: Kind,
    answer: Answer,
    _permit: Permit<Slot>,
}

/// A pending request. Dropping the ticket without a response makes the request fail.
pub(super) struct Ticket {
    pending: Arc<PendingRequests>,
    key: (Instant, u64),
}

impl PendingRequests {
    /// Creates the registry. Must be called in a tokio runtime.
    pub(super) fn new(max: usize) -> Arc<PendingRequests> {
        let limiter = AdmissionLimiter::new(Capacity::places(max));
        let pending =
            Arc::new(PendingRequests { waiting: Mutex::default(), limiter, arrival: Notify::new() });
        crate::task::spawn(enforce_deadlines(Arc::downgrade(&pending)));
        pending
    }

    /// Registers a request. Gives `answer` back if the node or this subtree has no capacity.
    pub(super) fn register(
        self: &Arc<Self>,
        slot: Slot,
        deadline: Instant,
        kind: Kind,
        answer: Answer,
    ) -> Result<Ticket, Answer> {
        let Some(permit) = self.limiter.admit(slot, 0) else { return Err(answer) };
        let mut waiting = self.waiting.lock();
        let key = (deadline, waiting.next);
        waiting.next += 1;
        if waiting.by_deadline.is_empty() {
            self.arrival.notify_one();
        }
        waiting.by_deadline.insert(key, Waiter { kind, answer, _permit: permit });
        Ok(Ticket { pending: self.clone(), key })
    }

    /// Returns the number of pending requests.
    pub(super) fn len(&self) -> usize {
        self.waiting.lock().by_deadline.len()
    }

    fn take(&self, key: (Instant, u64)) -> Option<Waiter> {
        self.waiting.lock().by_deadline.remove(&key)
    }

    /// Fails the requests whose deadline has passed. Returns true if others remain.
    fn expire(&self, now: Instant) -> bool {
        loop {
            let late = {
                let mut waiting = self.waiting.lock();
                match waiting.by_deadline.first_entry() {
                    None => return false,
                    Some(first) if first.key().0 > now => return true,
                    Some(first) => first.remove(),
                }
            };
            (late.answer)(failure_response(late.kind, "the request did not complete before the deadline"));
        }
    }
}

impl Ticket {
    /// Responds to the request; has no effect after the deadline.
    pub(super) fn answer(self, what: What) {
        if let Some(waiter) = self.pending.take(self.key) {
            (waiter.answer)(what);
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if let Some(waiter) = self.pending.take(self.key) {
            (waiter.answer)(failure_response(waiter.kind, "the request was dropped without a response"));
        }
    }
}

fn failure_response(kind: Kind, why: &str) -> What {
    match kind {
        Kind::Read => super::busy(TICK, why),
        Kind::Write => What::OutcomeUnknown(why.to_owned()),
    }
}

async fn enforce_deadlines(pending: Weak<PendingRequests>) {
    loop {
        let Some(this) = pending.upgrade() else { return };
        if this.expire(Instant::now()) {
            drop(this);
            tokio::time::sleep(TICK).await;
        } else {
            // No request is pending. Wake periodically to check whether the router still exists.
            let idle_pending = this.clone();
            drop(this);
            let idle = tokio::time::timeout(Duration::from_secs(1), idle_pending.arrival.notified()).await;
            drop(idle_pending);
            if idle.is_ok() {
                tokio::time::sleep(TICK).await;
            }
        }
    }
}
