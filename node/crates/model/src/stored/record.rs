//! Stored records, with one variant for each kind of key. `proto/convert` encodes them; a new variant changes the
//! format.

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
    /// The frequently changing state of a container. It is separate from the attributes, so that a new instance does
    /// not rewrite them.
    Instances(InstancesState),
    /// A contentInstance.
    Instance(Instance),
    /// The sequence of an instance with a client-chosen id, or another number or index entry.
    Pointer(u64),
    /// An undelivered notification, or a message to another subtree.
    Outbox(OutboxEntry),
    /// Bytes with their own encoding: the response to a request, a record of the MQTT broker, or a name index.
    Reply(Bytes),
    /// The state of a client session.
    Session {
        /// The leader's time at the session's last request.
        last_used: Timestamp,
        /// Replies below this sequence have been deleted.
        acked_below: u64,
        /// The highest applied sequence. A higher sequence needs no lookup in the reply table.
        highest: u64,
    },
    /// An entry of the expiry index; the time is in the key.
    Due {
        /// The path that expires.
        path: Path,
    },
    /// The announcements of a resource.
    Announced(AnnouncementRecord),
    /// A member of a root collection, used to list the collection.
    Listed {
        /// The slot of the member, for splits.
        slot: Slot,
    },
    /// The size of a channel's queue.
    Channel(ChannelState),
    /// A message in a channel's queue.
    Queued(QueuedMessage),
    /// An asynchronous request.
    Deferred(DeferredRequest),
    /// Totals of asynchronous requests.
    Kept(RequestTotals),
    /// The reservation of a oneM2M name below CSEBase.
    Claim(NameClaim),
}

/// The reservation of a name below CSEBase.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NameClaim {
    /// The resource that has the name or is being created with it.
    pub holder: Path,
    /// Distinguishes this reservation from earlier and later ones. The holder also stores the token.
    pub token: u64,
    /// Time of the reservation.
    pub at: Timestamp,
}

/// A resource with its internal metadata.
#[derive(Clone, PartialEq, Debug)]
pub struct Resource {
    /// The resource's path.
    pub path: Path,
    /// The stored attributes. References and member lists are added when the resource is retrieved.
    pub representation: Representation,
    /// The normalized requestingEntity that created the resource. Needed for default access rights and subscriptions.
    pub creator: String,
    /// Incremented with every change; part of the eTag. After a restore, the high bits hold the name epoch.
    pub version: u64,
    /// Number of subscriptions directly on this resource.
    pub subscriptions: u32,
    /// For a subscription: the media type of representations in its notifications.
    pub notify_media: NotifyMedia,
}

/// State of a contentInstances collection.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs)]
pub struct InstancesState {
    pub count: u64,
    pub bytes: u64,
    /// Sequence of the next instance. Sequences follow creation order and are never reused.
    pub next: u64,
    /// Sequence of the oldest stored instance, if any.
    pub oldest: u64,
    /// Sequence of the newest stored instance, if any.
    pub latest: u64,
    pub creation_time: Timestamp,
    pub last_modified_time: Timestamp,
    pub version: u64,
    /// Number of subscriptions on contentInstances.
    pub subscriptions: u32,
    /// Time of the newest on-time reading (`late`). `None` while no instance has readings with their own timestamps.
    pub newest_reading: Option<Timestamp>,
    /// The span-length groups of the late instance index that may have entries for this container.
    pub late: LateGroups,
}

impl InstancesState {
    /// Resets the instance positions and the reading state if the container is empty.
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
    /// Approximate size in bytes.
    pub octets: u64,
}

/// Limits of a queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct QueueLimits {
    /// Maximum number of messages.
    pub entries_max: u64,
    /// Approximate maximum total size of the messages in bytes. A single message may be larger.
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
    /// The time span of the readings, if they have their own timestamps.
    pub span: Option<MeasuredSpan>,
    /// For a late instance (`late`): the time of the newest on-time reading when the instance arrived.
    pub behind: Option<Timestamp>,
    /// True for an MQTT retained message, which new subscribers receive until another one replaces it.
    pub is_retained: bool,
    /// oneM2M-only attributes, followed by the entries of [`envelope`](crate::envelope).
    pub extras: Vec<(&'static str, Value)>,
}

