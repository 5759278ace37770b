//! The MQTT and WebSocket connections at this edge over which applications receive notifications
//! (docs/decisions/0104).

use banyan_codec::onem2m::Primitive;
use banyan_edge_core::topics::{Receipt, TopicMessage};
use banyan_model::Entity;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use tokio::sync::{mpsc, oneshot};

/// Maximum number of absent receivers, and of subscribers for each, that are remembered. The notifications of any others
/// wait for their next retry.
const MISSED_RECEIVERS_MAX: usize = 10_000;
const MISSED_SUBSCRIBERS_MAX: usize = 16;

/// The connections that listen for notifications, and the notifications that wait for a response.
#[derive(Default)]
pub(super) struct Connections {
    /// By the entity of the connection, then from the oldest connection to the newest.
    listeners: Mutex<HashMap<Entity, BTreeMap<u64, Listener>>>,
    next_number: AtomicU64,
    /// By request identifier, which is random, so only the receiver of a notification can respond to it.
    awaited: Mutex<HashMap<String, mpsc::Sender<u16>>>,
    /// The subscribers whose notifications found no connection, by the ID of the receiver as a topic level.
    missed: Mutex<HashMap<String, BTreeSet<String>>>,
}

/// The way to reach a connection.
pub(super) enum Listener {
    Mqtt { filters: Vec<String>, outgoing: mpsc::Sender<TopicMessage> },
    WebSocket { outgoing: mpsc::Sender<TopicMessage> },
}

/// The entry of a connection, which is removed on drop.
pub(super) struct Registration {
    connections: Arc<Connections>,
    entity: Entity,
    number: u64,
}

/// Receives the status codes of the responses to a notification, until it is dropped.
pub(super) struct Responses<'a> {
    connections: &'a Connections,
    request_id: &'a str,
    pub(super) codes: mpsc::Receiver<u16>,
}

impl Connections {
    /// Reserves an entry for a connection of an entity.
    pub(super) fn register(self: &Arc<Connections>, entity: Entity) -> Registration {
        Registration {
            connections: Arc::clone(self),
            entity,
            number: self.next_number.fetch_add(1, Ordering::Relaxed),
        }
    }

    /// Returns the MQTT connections of an entity that have subscribed to a topic.
    pub(super) fn subscribers(&self, entity: &Entity, topic: &str) -> Vec<mpsc::Sender<TopicMessage>> {
        let listeners = self.listeners.lock();
        let own = listeners.get(entity).into_iter().flat_map(BTreeMap::values);
        own.filter_map(|listener| listener.subscribed_to(topic)).collect()
    }

    /// Returns the newest WebSocket of an entity. An older one may be dead without the edge knowing.
    pub(super) fn websocket(&self, entity: &Entity) -> Option<mpsc::Sender<TopicMessage>> {
        self.listeners.lock().get(entity)?.values().rev().find_map(|listener| match listener {
            Listener::WebSocket { outgoing } => Some(outgoing.clone()),
            Listener::Mqtt { .. } => None,
        })
    }

    /// Returns true if an entity listens on any connection at this edge.
    pub(super) fn has(&self, entity: &Entity) -> bool {
        self.listeners.lock().contains_key(entity)
    }

    /// Records that a subscriber's notification found no connection of its receiver.
    pub(super) fn miss(&self, receiver: &str, subscriber: &Entity) {
        let mut missed = self.missed.lock();
        if missed.len() >= MISSED_RECEIVERS_MAX && !missed.contains_key(receiver) {
            // A receiver that is still absent is recorded again at its next retry.
            missed.clear();
        }
        let subscribers = missed.entry(receiver.to_owned()).or_default();
        if subscribers.len() < MISSED_SUBSCRIBERS_MAX {
            subscribers.insert(subscriber.0.clone());
        }
    }

    /// Returns the subscribers whose notifications wait for a receiver, and forgets them.
    pub(super) fn take_missed(&self, receiver: &str) -> BTreeSet<String> {
        self.missed.lock().remove(receiver).unwrap_or_default()
    }

