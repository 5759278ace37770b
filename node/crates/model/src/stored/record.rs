//! Stored records, one variant for each kind of key. `proto/convert` encodes them; a new variant changes the format.

use crate::{
    Path, Representation, ResourceType, StatusCode, Timestamp, Trace, Value,
    late_group::LateGroups,
    path::Slot,
    primitive::{NotifyMedia, Rcat},
    readings::MeasuredSpan,
    value::{Content, Struct},
};
use bytes::Bytes;

/// A stored record.
#[derive(Clone, PartialEq, Debug)]
pub enum Record {
    /// A resource other than a contentInstance, including collections with attributes of their own.
    Resource(Resource),
    /// The frequently changing state of a container, separate from its attributes, so that a new instance rewrites only
    /// this.
    Instances(InstancesState),
    /// A contentInstance.
    Instance(Instance),
    /// The sequence of an instance with a client-chosen id, or another number or index entry.
    Pointer(u64),
    /// An undelivered notify, or a message to another subtree.
    Outbox(OutboxEntry),
    /// The recorded answer to a request (an encoded `ResponsePrimitive`; this crate does not know the encoding).
    Reply(Bytes),
    /// The state of a client session.
    Session {
        /// The leader's time at its last request.
        last_used: Timestamp,
        /// Replies below this sequence have been deleted.
        acked_below: u64,
        /// The highest sequence applied; a higher one needs no look-up in the reply table.
        highest: u64,
    },
    /// An entry of the expiry index; the time is in the key.
    Due {
        /// The path that expires.
        path: Path,
    },
    /// The announcements of a resource.
    Announced(AnnouncementRecord),
    /// A member of a root collection, for its listing.
    Listed {
        /// The slot of the member, for splits.
        slot: Slot,
    },
    /// The size of a channel's queue.
    Channel(ChannelState),
    /// A message in a channel's queue.
    Queued(QueuedMessage),
    /// A deferred request.
    Deferred(DeferredRequest),
    /// Totals of deferred requests.
    Kept(RequestTotals),
    /// A name of oneM2M below CSEBase.
    Claim(NameClaim),
}

/// The claim on a name below CSEBase.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NameClaim {
    /// The resource that has the name, or is about to.
    pub holder: Path,
    /// Tells this claim from earlier and later ones; the holder stores it, too.
    pub token: u64,
    /// Time of the claim.
    pub at: Timestamp,
}

/// A resource with its bookkeeping.
#[derive(Clone, PartialEq, Debug)]
pub struct Resource {
    /// Its path.
    pub path: Path,
    /// Attributes as stored; references and lists of members are added when the resource is represented.
    pub representation: Representation,
    /// The requestingEntity that created it, normalised. Needed for default access rights and subscriptions.
    pub creator: String,
    /// Incremented with every change; part of the eTag.
    pub version: u64,
    /// Number of subscriptions directly on this resource.
    pub subscriptions: u32,
    /// For a subscription: media type of representations in its notifies.
    pub notify_media: NotifyMedia,
}

/// State of a contentInstances collection.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs)]
pub struct InstancesState {
    pub count: u64,
    pub bytes: u64,
    /// Sequence of the next instance; sequences are creation order and never reused.
    pub next: u64,
    /// Sequence of the oldest kept instance, if any.
    pub oldest: u64,
    /// Sequence of the newest kept instance, if any.
    pub latest: u64,
    pub creation_time: Timestamp,
    pub last_modified_time: Timestamp,
    pub version: u64,
    /// Number of subscriptions on contentInstances.
    pub subscriptions: u32,
    /// Time of the newest reading that is on time (`late`). `None` while no instance has readings with times of their own.
    pub newest_reading: Option<Timestamp>,
    /// The groups in which there may be late instances.
    pub late: LateGroups,
}

impl InstancesState {
    /// Records a change. lastModifiedTime never goes back, so that it is not earlier than any instance: the newest one may
    /// be ahead of the clock.
    pub(crate) fn change(&mut self, at: Timestamp) {
        self.last_modified_time = self.last_modified_time.max(at);
        self.version += 1;
    }

    /// Forgets the places of the removed instances if there are no others.
    pub(crate) fn reset_if_empty(&mut self) {
        if self.count == 0 {
            (self.oldest, self.latest) = (0, 0);
            (self.newest_reading, self.late) = (None, LateGroups::default());
        }
    }
}

/// The state of a channel's queue.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ChannelState {
    /// Sequence of the next message.
    pub next: u64,
    /// Number of messages.
    pub waiting: u64,
    /// Approximate size in octets.
    pub octets: u64,
}

/// Limits of a queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct QueueLimits {
    /// Maximum number of messages.
    pub entries_max: u64,
    /// Approximate maximum size of all messages in octets; a single message may be larger.
    pub octets_max: u64,
}

/// A message in a channel's queue.
#[derive(Clone, PartialEq, Debug)]
pub struct QueuedMessage {
    /// Time of arrival.
    pub at: Timestamp,
    /// The body (`notify`, ...).
    pub message: Struct,
}