impl Instance {
    /// Returns the time span of the readings, which defaults to the creation time.
    pub fn measured(&self) -> MeasuredSpan {
        self.span.unwrap_or(MeasuredSpan::at(self.creation_time))
    }

    /// Returns the time of the newest on-time reading up to this instance. The value never decreases from one instance
    /// to the next.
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
    // `format!` would allocate three times, and pad with one call for each zero.
    let mut id = String::with_capacity(19);
    id.push_str("ci-");
    id.extend((0..16).rev().filter_map(|digit| char::from_digit((sequence >> (4 * digit) & 15) as u32, 16)));
    id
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
    /// The path of the subscription. For `CollectionChanged`, the collection's path; for `Announce`, the original
    /// resource's.
    pub queue: Path,
    /// Position in the queue. Sequences have no gaps, and a queue's first sequence is derived from the time.
    pub sequence: u64,
    /// Time at which the command that caused the entry was applied.
    pub at: Timestamp,
    /// The trace span that caused the entry.
    pub trace: Option<Trace>,
    /// The message to deliver.
    pub message: Message,
}

/// The content of an outbox entry.
#[derive(Clone, PartialEq, Debug)]
#[allow(clippy::large_enum_variant)]
pub enum Message {
    /// A notification to a subscriber.
    Notify {
        /// The URI to notify.
        contact: String,
        /// The subscriber, on whose behalf the notification is written to a contact inside this SCL, even after the
        /// subscription has ended. If the SCL wrote with its own identity, anyone who can subscribe could write
        /// anywhere. `None` in entries from an earlier version.
        creator: Option<String>,
        /// Media type of representations.
        media: NotifyMedia,
        /// Length of the chain of notifications that led to this one.
        hops: u32,
        /// The content of the notification.
        notification: Notification,
    },
    /// Informs sclBase's subtree that a child of this root collection was created or deleted.
    CollectionChanged {
        /// The collection.
        collection: &'static str,
    },
    /// The announcements of the resource at the queue's path differ from its announceTo. The entry carries no data, so
    /// one entry covers any number of changes to announceTo.
    Announce,
    /// Executes an asynchronous request. The queue is the request's path (`deferred`).
    CarryOut {
        /// The encoded request, which is opaque to this crate.
        request: Bytes,
    },
    /// Sends the response to an asynchronous request to its contact.
    Answer,
    /// Informs a dependent shard that an accessRight, or one of its holders, has changed (`dependent`).
    RightChanged,
    /// A oneM2M notification.
    Event(Event),
    /// Like `CollectionChanged`, but includes the child. oneM2M subscriptions to CSEBase need the child, and its name
    /// reservation may have to be released.
    MemberChanged {
        /// The collection.
        collection: &'static str,
        /// True if the child was created, false if it was deleted.
        is_created: bool,
        /// The child's view.
        member: Representation,
    },
}

/// A oneM2M notification for one target.
#[derive(Clone, PartialEq, Debug)]
pub struct Event {
    /// A URL, or the address of an application.
    pub target: String,
    /// The creator of the subscription.
    pub subscriber: String,
    /// The subscription's address and notification settings.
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
    /// The subscribed-to resource was deleted.
    Deleted = 2,
    /// A child was created.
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

    /// Returns the number under which the kind is stored.
    pub fn number(self) -> u32 {
        self as u32
    }
}

/// The resource of an event.
#[derive(Clone, PartialEq, Debug)]
pub enum EventResource {
    /// The event has no resource, or the resource no longer exists.
    None,
    /// The resource's view at the time of the event.
    View(Representation),
    /// An instance, which is read when the event is sent.
    Stored(Path),
}

