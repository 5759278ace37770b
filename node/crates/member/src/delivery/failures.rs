//! Queues whose last delivery failed, with the reason, so that an operator can see why a subscriber receives nothing.
//!
//! The records exist only on this node, and only while it leads the shard. The next leader starts with none.

use banyan_model::{Path, Uri, outbox::Notify};
use parking_lot::Mutex;
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};
use tokio::sync::broadcast;

/// Maximum length of a reason; a contact's response may be long.
const REASON_BYTES_MAX: usize = 200;
/// Capacity of the channel that reports subscribers as reachable again. A dispatcher that misses a report waits out the
/// backoff.
const RETURNS_MAX: usize = 256;

/// Failure record of a queue.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeliveryFailure {
    /// Number of consecutive failures.
    pub failures: u32,
    /// Reason for the last failure.
    pub why: String,
}

/// A subscriber and the server that receives its notifications. A subscriber may use several servers, and one of them
/// may be gone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Subscriber {
    entity: String,
    server: String,
}

impl Subscriber {
    /// Returns the receiver of a notification, or `None` if its entity is unknown.
    pub(super) fn of(notify: &Notify) -> Option<Subscriber> {
        Some(Subscriber::new(notify.creator.as_ref()?, &notify.contact))
    }

    /// Creates a subscriber from an entity and one of its contacts.
    pub(super) fn new(entity: &str, contact: &str) -> Subscriber {
        let server = Uri::parse(contact).map_or(contact, |contact| contact.origin);
        Subscriber { entity: entity.to_owned(), server: server.to_owned() }
    }
}

/// Failure records of a node's dispatchers. Every recorded queue is also tracked by a dispatcher.
#[derive(Debug)]
pub struct DeliveryFailures {
    records: Mutex<Records>,
    returns: broadcast::Sender<Arc<[Path]>>,
}

#[derive(Debug, Default)]
struct Records {
    /// The failure and the subscriber of each queue.
    queues: HashMap<Path, (DeliveryFailure, Option<Subscriber>)>,
    /// The queues of each subscriber entity.
    by_subscriber: HashMap<String, BTreeSet<Path>>,
}

impl Default for DeliveryFailures {
    fn default() -> DeliveryFailures {
        DeliveryFailures { records: Mutex::default(), returns: broadcast::Sender::new(RETURNS_MAX) }
    }
}

impl DeliveryFailures {
    /// Records a failed delivery. `failures` is the number of consecutive failures.
    pub(super) fn record(&self, queue: &Path, subscriber: Option<&Subscriber>, failures: u32, why: &str) {
        let why = why[..why.floor_char_boundary(REASON_BYTES_MAX)].to_owned();
        let records = &mut *self.records.lock();
        if let Some(subscriber) = subscriber {
            records.by_subscriber.entry(subscriber.entity.clone()).or_default().insert(queue.clone());
        }
        let failure = DeliveryFailure { failures, why };
        records.queues.insert(queue.clone(), (failure, subscriber.cloned()));
    }

    /// Removes the record of a queue whose last attempt did not fail.
    pub(super) fn clear(&self, queue: &Path) {
        let records = &mut *self.records.lock();
        let Some((_, Some(subscriber))) = records.queues.remove(queue) else { return };
        if let Some(queues) = records.by_subscriber.get_mut(&subscriber.entity) {
            queues.remove(queue);
            if queues.is_empty() {
                records.by_subscriber.remove(&subscriber.entity);
            }
        }
    }

    /// Makes the dispatchers retry all queues of a subscriber early, because it sent a request.
    pub(super) fn subscriber_is_back(&self, subscriber: &str) {
        self.try_again(subscriber, |_| true);
    }

    /// Makes the dispatchers retry a subscriber's queues for one server early, because that server accepted a
    /// notification.
    pub(super) fn contact_is_back(&self, subscriber: &Subscriber) {
        self.try_again(&subscriber.entity, |known| known == subscriber);
    }

    fn try_again(&self, entity: &str, concerns: impl Fn(&Subscriber) -> bool) {
        let queues: Arc<[Path]> = {
            let records = self.records.lock();
            let Some(queues) = records.by_subscriber.get(entity) else { return };
            let is_concerned = |queue: &&Path| match records.queues.get(*queue) {
                Some((_, Some(subscriber))) => concerns(subscriber),
                _ => false,
            };
            queues.iter().filter(is_concerned).cloned().collect()
        };
        if !queues.is_empty() {
            // Sending fails only if no dispatcher runs, in which case there is nothing to retry.
            let _ = self.returns.send(queues);
        }
    }

    /// Subscribes to the queue lists of subscribers that are reachable again.
    pub(super) fn returns(&self) -> broadcast::Receiver<Arc<[Path]>> {
        self.returns.subscribe()
    }

    /// Returns the failure record of a queue, if it has one.
    pub fn of(&self, queue: &Path) -> Option<DeliveryFailure> {
        self.records.lock().queues.get(queue).map(|(failure, _)| failure.clone())
    }
}