/// A contentInstance as stored.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs)]
pub struct Instance {
    pub id: String,
    pub sequence: u64,
    pub creation_time: Timestamp,
    pub last_modified_time: Timestamp,
    pub delay_tolerance: Option<Timestamp>,
    pub search_strings: Vec<String>,
    pub content_types: Vec<String>,
    pub content_size: u64,
    pub content: Content,
    /// The times of its readings, if they are their own.
    pub span: Option<MeasuredSpan>,
    /// Set if it is late (`late`): the newest reading on time when it arrived.
    pub behind: Option<Timestamp>,
    /// True if later subscribers of MQTT get it as long as it is the newest one.
    pub is_retained: bool,
    /// Attributes that only oneM2M has; most instances have none.
    pub extras: Vec<(&'static str, Value)>,
}

impl Instance {
    /// Returns the times at which its readings count.
    pub fn measured(&self) -> MeasuredSpan {
        self.span.unwrap_or(MeasuredSpan::at(self.creation_time))
    }

    /// Returns the time of the newest reading on time, up to this instance. It never decreases from one to the next.
    pub fn newest_reading(&self) -> Timestamp {
        self.behind.unwrap_or(self.measured().last)
    }

    /// Returns the instance without its content, for metaDataOnly.
    #[must_use]
    pub fn without_content(&self) -> Instance {
        let mut instance = self.clone();
        instance.content.bytes = Bytes::new();
        instance
    }
}

/// Returns the id of an instance whose creator did not choose one: `ci-` and its sequence as 16 lower-case hex digits.
/// The sequence is unique in its container, so no index entry is needed to find the instance.
pub fn instance_id(sequence: u64) -> String {
    format!("ci-{sequence:016x}")
}

/// Returns the sequence in a generated id; `None` for any other id.
pub fn instance_sequence(id: &str) -> Option<u64> {
    let digits = id.strip_prefix("ci-").filter(|digits| digits.len() == 16)?;
    let lower_hex = digits.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    lower_hex.then(|| u64::from_str_radix(digits, 16).ok())?
}

/// An undelivered message.
#[derive(Clone, PartialEq, Debug)]
pub struct OutboxEntry {
    /// The path of the subscription; for `CollectionChanged` of the collection, for `Announce` of the original.
    pub queue: Path,
    /// Dense; the first one of a queue is derived from the time.
    pub sequence: u64,
    /// Time at which its cause was applied.
    pub at: Timestamp,
    /// The trace step that caused it.
    pub trace: Option<Trace>,
    /// The message to deliver.
    pub message: Message,
}

/// The content of an outbox entry.
#[derive(Clone, PartialEq, Debug)]
#[allow(clippy::large_enum_variant)]
pub enum Message {
    /// A notify to a subscriber.
    Notify {
        /// The URI to notify.
        contact: String,
        /// The subscriber, on whose behalf a contact inside the SCL is written to, even if the subscription has ended.
        /// If the SCL wrote in its own name, anyone who can subscribe could write anywhere. `None` in entries of an
        /// earlier version.
        creator: Option<String>,
        /// Media type of representations.
        media: NotifyMedia,
        /// Length of the chain of notifies that led to this one.
        hops: u32,
        /// The content of the notify.
        notification: Notification,
    },
    /// Tells sclBase's subtree that a child of this root collection was created or deleted.
    CollectionChanged {
        /// The collection.
        collection: &'static str,
    },
    /// The announcements of the resource at the queue's path differ from its announceTo. The entry has no other
    /// content, so one is enough however often announceTo changes.
    Announce,
    /// Carries out an accepted request; the queue is its place (`deferred`).
    CarryOut {
        /// The encoded request; this crate does not know the encoding.
        request: Bytes,
    },
    /// Sends the answer to such a request to its contact.
    Answer,
    /// Tells a dependent that an accessRight, or a holder that it names, has changed (`dependent`).
    RightChanged,
    /// A notification of oneM2M.
    Event(Event),
    /// Like `CollectionChanged`, with the child: subscriptions of oneM2M to CSEBase want it, and its name may have to be freed.
    MemberChanged {
        /// The collection.
        collection: &'static str,
        /// True if it was created, false if it was deleted.
        is_created: bool,
        /// Its view.
        member: Representation,
    },
}

/// A notification of oneM2M for one target.
#[derive(Clone, PartialEq, Debug)]
pub struct Event {
    /// A URL, or the address of an application.
    pub target: String,
    /// The creator of the subscription.
    pub subscriber: String,
    /// The address of the subscription, and how it wants to be notified.
    pub subscription: Representation,
    /// The kind of event.
    pub kind: EventKind,
    /// The resource that the event is about.
    pub resource: EventResource,
    /// Short names of the attributes that an update has changed.
    pub changed: Vec<String>,
}

/// The kinds of event, by notificationEventType.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EventKind {
    /// The subscription has ended.
    End = 0,
    /// The subscribed-to resource was updated.
    Updated = 1,
    /// It was deleted.
    Deleted = 2,
    /// It has a new child.
    ChildCreated = 3,
    /// A child was deleted.
    ChildDeleted = 4,
}

