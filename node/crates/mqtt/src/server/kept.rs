//! Persistent sessions (docs/decisions/0072).
//!
//! Nothing is queued, because the containers store the messages. A session is a document with the subscriptions and the
//! positions of their *sources* (a source is a watch on one subtree). It is stored in the subtree of the client's
//! entity, below a container to which no topic maps, so any edge can resume it. Recent changes to a large session are
//! stored next to the document, as an [`Amendment`] (docs/decisions/0084).

use super::{
    progress::{Checkpoint, MessagePosition},
    source::{Source, StartPoint, WhenFull},
    writer::{MessageWriter, Sender},
};
use crate::protocol::{MessageRefusal, QoS, RetainedWanted, Subscription, value};
use banyan_client::{Client, observe::Position};
use banyan_model::{
    Body, Method, Path, Representation, RequestPrimitive, ResourceType, StatusCode, Timestamp, Value,
    path::Slot,
};
use banyan_program::clock;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{collections::HashSet, num::NonZeroU32, sync::Arc, time::Duration};

/// Container with the sessions of an entity.
const SESSIONS: &str = "$mqtt";
/// The subcontainer of a session in which a replaced connection reports that it has closed.
const ENDED: &str = "ended";
/// Container of a session that holds its latest [`Amendment`].
const AMENDMENT: &str = "amendment";
/// A document with fewer subscriptions is cheap to rewrite, and is never amended.
pub(super) const AMENDED_FROM: usize = 32;
const MEDIA_TYPE: &str = "application/json";
/// How much longer than the session the document lives while the client is connected, so that renewals are rare.
const MARGIN: Duration = Duration::from_secs(2 * 60 * 60);
/// Maximum number of containers per source whose last acknowledged message is recorded. Messages of other containers
/// may be redelivered.
const SEEN_MAX: usize = 1_000;

/// A session as stored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Document {
    /// The connection that wrote the document.
    pub(super) connection: u64,
    /// False once the client has disconnected.
    pub(super) is_connected: bool,
    pub(super) subscriptions: Vec<KeptSubscription>,
    /// Distinguishes the documents that one connection writes while its client is connected. Missing before 0.4.0.
    #[serde(default)]
    pub(super) revision: u64,
}

/// All changes to the subscriptions since one document was written.
///
/// An amendment must not parse as a [`Document`], which [`Watch::ended`] would mistake for the end of the connection.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Amendment {
    /// The connection and the revision of that document.
    pub(super) connection: u64,
    pub(super) revision: u64,
    /// The filters that were subscribed to or unsubscribed from.
    pub(super) filters: HashSet<String>,
    /// The current subscriptions to those filters.
    pub(super) replacements: Vec<KeptSubscription>,
}

/// A subscription as stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct KeptSubscription {
    filter: String,
    qos: u8,
    leaves_out_own: bool,
    keeps_retain_flag: bool,
    identifier: Option<NonZeroU32>,
    sources: Vec<KeptSource>,
}

/// The stored position of one source.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct KeptSource {
    scope: String,
    /// For each slot range, identified by its last slot, the time up to which the client has received all messages.
    times_ms: Vec<(u64, i64)>,
    seen: Vec<SeenMessage>,
    sent_until_ms: Option<i64>,
}

/// The last message of a container that the client has acknowledged.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct SeenMessage {
    container: String,
    time_ms: i64,
    sequence: u64,
}

impl Document {
    /// Applies an amendment, unless it belongs to another document.
    fn amend(&mut self, amendment: Amendment) {
        if amendment.connection == self.connection && amendment.revision == self.revision {
            self.subscriptions.retain(|subscription| !amendment.filters.contains(&subscription.filter));
            self.subscriptions.extend(amendment.replacements);
        }
    }
}