    /// Starts waiting for the responses to a notification.
    pub(super) fn await_responses<'a>(&'a self, request_id: &'a str) -> Responses<'a> {
        let (sender, codes) = mpsc::channel(1);
        self.awaited.lock().insert(request_id.to_owned(), sender);
        Responses { connections: self, request_id, codes }
    }

    /// Passes a client's response to the notification that waits for it. A late or repeated response has no effect.
    pub(super) fn settle(&self, response: &Primitive) {
        let code = response.text("rsc").and_then(|code| code.parse().ok());
        if let Some((request_id, code)) = response.text("rqi").zip(code)
            && let Some(waiting) = self.awaited.lock().get(request_id)
        {
            // Only the first response counts.
            let _ = waiting.try_send(code);
        }
    }
}

impl Listener {
    fn subscribed_to(&self, topic: &str) -> Option<mpsc::Sender<TopicMessage>> {
        let Listener::Mqtt { filters, outgoing } = self else { return None };
        filters.iter().any(|filter| matches(filter, topic)).then(|| outgoing.clone())
    }
}

impl Registration {
    pub(super) fn entity(&self) -> &Entity {
        &self.entity
    }

    /// Makes the connection reachable, or with `None` unreachable.
    pub(super) fn listen(&self, listener: Option<Listener>) {
        let mut listeners = self.connections.listeners.lock();
        match (listener, listeners.get_mut(&self.entity)) {
            (Some(listener), _) => {
                drop(listeners.entry(self.entity.clone()).or_default().insert(self.number, listener))
            }
            (None, Some(own)) => {
                own.remove(&self.number);
                if own.is_empty() {
                    listeners.remove(&self.entity);
                }
            }
            (None, None) => {}
        }
    }

    /// Returns this connection if it has subscribed to a topic.
    pub(super) fn subscribed_to(&self, topic: &str) -> Option<mpsc::Sender<TopicMessage>> {
        self.connections.listeners.lock().get(&self.entity)?.get(&self.number)?.subscribed_to(topic)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.listen(None);
    }
}

impl Drop for Responses<'_> {
    fn drop(&mut self) {
        self.connections.awaited.lock().remove(self.request_id);
    }
}

/// Sends a message on a connection. Returns `None` if the connection has not taken it.
pub(super) async fn send(
    connection: &mpsc::Sender<TopicMessage>,
    topic: &str,
    text: &bytes::Bytes,
) -> Option<Receipt> {
    let (receipt, outcome) = oneshot::channel();
    let message = TopicMessage { topic: topic.to_owned(), payload: text.clone(), receipt: Some(receipt) };
    connection.send(message).await.ok()?;
    outcome.await.ok()
}

/// Returns true if an MQTT topic filter matches a topic.
fn matches(filter: &str, topic: &str) -> bool {
    let mut levels = topic.split('/');
    for wanted in filter.split('/') {
        if wanted == "#" {
            return true;
        }
        if levels.next().is_none_or(|level| wanted != "+" && wanted != level) {
            return false;
        }
    }
    levels.next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_reaches_only_the_connections_of_its_own_entity() {
        let connections = Arc::new(Connections::default());
        let [a, b] = ["a", "b"].map(|name| Entity(name.to_owned()));
        let listen = |entity: &Entity, filter: &str| {
            let registration = connections.register(entity.clone());
            registration.listen(Some(Listener::Mqtt {
                filters: vec![filter.to_owned()],
                outgoing: mpsc::channel(1).0,
            }));
            registration
        };
        let registrations =
            [listen(&a, "/oneM2M/req/+/Ca/#"), listen(&a, "/oneM2M/req/+/Ca"), listen(&b, "/oneM2M/#")];
        assert_eq!(connections.subscribers(&a, "/oneM2M/req/id-in/Ca/json").len(), 1);
        assert_eq!(connections.subscribers(&a, "/oneM2M/req/id-in/Cb/json").len(), 0);
        drop(registrations);
        assert!(!connections.has(&a) && !connections.has(&b));
    }
}
