//! An API that another protocol serves on MQTT topics (docs/decisions/0104).
//!
//! Messages on these topics are not stored. The broker passes them to the API, and sends the API's messages to the one
//! connection that the API selects.

use banyan_model::{Entity, Refusal};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use std::{net::SocketAddr, sync::Weak};
use tokio::sync::{mpsc, oneshot};

/// An additional API for the resource tree, on the MQTT listeners.
pub trait TopicApi: Send + Sync {
    /// Returns the first levels of the API's topics, with a final slash.
    fn prefix(&self) -> &'static str;

    /// Tells the API where it can publish ordinary messages. Called once, if the edge has an MQTT listener.
    fn attach(&self, broker: Weak<dyn TopicBroker>);

    /// Registers a connection that has started to use the API's topics.
    fn connect(&self, client: TopicClient) -> Box<dyn TopicConnection>;
}

/// Publishes ordinary messages for an entity, with the topics and the permissions that its own connection would have.
pub trait TopicBroker: Send + Sync {
    /// Checks a topic without publishing to it.
    ///
    /// # Errors
    /// `PermissionDenied` if the entity may not publish to the topic, and `BadRequest` if the topic is invalid.
    fn check(&self, entity: &Entity, topic: &str) -> Result<(), Refusal>;

    /// Publishes a message with QoS 1. The future succeeds once the message is stored.
    fn publish(
        &self,
        entity: &Entity,
        topic: &str,
        payload: Bytes,
    ) -> BoxFuture<'static, Result<(), Refusal>>;
}

/// An authenticated MQTT connection.
pub struct TopicClient {
    /// In open mode, every client is the operator.
    pub entity: Entity,
    /// The client's address.
    pub address: SocketAddr,
    /// The messages for the client. The channel is closed when the connection ends.
    pub outgoing: mpsc::Sender<TopicMessage>,
}

/// The API's side of a connection. The broker drops it when the connection has ended.
pub trait TopicConnection: Send + Sync {
    /// Replaces the client's topic filters that start with the API's prefix.
    fn subscribe(&self, filters: Vec<String>);

    /// Takes a message as soon as it has arrived. The broker runs the futures of a connection in order and within the
    /// rate limits, and acknowledges a message when its future has succeeded.
    fn receive(&self, topic: &str, payload: Bytes) -> BoxFuture<'static, Result<(), Refusal>>;
}

/// A message from the API to a client.
pub struct TopicMessage {
    /// The topic.
    pub topic: String,
    /// The payload.
    pub payload: Bytes,
    /// Receives the outcome. It is dropped if the message cannot be sent, or the connection ends before its PUBACK.
    pub receipt: Option<oneshot::Sender<Receipt>>,
}

/// What is known about a message that was sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Receipt {
    /// The client has sent PUBACK.
    Acknowledged,
    /// The message was sent with QoS 0.
    Sent,
}