/// The content of a notification.
#[derive(Clone, PartialEq, Debug)]
#[allow(clippy::large_enum_variant)]
pub enum Notification {
    /// The subscribed-to resource as it was after the change.
    Representation(Representation),
    /// The part selected by attributeAccessor, as it was after the change.
    Attribute {
        /// The element's name.
        name: String,
        /// The element's value.
        value: Value,
    },
    /// A new instance in a contentInstances collection. The dispatcher may combine several into one notification.
    Instance(Instance),
    /// A new instance without its content, for metaDataOnly.
    MetaData(Instance),
    /// References to new instances, which are read when the notification is built (`query::resolve_references`).
    /// Instances that have been deleted by then are omitted. An entry has at most as many instances as fit into one
    /// notification.
    Stored {
        /// The instances' sequences, in order.
        sequences: Vec<u64>,
        /// Total size of the instances' contents in bytes.
        octets: u64,
    },
    /// The first notification for a contentInstances collection. Its instances are selected when the notification is
    /// built: the newest ones up to `up_to` that match the criteria and fit into one notification.
    Present {
        /// Sequence of the newest instance when the subscription was created.
        up_to: u64,
    },
    /// A collection changed. Its members are listed when the notification is built (`query::resolve_references`), so
    /// the cost of queuing does not depend on their number.
    Collection,
    /// A notification from a group member, to be forwarded in a batch.
    Member {
        /// The notify element as received, with requestingEntity and contact added.
        notify: Struct,
        /// Total size in bytes of all earlier notifications in this queue.
        octets_before: u64,
    },
    /// For noRepresentation: reports only that a change occurred.
    Bare,
    /// The last notification of a subscription.
    Final(StatusCode),
    /// The last notification of an expired subscription that has a timeoutReason, which replaces the errorInfo.
    TimedOut(String),
}

/// The record of a resource's announcements.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AnnouncementRecord {
    /// The type of the original resource, which may have been deleted.
    pub resource_type: ResourceType,
    /// The requestingEntity that created the original resource.
    pub entity: String,
    /// One announcement for each SCL, in the order in which the SCLs were added.
    pub at: Vec<Announcement>,
}

/// An announcement at one SCL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Announcement {
    /// The id of the SCL.
    pub scl: String,
    /// The existing announcement. `None` if a CREATE may have been sent and its outcome is unknown.
    pub stands: Option<LiveAnnouncement>,
}

/// An announcement that exists.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LiveAnnouncement {
    /// The resourceURI from the SCL's response, made absolute.
    pub uri: String,
    /// [`digest`](crate::announce::digest) of the last representation sent, or 0 if unknown.
    pub digest: u64,
    /// The last expirationTime sent.
    pub expiration: Option<Timestamp>,
}

/// An accepted asynchronous request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeferredRequest {
    /// requestingEntity.
    pub entity: String,
    /// Time of acceptance.
    pub at: Timestamp,
    /// The request's number within its shard.
    pub number: u64,
    /// See [`Deferral::digest`](crate::deferred::Deferral::digest).
    pub digest: u64,
    /// contactURI.
    pub contact: Option<String>,
    /// Media type of the response that is sent to the contact.
    pub media: NotifyMedia,
    /// Retention time of the response in milliseconds, counted from when it no longer waits for delivery.
    pub lifetime_ms: u64,
    /// See [`Deferral::keep_until`](crate::deferred::Deferral::keep_until).
    pub keep_until: Option<Timestamp>,
    /// Set if the request must be forwarded to another SCL.
    pub forwarding: Option<ForwardingTerms>,
    /// Size in bytes of the request, or of the response once there is one.
    pub octets: u64,
    /// The encoded `ResponsePrimitive`, which is opaque to this crate. `None` until there is a response.
    pub answer: Option<Bytes>,
    /// Time at which the record is deleted; `None` until that time is known.
    pub expires: Option<Timestamp>,
    /// See [`OneM2mRequest::note`](crate::onem2m_request::OneM2mRequest::note); empty for ETSI M2M.
    pub note: Bytes,
}

/// The additional data of a store-and-forward request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ForwardingTerms {
    /// The SCL to which the request is forwarded ([`next_scl`](crate::saf::next_scl)).
    pub target: String,
    /// The request category.
    pub rcat: Rcat,
    /// The deadline computed from TRPDT.
    pub deadline: Timestamp,
}

/// Totals of the stored asynchronous requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RequestTotals {
    /// Number of requests, with or without a response.
    pub entries: u64,
    /// Total size of the requests and responses in bytes.
    pub octets: u64,
    /// In the totals of a shard: the number of the next request.
    pub next: u64,
}
