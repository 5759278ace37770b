//! The MQTT binding, with the edge as the broker (docs/decisions/0104).

use super::{
    Cse,
    answer::{Code, OneM2mResponse},
    connections::{Listener, Registration},
    originator::{Client, Connected},
    primitive,
};
use banyan_codec::onem2m::{Primitive, Serialization, Specializations};
use banyan_edge_core::topics::{TopicApi, TopicBroker, TopicClient, TopicConnection, TopicMessage};
use banyan_model::{
    Refusal,
    onem2m::{event::MQTT_TARGET, id},
};
use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use std::{
    future::ready,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::mpsc;

const PREFIX: &str = "/oneM2M/";
/// How long a response waits for a client that does not read.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum length of the receiver in a notification target.
const RECEIVER_BYTES_MAX: usize = 256;

/// Serves the topics below `/oneM2M/`.
pub(super) struct MqttBinding(pub(super) Arc<Cse>);

struct Connection(Arc<State>);

struct State {
    cse: Arc<Cse>,
    client: Connected,
    outgoing: mpsc::Sender<TopicMessage>,
    registration: Registration,
}

/// The levels of a topic after the prefix.
struct Topic<'a> {
    kind: &'a str,
    originator: &'a str,
    receiver: &'a str,
    /// Some clients omit this level.
    format: Option<&'a str>,
}

impl TopicApi for MqttBinding {
    fn prefix(&self) -> &'static str {
        PREFIX
    }

    fn attach(&self, broker: Weak<dyn TopicBroker>) {
        self.0.broker.get_or_init(|| broker);
    }

    fn connect(&self, TopicClient { entity, address, outgoing }: TopicClient) -> Box<dyn TopicConnection> {
        let cse = Arc::clone(&self.0);
        let registration = cse.connections.register(entity.clone());
        let client = Connected { entity: cse.demands_proof.then_some(entity), address };
        Box::new(Connection(Arc::new(State { cse, client, outgoing, registration })))
    }
}

impl TopicConnection for Connection {
    fn subscribe(&self, filters: Vec<String>) {
        let State { cse, client, outgoing, registration } = &*self.0;
        let named = filters.iter().filter_map(|filter| Some(Topic::parse(filter)?.receiver.to_owned()));
        let receivers: Vec<String> =
            named.chain(client.entity.iter().map(|own| cse.receiver_of(own))).collect();
        registration
            .listen((!filters.is_empty()).then(|| Listener::Mqtt { filters, outgoing: outgoing.clone() }));
        receivers.iter().for_each(|receiver| cse.resume_notifications(receiver));
    }

    fn receive(&self, topic: &str, payload: Bytes) -> BoxFuture<'static, Result<(), Refusal>> {
        match Topic::parse(topic).and_then(|topic| Some((topic.kind, topic.serialization(&payload)?))) {
            Some(("req" | "reg_req", _)) => Arc::clone(&self.0).request(topic.to_owned(), payload).boxed(),
            // An earlier request of this connection may be waiting for the response.
            Some(("resp", of)) => {
                let response =
                    of.to_json(payload, &Specializations::default()).and_then(|json| Primitive::parse(&json));
                ready(response.map(|response| self.0.cse.connections.settle(&response))).boxed()
            }
            _ => ready(Err(invalid_topic())).boxed(),
        }
    }
}

impl State {
    /// Executes a request and publishes its response. Fails if the request failed and nobody receives the reason.
    async fn request(self: Arc<State>, topic: String, payload: Bytes) -> Result<(), Refusal> {
        let cse = &self.cse;
        let topic = Topic::parse(&topic).ok_or_else(invalid_topic)?;
        let serialization = topic.serialization(&payload).ok_or_else(invalid_topic)?;
        let mut request = None;
        let checked = cse
            .parse_primitive(&self.client, serialization, payload)
            .await
            .map(|parsed| &*request.insert(parsed));
        let (text, failure) = match checked.and_then(|request| self.check(&topic, request).map(|()| request))
        {
            Ok(request) => {
                let reply = cse.execute_primitive(request, serialization, Client::Mqtt(&self.client)).await;
                let Some(text) = reply.text else { return Ok(()) };
                (text, reply.failure)
            }
            Err(error) => {
                let why = error.reason().to_owned();
                (cse.response_primitive(request.as_ref(), error), Some(why))
            }
        };
        let (actual, payload) = serialization.from_json(text, primitive::RESPONSE);
        let is_published = self.publish(&topic.of_response(actual), payload).await;
        match failure {
            Some(why) if !is_published => Err(Refusal::attribute("oneM2M request", why)),
            _ => Ok(()),
        }
    }