impl KeptSubscription {
    /// Converts a subscription and its checkpoints, by path. Checkpoints are omitted for QoS 0, whose missed messages
    /// are not delivered.
    pub(super) fn new<'a>(
        subscription: &Subscription,
        sources: impl Iterator<Item = (&'a Path, &'a Checkpoint)>,
    ) -> KeptSubscription {
        let sources = sources.filter(|_| subscription.qos > QoS::AtMostOnce).map(|(scope, checkpoint)| {
            let Checkpoint { position, seen, sent_until } = checkpoint;
            let seen = seen.iter().take(SEEN_MAX).map(|(container, place)| SeenMessage {
                container: container.to_string(),
                time_ms: place.time.0,
                sequence: place.sequence,
            });
            KeptSource {
                scope: scope.to_string(),
                times_ms: position.times().map(|(last, time)| (last.0, time.0)).collect(),
                seen: seen.collect(),
                sent_until_ms: sent_until.map(|time| time.0),
            }
        });
        KeptSubscription {
            filter: subscription.filter.clone(),
            qos: subscription.qos as u8,
            leaves_out_own: subscription.leaves_out_own,
            keeps_retain_flag: subscription.keeps_retain_flag,
            identifier: subscription.identifier,
            sources: sources.collect(),
        }
    }

    pub(super) fn subscription(&self) -> Subscription {
        Subscription {
            filter: self.filter.clone(),
            qos: match self.qos {
                0 => QoS::AtMostOnce,
                1 => QoS::AtLeastOnce,
                _ => QoS::ExactlyOnce,
            },
            leaves_out_own: self.leaves_out_own,
            keeps_retain_flag: self.keeps_retain_flag,
            retained: RetainedWanted::Never,
            identifier: self.identifier,
        }
    }

    /// Returns where the source for a path resumes.
    pub(super) fn beginning(&self, scope: &Path) -> StartPoint {
        let scope = scope.to_string();
        let Some(source) = self.sources.iter().find(|source| source.scope == scope) else {
            return StartPoint::Next;
        };
        let times = source.times_ms.iter().map(|(last, time)| (Slot(*last), Timestamp(*time)));
        let seen = source.seen.iter().filter_map(|seen| {
            let place = MessagePosition { time: Timestamp(seen.time_ms), sequence: seen.sequence };
            Some((Path::parse(&seen.container)?, place))
        });
        StartPoint::After(Checkpoint {
            position: Position::from_times(times),
            seen: seen.collect(),
            sent_until: source.sent_until_ms.map(Timestamp),
        })
    }
}

/// The location of one session in the tree.
#[derive(Clone)]
pub(super) struct SessionLocation {
    writer: Arc<MessageWriter>,
    client: Client,
    sender: Arc<Sender>,
    container: Path,
    pub(super) connection: u64,
}

/// A write to a session's document by another connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ForeignWrite {
    /// The client has connected elsewhere.
    Replaced,
    /// A write of the previous connection has arrived late.
    Overwritten,
}

impl SessionLocation {
    /// Returns the location, or `None` if the client belongs to another SCL or its id is not a valid resource name.
    pub(super) fn new(
        writer: &Arc<MessageWriter>,
        client: &Client,
        sender: &Arc<Sender>,
        client_id: &str,
    ) -> Option<SessionLocation> {
        let own = writer.scl().local_path(&sender.client.entity.0)?;
        // A resource name cannot contain a slash.
        let name = client_id.replace('%', "%25").replace('/', "%2F");
        let sessions = own.child("containers").child(SESSIONS);
        let container = sessions.child("subcontainers").child(name);
        container.is_sound().then(|| SessionLocation {
            writer: Arc::clone(writer),
            client: client.clone(),
            sender: Arc::clone(sender),
            container,
            connection: rand::random(),
        })
    }

    /// Returns the document with its amendment applied, if there is one that this release can read.
    pub(super) async fn read(&self) -> Option<Document> {
        let mut document: Document = self.latest(&self.container).await?;
        if document.is_connected
            && document.subscriptions.len() >= AMENDED_FROM
            && let Some(amendment) = self.latest(&self.subcontainer(AMENDMENT)).await
        {
            document.amend(amendment);
        }
        Some(document)
    }

