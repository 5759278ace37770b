//! Sessions in the form of release 0.3.0: a JSON document in the session's container, with times as positions.
//!
//! A document is imported when its client connects. It is written only until the feature `mqtt-broker` is in use, so that
//! an upgrade can be rolled back.

use super::message::ActiveSubscription;
use crate::protocol::QoS;
use banyan_broker::{Position, Slots, address};
use banyan_client::Client;
use banyan_http::request::readings;
use banyan_model::{
    Body, Entity, Method, Path, Refusal, Representation, RequestPrimitive, ResourceType, ResponsePrimitive,
    StatusCode, Timestamp, Value,
    envelope::{order_at, time_of},
    path::Slot,
    record::instance_sequence,
};
use banyan_program::clock;
use banyan_proto::v1;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{collections::HashSet, num::NonZeroU32, sync::Arc, time::Duration};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep},
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Lifetime of the container of a session that expires in another way.
pub(super) const UNLIMITED: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);
/// Lifetime of a document whose client is connected, in case its edge fails.
pub(super) const WHILE_CONNECTED: Duration = Duration::from_secs(30 * 24 * 60 * 60);

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Document {
    /// The connection that wrote the document.
    pub(super) connection: u64,
    is_connected: bool,
    subscriptions: Vec<Subscription>,
}

#[derive(Serialize, Deserialize)]
struct Subscription {
    filter: String,
    qos: u8,
    leaves_out_own: bool,
    keeps_retain_flag: bool,
    identifier: Option<NonZeroU32>,
    sources: Vec<Source>,
}

/// The position in the containers at or below one path.
#[derive(Serialize, Deserialize)]
struct Source {
    scope: String,
    /// For each slot range, identified by its last slot, the time before which the client has received all messages.
    times_ms: Vec<(u64, i64)>,
    /// Later messages that the client has acknowledged: the last one of each container.
    seen: Vec<Seen>,
    sent_until_ms: Option<i64>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Seen {
    container: String,
    time_ms: i64,
    sequence: u64,
}

impl Document {
    /// Converts a session. Messages in flight count as not yet sent.
    pub(super) fn new<'a>(
        connection: u64,
        is_connected: bool,
        subscriptions: impl Iterator<Item = &'a ActiveSubscription>,
        progress: &v1::MqttProgress,
    ) -> Document {
        let mut position = Position::from(progress.position.as_ref());
        for instance in progress.in_flight.iter().filter_map(|message| message.instance.as_ref()) {
            let slots = address::slot(&instance.address).map_or(Slots::ALL, Slots::only);
            position.update(slots, |order| order.min(instance.order.saturating_sub(1)));
        }
        let seen = progress.seen.iter().map(|seen| Seen {
            container: address::path(&seen.address).to_string(),
            time_ms: time_of(seen.order).0,
            sequence: seen.sequence,
        });
        let seen: Vec<Seen> = seen.collect();
        let convert = |ActiveSubscription { options, filter, since, .. }: &ActiveSubscription| {
            let mut since = since.clone()?;
            since.raise(&position);
            let scopes: HashSet<Path> =
                filter.patterns().iter().flat_map(|(_, pattern)| scopes(pattern)).collect();
            let time = |order: u64| time_of(order.saturating_add(1)).0;
            let source = |scope: Path| {
                let times_ms = if scope.holds_subtrees() {
                    since.pieces(Slots::ALL).map(|(slots, order)| (slots.last.0, time(order))).collect()
                } else {
                    vec![(u64::MAX, time(since.at(scope.slot())))]
                };
                Source { scope: scope.to_string(), times_ms, seen: seen.clone(), sent_until_ms: None }
            };
            Some(Subscription {
                filter: options.filter.clone(),
                qos: options.qos as u8,
                leaves_out_own: options.leaves_out_own,
                keeps_retain_flag: options.keeps_retain_flag,
                identifier: options.identifier,
                sources: scopes.into_iter().filter(|_| options.qos > QoS::AtMostOnce).map(source).collect(),
            })
        };
        Document { connection, is_connected, subscriptions: subscriptions.filter_map(convert).collect() }
    }

    /// Converts the document to the stored form of a session.
    pub(super) fn into_session(self) -> (Vec<v1::MqttSubscription>, v1::MqttProgress) {
        let mut progress = v1::MqttProgress::default();
        let mut subscriptions = Vec::new();
        for Subscription { filter, qos, leaves_out_own, keeps_retain_flag, identifier, sources } in
            self.subscriptions
        {
            // A subscription with QoS 0 has no sources.
            let now = order_at(Timestamp(clock::now_ms()));
            let mut since: Position =
                [(Slots::ALL, if sources.is_empty() { now } else { 0 })].into_iter().collect();
            for source in sources {
                since.raise(&source.position());
                progress.seen.extend(source.seen.iter().filter_map(|seen| {
                    let address = address::of(&Path::parse(&seen.container)?)?;
                    Some(v1::InstanceRef {
                        address,
                        sequence: seen.sequence,
                        order: order_at(Timestamp(seen.time_ms)),
                    })
                }));
            }
            subscriptions.push(v1::MqttSubscription {
                filter,
                qos: qos.into(),
                no_local: leaves_out_own,
                retain_as_published: keeps_retain_flag,
                identifier: identifier.map_or(0, NonZeroU32::get),
                since: Some((&since).into()),
                ..v1::MqttSubscription::default()
            });
        }
        (subscriptions, progress)
    }
}