    /// Checks the IDs in the topic of a request.
    fn check(&self, topic: &Topic<'_>, request: &Primitive) -> Result<(), OneM2mResponse> {
        let Cse { names, scl, provider, .. } = &*self.cse;
        let receiver = id_in(topic.receiver);
        // Clients of Mobius name the CSEBase instead.
        if ![&names.id, &names.name]
            .contains(&&id::without_provider(provider, &receiver).trim_start_matches('/').to_owned())
        {
            let why = format!(
                "topic: the receiver {} is not this CSE, {}; to reach another CSE, put its address into to",
                topic.receiver, names.id
            );
            return Err(OneM2mResponse::refusal(Code::NOT_FOUND, why));
        }
        // A client that has no ID yet may put any name into the topic.
        let is_registration = topic.kind == "reg_req" || request.text("ty") == Some("2");
        let named = || id::entity(scl, names, id::without_provider(provider, &id_in(topic.originator)));
        if self.client.entity.is_some() && !is_registration && named() != self.client.entity {
            return Err(OneM2mResponse::refusal(
                Code::NOT_AUTHENTICATED,
                "topic: the originator is not the client that has logged in",
            ));
        }
        Ok(())
    }

    /// Sends a response to this connection. If it has not subscribed, sends the response to the client's other connections
    /// at this edge. Returns true if a connection has taken it.
    async fn publish(&self, topic: &str, payload: Bytes) -> bool {
        let own = self.registration.subscribed_to(topic).map(|own| vec![own]);
        let connections =
            own.unwrap_or_else(|| self.cse.connections.subscribers(self.registration.entity(), topic));
        let sends = connections.iter().map(|connection| {
            let message = TopicMessage { topic: topic.to_owned(), payload: payload.clone(), receipt: None };
            connection.send_timeout(message, RESPONSE_TIMEOUT)
        });
        join_all(sends).await.iter().any(Result::is_ok)
    }
}

impl<'a> Topic<'a> {
    fn parse(topic: &'a str) -> Option<Topic<'a>> {
        let mut levels = topic.strip_prefix(PREFIX)?.split('/');
        let topic = Topic {
            kind: levels.next()?,
            originator: levels.next()?,
            receiver: levels.next()?,
            format: levels.next(),
        };
        levels.next().is_none().then_some(topic)
    }

    /// Returns the serialization of a message on this topic; `None` if the last level names none.
    fn serialization(&self, payload: &[u8]) -> Option<Serialization> {
        Some(self.format.map_or(Some(Serialization::Json), Serialization::named)?.of_document(payload))
    }

    fn of_response(&self, of: Serialization) -> String {
        let kind = if self.kind == "reg_req" { "reg_resp" } else { "resp" };
        let levels = [kind, self.originator, self.receiver].into_iter().chain(self.format.map(|_| of.name()));
        PREFIX.to_owned() + &levels.collect::<Vec<_>>().join("/")
    }
}

impl Cse {
    /// Returns the topic of this CSE's notifications for a receiver.
    pub(super) fn notification_topic(&self, receiver: &str, of: Serialization) -> String {
        format!("{PREFIX}req/{}/{receiver}/{}", self.names.id, of.name())
    }

    /// Resolves an `mqtt:` URL without its query. The host is ignored, because it is the broker's address as the device
    /// sees it. The path is a receiver or the topic of its notifications, and defaults to the originator. Only a topic
    /// determines the serialization.
    pub(super) fn mqtt_target(&self, url: &str, originator: &str) -> Option<(String, Option<Serialization>)> {
        let (_, rest) = url.split_once("://")?;
        let path = rest.split_once('/').map_or("", |(_, path)| path.trim_matches('/'));
        let topic = format!("/{path}");
        let named = Topic::parse(&topic).and_then(|topic| topic.serialization(&[]));
        let receiver = match Topic::parse(&topic) {
            Some(Topic { receiver, .. }) => {
                (self.notification_topic(receiver, named?) == topic).then(|| receiver.to_owned())?
            }
            None if path.is_empty() => level_of(originator),
            None => path.to_owned(),
        };
        is_receiver(&receiver).then(|| (format!("{MQTT_TARGET}{receiver}"), named))
    }
}

/// Returns true if a name can be the receiver in the topic of a notification.
pub(super) fn is_receiver(name: &str) -> bool {
    name.len() <= RECEIVER_BYTES_MAX && !name.contains(['/', '+', '#', '?'])
}

/// Returns true if a topic belongs to this binding, even without its first slash.
pub(super) fn is_binding_topic(topic: &str) -> bool {
    topic.trim_start_matches('/').starts_with(&PREFIX[1..])
}

/// Returns true for the URL of an MQTT broker.
pub(super) fn is_url(url: &str) -> bool {
    url.split_once("://")
        .is_some_and(|(scheme, _)| ["mqtt", "mqtts"].iter().any(|known| scheme.eq_ignore_ascii_case(known)))
}

/// Returns an ID as a topic level: without its first slash, and with colons for the others.
pub(super) fn level_of(id: &str) -> String {
    id.strip_prefix('/').unwrap_or(id).replace('/', ":")
}

/// Reverses [`level_of`].
pub(super) fn id_in(level: &str) -> String {
    if level.contains(':') { format!("/{}", level.replace(':', "/")) } else { level.to_owned() }
}

fn invalid_topic() -> Refusal {
    Refusal::attribute(
        "topic",
        "nothing is stored below /oneM2M/; publish requests to /oneM2M/req/ORIGINATOR/CSE-ID/json, or with xml or cbor as the last level",
    )
}