    async fn latest<T: DeserializeOwned>(&self, container: &Path) -> Option<T> {
        let latest = container.child("contentInstances").child("latest");
        let question = || RequestPrimitive::new(Method::Retrieve, latest.clone(), self.entity());
        match self.writer.send_with_retries(&self.sender, question).await.body {
            Body::Representation(instance) => match instance.get("content") {
                Some(Value::Content(content)) => serde_json::from_slice(&content.bytes).ok(),
                _ => None,
            },
            _ => None,
        }
    }

    /// Stores the document.
    ///
    /// # Errors
    /// The cluster rejects the write, for example because there are too many resources.
    pub(super) async fn write(&self, document: &Document) -> Result<(), MessageRefusal> {
        self.store(&self.container, document).await
    }

    /// Stores the amendment in place of the previous one.
    ///
    /// # Errors
    /// The cluster rejects the write.
    pub(super) async fn amend(&self, amendment: &Amendment) -> Result<(), MessageRefusal> {
        self.store(&self.subcontainer(AMENDMENT), amendment).await
    }

    async fn store(&self, container: &Path, value: &(impl Serialize + Sync)) -> Result<(), MessageRefusal> {
        let bytes = serde_json::to_vec(value).expect("strings and numbers always serialize").into();
        let instance = || value::instance(container, MEDIA_TYPE, &bytes, self.entity());
        self.writer.store_own(&self.sender, container, instance).await
    }

    /// Sets the document to expire with the session, counted from now.
    pub(super) async fn keep(&self, session_expiry: Duration, is_connected: bool) {
        self.keep_latest(&self.container, session_expiry, is_connected).await;
    }

    /// Keeps the latest amendment for at least as long as the document.
    pub(super) async fn keep_amendment(&self, session_expiry: Duration) {
        self.keep_latest(&self.subcontainer(AMENDMENT), session_expiry, true).await;
    }

    async fn keep_latest(&self, path: &Path, session_expiry: Duration, is_connected: bool) {
        let margin = if is_connected { MARGIN } else { Duration::ZERO };
        let millis = i64::try_from((session_expiry + margin).as_millis()).unwrap_or(i64::MAX);
        let mut container = Representation::new(ResourceType::Container);
        container.set("expirationTime", Value::Datetime(Timestamp(clock::now_ms().saturating_add(millis))));
        container.set("maxNrOfInstances", Value::Long(1));
        let update = || RequestPrimitive {
            body: Body::Representation(container.clone()),
            ..RequestPrimitive::new(Method::Update, path.clone(), self.entity())
        };
        let answer = self.writer.send_with_retries(&self.sender, update).await;
        if answer.status != StatusCode::Ok {
            tracing::debug!(status = ?answer.status, info = answer.info, "failed to update the expiry of an MQTT session");
        }
    }

    pub(super) async fn delete(&self) {
        let deletion = || RequestPrimitive::new(Method::Delete, self.container.clone(), self.entity());
        self.writer.send_with_retries(&self.sender, deletion).await;
    }

    /// Records that this connection has closed and published its will, with the positions of its subscriptions.
    pub(super) async fn record_closed(
        &self,
        subscriptions: Vec<KeptSubscription>,
    ) -> Result<(), MessageRefusal> {
        let document =
            Document { connection: self.connection, is_connected: false, subscriptions, revision: 0 };
        self.store(&self.subcontainer(ENDED), &document).await
    }

    /// Watches the document from now on.
    ///
    /// # Errors
    /// A node does not support watches.
    pub(super) async fn watch(&self) -> Result<Watch, MessageRefusal> {
        let scope = self.container.clone();
        let source =
            Source::open(self.client.clone(), scope, self.entity(), StartPoint::Next, WhenFull::Wait).await?;
        Ok(Watch { source, container: self.container.clone(), connection: self.connection })
    }

    fn subcontainer(&self, name: &str) -> Path {
        self.container.child("subcontainers").child(name)
    }

    fn entity(&self) -> banyan_model::Entity {
        self.sender.client.entity.clone()
    }
}