impl EventKind {
    /// Returns the kind with this number.
    pub fn numbered(number: u32) -> Option<EventKind> {
        use EventKind::{ChildCreated, ChildDeleted, Deleted, End, Updated};
        [End, Updated, Deleted, ChildCreated, ChildDeleted].into_iter().find(|kind| kind.number() == number)
    }

    /// Returns its number, which is stored.
    pub fn number(self) -> u32 {
        self as u32
    }
}

/// The resource of an event.
#[derive(Clone, PartialEq, Debug)]
pub enum EventResource {
    /// The event has none, or it is gone.
    None,
    /// Its view at the time of the event.
    View(Representation),
    /// An instance, which is read when the event is sent.
    Stored(Path),
}

/// The content of a notify.
#[derive(Clone, PartialEq, Debug)]
#[allow(clippy::large_enum_variant)]
pub enum Notification {
    /// The subscribed-to resource as it was after the change.
    Representation(Representation),
    /// The part selected by attributeAccessor, as it was after the change.
    Attribute {
        /// The element's name.
        name: String,
        /// Its value.
        value: Value,
    },
    /// A new instance in a contentInstances collection; the courier may combine several into one notify.
    Instance(Instance),
    /// A new instance without its content, for metaDataOnly.
    MetaData(Instance),
    /// New instances by their sequences, read when the notify is created (`query::told`); instances deleted by then are
    /// left out. At most as many as one notify carries.
    Stored {
        /// In order.
        sequences: Vec<u64>,
        /// Octets of the instances' contents.
        octets: u64,
    },
    /// The first notify for a contentInstances collection. Its instances are chosen when the notify is created: the
    /// newest up to this sequence that match the criteria and fit into one notify.
    Present {
        /// Sequence of the newest instance when the subscription was created.
        up_to: u64,
    },
    /// A collection changed. Its members are listed when the notify is created (`query::told`), so the cost of queueing
    /// does not depend on their number.
    Collection,
    /// A notify from a member of a group, to be sent on with others.
    Member {
        /// The notify as received, completed with requestingEntity and contact.
        notify: Struct,
        /// Octets of all earlier notifies of this queue.
        octets_before: u64,
    },
    /// For noRepresentation: says only that there was a change.
    Bare,
    /// The last notify of a subscription.
    Final(StatusCode),
    /// The last notify of a subscription that expired and has a timeoutReason, which replaces the errorInfo.
    TimedOut(String),
}

/// The record of a resource's announcements.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AnnouncementRecord {
    /// The type of the original, which may be gone.
    pub resource_type: ResourceType,
    /// The creator of the original: its requestingEntity.
    pub entity: String,
    /// One for each SCL, in the order in which the SCLs were added.
    pub at: Vec<Announcement>,
}

/// An announcement at one SCL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Announcement {
    /// The id of the SCL.
    pub scl: String,
    /// The existing announcement. `None`: a CREATE may have been sent, its outcome is unknown.
    pub stands: Option<LiveAnnouncement>,
}

/// An announcement that exists.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LiveAnnouncement {
    /// resourceURI from the SCL's answer, made absolute.
    pub uri: String,
    /// [`digest`](crate::announce::digest) of the representation sent last; 0: unknown.
    pub digest: u64,
    /// The expirationTime sent last.
    pub expiration: Option<Timestamp>,
}

/// An accepted request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeferredRequest {
    /// requestingEntity.
    pub entity: String,
    /// Time of acceptance.
    pub at: Timestamp,
    /// Its number within its shard.
    pub number: u64,
    /// See [`Deferral::digest`](crate::deferred::Deferral::digest).
    pub digest: u64,
    /// contactURI.
    pub contact: Option<String>,
    /// Media type of an answer to the contact.
    pub media: NotifyMedia,
    /// Time for which the answer is kept once it no longer waits to be sent, milliseconds.
    pub lifetime_ms: u64,
    /// See [`Deferral::keep_until`](crate::deferred::Deferral::keep_until).
    pub keep_until: Option<Timestamp>,
    /// Set if another SCL must answer.
    pub forwarding: Option<ForwardingTerms>,
    /// Size of the request, or of the answer once there is one.
    pub octets: u64,
    /// The encoded `ResponsePrimitive`; this crate does not know the encoding. `None`: there is no answer yet.
    pub answer: Option<Bytes>,
    /// Time at which it is forgotten; `None` until that is known.
    pub expires: Option<Timestamp>,
    /// See [`OneM2mRequest::note`](crate::onem2m_request::OneM2mRequest::note); empty for ETSI M2M.
    pub note: Bytes,
}

/// The data that a stored request has in addition to that of every deferred request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ForwardingTerms {
    /// The SCL that must answer ([`next_scl`](crate::saf::next_scl)).
    pub target: String,
    /// Its category.
    pub rcat: Rcat,
    /// The deadline computed from TRPDT.
    pub deadline: Timestamp,
}

/// Totals of the kept requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RequestTotals {
    /// Number of requests, with and without an answer.
    pub entries: u64,
    /// Octets of requests and answers.
    pub octets: u64,
    /// In the totals of a shard: the number of the next request.
    pub next: u64,
}