impl Source {
    /// Returns the position in the slots of the source's scope.
    fn position(&self) -> Position {
        let before = |time: i64| order_at(Timestamp(time)).saturating_sub(1);
        let (last_slots, orders) = self.times_ms.iter().map(|(last, time)| (*last, before(*time))).unzip();
        let position = Position::from(Some(&v1::TopicPosition { last_slots, orders }));
        let slot: Option<Slot> =
            Path::parse(&self.scope).filter(|scope| !scope.holds_subtrees()).map(|scope| scope.slot());
        position.pieces(slot.map_or(Slots::ALL, Slots::only)).collect()
    }
}

/// Returns the paths that release 0.3.0 may watch for a pattern: the part before the first wildcard, or sclBase.
fn scopes(pattern: &str) -> impl Iterator<Item = Path> {
    let fixed = address::names(pattern).take_while(|name| ![address::ONE, address::REST].contains(name));
    let scope = address::path(&address::join(fixed));
    scope.holds_subtrees().then(Path::scl_base).into_iter().chain([scope])
}

/// The document of one session.
#[derive(Clone)]
pub(super) struct DocumentStore {
    client: Client,
    container: Path,
    entity: Entity,
    /// The revision of the last document that was written. The lock keeps the writes in order.
    written: Arc<Mutex<u64>>,
}

impl DocumentStore {
    pub(super) fn new(client: Client, container: Path, entity: Entity) -> DocumentStore {
        DocumentStore { client, container, entity, written: Arc::default() }
    }

    /// Returns the document, if there is one that this release can read.
    pub(super) async fn read(&self) -> Option<Document> {
        latest(
            self.send(Method::Retrieve, self.container.child("contentInstances").child("latest"), None).await,
        )
    }

    /// Stores a document unless a later revision was stored, and makes the session expire after `lifetime`. Returns false,
    /// and stores nothing, if another connection has taken the session over since the first revision.
    pub(super) async fn write(
        self,
        document: Document,
        revision: u64,
        lifetime: Duration,
    ) -> Result<bool, Refusal> {
        let mut written = self.written.lock().await;
        if *written > 0 && !self.is_owned_by(document.connection).await {
            return Ok(false);
        }
        if revision > *written {
            self.append(&document).await?;
            if *written == 0 || !document.is_connected {
                self.expire_after(lifetime).await?;
            }
            *written = revision;
        }
        Ok(true)
    }

    pub(super) async fn is_owned_by(&self, connection: u64) -> bool {
        self.read().await.is_some_and(|stored| stored.connection == connection)
    }

    /// Stores a document that is being imported under another connection, which makes the edge of its previous connection
    /// close that. Returns the sequence number of the copy.
    pub(super) async fn take_over(&self, document: &mut Document) -> Result<u64, Refusal> {
        document.connection = rand::random();
        document.is_connected = false;
        let address = self.append(document).await?.resource_uri.unwrap_or_default();
        self.expire_after(UNLIMITED).await?;
        let sequence = address.rsplit('/').next().and_then(instance_sequence);
        sequence
            .ok_or_else(|| Refusal::new(StatusCode::InternalServerError, "the new document has no address"))
    }

    async fn append(&self, document: &Document) -> Result<ResponsePrimitive, Refusal> {
        let bytes = serde_json::to_vec(document).expect("strings and numbers always serialize").into();
        let instance = readings::instance("application/json", &bytes);
        succeeded(self.send(Method::Create, self.container.child("contentInstances"), Some(instance)).await)
    }

    async fn expire_after(&self, lifetime: Duration) -> Result<(), Refusal> {
        let millis = i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX);
        let mut container = Representation::new(ResourceType::Container);
        container.set("expirationTime", Value::Datetime(Timestamp(clock::now_ms().saturating_add(millis))));
        container.set("maxNrOfInstances", Value::Long(1));
        succeeded(self.send(Method::Update, self.container.clone(), Some(container)).await).map(drop)
    }

    pub(super) async fn delete(&self) -> Result<(), Refusal> {
        succeeded(self.send(Method::Delete, self.container.clone(), None).await).map(drop)
    }

    async fn send(&self, method: Method, target: Path, body: Option<Representation>) -> ResponsePrimitive {
        let body = body.map_or(Body::None, Body::Representation);
        let request = RequestPrimitive { body, ..RequestPrimitive::new(method, target, self.entity.clone()) };
        send_until_answered(&self.client, request).await
    }
}

/// Retries a request until the cluster gives a definitive response.
pub(super) async fn send_until_answered(client: &Client, request: RequestPrimitive) -> ResponsePrimitive {
    loop {
        let response = client.submit(request.clone(), Instant::now() + REQUEST_TIMEOUT).await;
        let response = response.unwrap_or_else(|error| error.response());
        if !matches!(response.status, StatusCode::ServiceUnavailable | StatusCode::RequestTimeout) {
            return response;
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Returns the content of the instance in a response.
pub(super) fn content(response: ResponsePrimitive) -> Option<bytes::Bytes> {
    let Body::Representation(instance) = response.body else { return None };
    match instance.get("content") {
        Some(Value::Content(content)) => Some(content.bytes.clone()),
        _ => None,
    }
}

fn latest<T: DeserializeOwned>(response: ResponsePrimitive) -> Option<T> {
    serde_json::from_slice(&content(response)?).ok()
}

fn succeeded(response: ResponsePrimitive) -> Result<ResponsePrimitive, Refusal> {
    match response.status {
        StatusCode::Ok | StatusCode::Created => Ok(response),
        status => Err(Refusal::new(status, response.info)),
    }
}