/// A watch on the documents that other connections write to a session.
pub(super) struct Watch {
    source: Source,
    container: Path,
    connection: u64,
}

impl Watch {
    /// Waits until another connection writes the document. `before` is the connection that this one has replaced.
    pub(super) async fn intrusion(&mut self, before: Option<u64>) -> ForeignWrite {
        loop {
            let arrival = self.source.next().await;
            if arrival.container != self.container {
                continue;
            }
            match serde_json::from_slice::<Document>(&arrival.instance.content.bytes) {
                Ok(document) if document.connection == self.connection => {}
                Ok(document) if Some(document.connection) == before => return ForeignWrite::Overwritten,
                _ => return ForeignWrite::Replaced,
            }
        }
    }

    /// Waits until another connection has closed, and returns its subscriptions with their positions.
    pub(super) async fn ended(&mut self, connection: u64) -> Vec<KeptSubscription> {
        loop {
            let arrival = self.source.next().await;
            let document = serde_json::from_slice::<Document>(&arrival.instance.content.bytes);
            if arrival.container != self.container
                && let Ok(document) = document
                && document.connection == connection
            {
                return document.subscriptions;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_amendment_applies_only_to_its_own_document() {
        // As 0.3.0 writes it.
        let stored = r#"{"connection":7,"is_connected":true,"subscriptions":[{"filter":"a","qos":1,
            "leaves_out_own":false,"keeps_retain_flag":false,"identifier":null,"sources":[]}]}"#;
        let document: Document = serde_json::from_str(stored).expect("a document");
        let added = KeptSubscription { filter: "b".to_owned(), ..document.subscriptions[0].clone() };
        for (connection, revision, expected) in [(7, 0, "b"), (7, 1, "a"), (8, 0, "a")] {
            let filters = ["a".to_owned(), "b".to_owned()].into();
            let amendment = Amendment { connection, revision, filters, replacements: vec![added.clone()] };
            let json = serde_json::to_string(&amendment).expect("JSON");
            assert!(serde_json::from_str::<Document>(&json).is_err());
            let mut amended = document.clone();
            amended.amend(amendment);
            let filters: Vec<&str> = amended.subscriptions.iter().map(|kept| kept.filter.as_str()).collect();
            assert_eq!(filters, [expected]);
        }
    }

    #[test]
    fn a_subscription_survives_a_round_trip() {
        let subscription = Subscription {
            filter: "tele/#".to_owned(),
            qos: QoS::ExactlyOnce,
            leaves_out_own: true,
            keeps_retain_flag: true,
            retained: RetainedWanted::Never,
            identifier: NonZeroU32::new(7),
        };
        let [scope, container] = ["containers/a b", "containers/a b/subcontainers/c"]
            .map(|text| Path::parse(text).expect("a path"));
        let checkpoint = Checkpoint {
            position: Position::from_times([(Slot(7), Timestamp(-1)), (Slot(u64::MAX), Timestamp(5))]),
            seen: [(container, MessagePosition { time: Timestamp(6), sequence: 2 })].into(),
            sent_until: Some(Timestamp(9)),
        };
        let kept = KeptSubscription::new(&subscription, [(&scope, &checkpoint)].into_iter());
        let text = serde_json::to_string(&kept).expect("JSON");
        let read: KeptSubscription = serde_json::from_str(&text).expect("the same");
        assert_eq!((&read, &read.subscription()), (&kept, &subscription));
        assert!(matches!(read.beginning(&scope), StartPoint::After(found) if found == checkpoint));
        assert!(matches!(read.beginning(&Path::scl_base()), StartPoint::Next));

        // A QoS 0 subscription may miss messages, so it does not resume with old ones, such as week-old commands.
        let fleeting = Subscription { qos: QoS::AtMostOnce, ..subscription };
        let kept = KeptSubscription::new(&fleeting, [(&scope, &checkpoint)].into_iter());
        assert!(matches!(kept.beginning(&scope), StartPoint::Next));
    }
}
