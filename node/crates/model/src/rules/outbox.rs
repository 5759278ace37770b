//! The outbox: a subtree's outgoing messages that are committed but not yet delivered.
//!
//! `apply` adds an entry in the same write set as the change that caused it, so a notification exists if and only if
//! its cause is committed. Sequence numbers are dense within a queue and never reused, not even by a new queue at the
//! same path. Entries are removed only by `Acknowledge`, or when a subscription ends without a final notification. An
//! entry that is not the head may be replaced by a newer one that includes its information.

pub use crate::record::{Message, Notification, OutboxEntry};

use crate::{
    Body, Path, RequestId, Scl, StatusCode, Timestamp, Value,
    channel::octets,
    forwarded,
    primitive::NotifyMedia,
    record::{Instance, InstancesState},
    represent,
    value::{Representation, Struct},
};
use xxhash_rust::xxh3::Xxh3;

/// Maximum number of entries in a queue. A subscription that exceeds it is terminated with a final notification.
pub const ENTRIES_MAX: u64 = 10_000;
/// Number of queued notifications above which a notification of a resource's state replaces the previous one.
pub const STATES_MAX: u64 = 64;
/// Number of queued notifications above which instances are queued by reference instead of being copied.
pub const COPIES_MAX: u64 = 1_000;
/// Maximum number of instances in one notification.
pub const NOTIFY_INSTANCES_MAX: usize = 100;
/// Maximum length of a chain of notifications, each stored at a local contact that has subscriptions itself. Beyond it,
/// the contact rejects the notification and the subscription ends, which breaks loops between containers.
pub const HOPS_MAX: u32 = 16;
/// Number of queued entries at which notifications are no longer delayed.
pub const HELD_MAX: usize = 64;
/// Maximum bytes of content in one notification, unless a single instance is larger.
pub const NOTIFY_BYTES_MAX: u64 = 1 << 20;

impl Notification {
    /// Returns true if the notification describes the state of a resource, so that a newer one makes it superfluous.
    fn is_state(&self) -> bool {
        use Notification::{Attribute, Bare, Collection, Representation};
        matches!(self, Representation(_) | Attribute { .. } | Bare | Collection)
    }

    /// Returns true if the subscription ends with this notification.
    pub fn is_last(&self) -> bool {
        matches!(self, Notification::Final(_) | Notification::TimedOut(_))
    }

    /// Returns the reason for the end of the subscription; `None` if it does not end with this notification.
    pub fn why_ended(&self) -> Option<&str> {
        match self {
            Notification::Final(status) => Some(why_ended(*status)),
            Notification::TimedOut(reason) => Some(reason),
            _ => None,
        }
    }

    /// Replaces an instance by a reference to the stored one.
    #[must_use]
    pub(crate) fn by_reference(self) -> Notification {
        match self {
            Notification::Instance(one) | Notification::MetaData(one) => {
                Notification::Stored { sequences: vec![one.sequence], octets: sent_bytes(&one) }
            }
            other => other,
        }
    }

    /// Returns true if `next` can replace this notification; `next` is changed to include its content where necessary.
    pub(crate) fn is_superseded(&self, next: &mut Notification) -> bool {
        match (self, next) {
            (_, next) if next.is_last() => false,
            (
                Notification::Stored { sequences, octets },
                Notification::Stored { sequences: newer, octets: more },
            ) => {
                let count = sequences.len() + newer.len();
                let together = octets.saturating_add(*more);
                let fits = count <= NOTIFY_INSTANCES_MAX && together <= NOTIFY_BYTES_MAX;
                if fits {
                    newer.splice(..0, sequences.iter().copied());
                    *more = together;
                }
                fits
            }
            (state, _) => state.is_state(),
        }
    }
}

impl From<Body> for Notification {
    fn from(part: Body) -> Notification {
        match part {
            Body::Representation(whole) => Notification::Representation(whole),
            Body::Attribute { name, value } => Notification::Attribute { name, value },
            // The accessor selects nothing, or a simple list entry, which has no body.
            _ => Notification::Bare,
        }
    }
}

/// The content of one notification to a subscriber.
#[derive(Clone, PartialEq, Debug)]
pub struct Notify {
    /// The URI to notify.
    pub contact: String,
    /// The subscriber, on whose behalf a contact inside this SCL is written to.
    pub creator: Option<String>,
    /// Media type of the representation.
    pub media: NotifyMedia,
    /// Length of the chain of notifications that led to this one.
    pub hops: u32,
    /// STATUS_OK, or the reason for the end of the subscription.
    pub status: StatusCode,
    /// The subscribed-to resource or one of its attributes. Empty with noRepresentation and in a final notification,
    /// which carries an errorInfo.
    pub body: Body,
    /// Notifications from a group's members. If there are any, they are sent as a notifyCollection, with nothing else.
    pub collection: Vec<Struct>,
    /// In a final notification: errorInfo/additionalInfo.
    pub info: String,
    /// In a final notification: the timeoutReason that replaces the errorInfo.
    pub timeout_reason: Option<String>,
    /// The last entry that the notification covers, to be acknowledged after delivery.
    pub up_to: u64,
}

/// Builds the notification for the head of a queue, given its entries in order. Consecutive new instances are combined
/// into one contentInstances, whose counters describe the included instances, and consecutive notifications from a
/// group's members into one notifyCollection, within `NOTIFY_INSTANCES_MAX` and `NOTIFY_BYTES_MAX`. Returns `None` if
/// the queue is empty or its head is not a notification.
pub fn next_notify(scl: &Scl, entries: &[OutboxEntry]) -> Option<Notify> {
    let head = entries.first()?;
    let Message::Notify { contact, creator, media, hops, notification } = &head.message else { return None };
    let mut notify = Notify {
        contact: contact.clone(),
        creator: creator.clone(),
        media: *media,
        hops: *hops,
        status: StatusCode::Ok,
        body: Body::None,
        collection: Vec::new(),
        info: String::new(),
        timeout_reason: None,
        up_to: head.sequence,
    };
    match notification {
        Notification::Representation(whole) => notify.body = Body::Representation(whole.clone()),
        Notification::Attribute { name, value } => {
            notify.body = Body::Attribute { name: name.clone(), value: value.clone() };
        }
        // Unresolved references have no content, so the notification only reports that something changed.
        Notification::Bare
        | Notification::Collection
        | Notification::Stored { .. }
        | Notification::Present { .. } => {}
        Notification::Final(status) => {
            notify.status = *status;
            notify.info = why_ended(*status).to_owned();
        }
        Notification::Member { .. } => {
            let mut bytes = 0_u64;
            for entry in entries.iter().take(NOTIFY_INSTANCES_MAX) {
                let Some(member) = member_to(entry, contact) else { break };
                bytes = bytes.saturating_add(octets(member));
                if bytes > NOTIFY_BYTES_MAX && !notify.collection.is_empty() {
                    break;
                }
                notify.up_to = entry.sequence;
                notify.collection.push(member.clone());
            }
        }
        Notification::TimedOut(reason) => {
            notify.status = StatusCode::Expired;
            notify.timeout_reason = Some(reason.clone());
        }
        Notification::Instance(first) | Notification::MetaData(first) => {
            // `<container>/contentInstances/subscriptions/<id>`
            let container = head.queue.parent()?.parent()?.parent()?;
            let with_content = matches!(notification, Notification::Instance(_));
            let mut together = vec![first];
            let mut bytes = sent_bytes(first);
            for entry in entries.iter().take(NOTIFY_INSTANCES_MAX).skip(1) {
                let Some((instance, hops)) = instance_to(entry, contact, with_content) else { break };
                bytes = bytes.saturating_add(sent_bytes(instance));
                if bytes > NOTIFY_BYTES_MAX {
                    break;
                }
                notify.up_to = entry.sequence;
                notify.hops = notify.hops.max(hops);
                together.push(instance);
            }
            let sent = |instance: &Instance| forwarded::for_contact(instance.clone(), contact);
            let together: Vec<Instance> = together.into_iter().map(sent).collect();
            notify.body = Body::Representation(of_instances(scl, &container, &together, with_content));
        }
    }
    Some(notify)
}

/// Returns the time until which a notification may wait: the earlier delayTolerance of the subscription and the
/// instance. `None` if neither has one.
pub(crate) fn due(notification: &Notification, tolerance: Option<Timestamp>) -> Option<Timestamp> {
    let of_instance = match notification {
        Notification::Instance(instance) | Notification::MetaData(instance) => instance.delay_tolerance,
        _ => None,
    };
    of_instance.into_iter().chain(tolerance).min()
}

/// Returns the time until which all queued entries may be delayed: the earliest of their deadlines. Returns `None` if
/// an entry may not wait, or if the entries fill a notification. `tolerance` is the subscription's delayTolerance.
pub fn held_until(entries: &[OutboxEntry], tolerance: Option<Timestamp>) -> Option<Timestamp> {
    let mut until = None;
    let mut bytes = 0_u64;
    for entry in entries {
        let Message::Notify { notification, .. } = &entry.message else { return None };
        match notification {
            last if last.is_last() => return None,
            Notification::Instance(instance) => bytes = bytes.saturating_add(instance.content_size),
            _ => {}
        }
        let due = due(notification, tolerance)?;
        until = Some(until.map_or(due, |until: Timestamp| until.min(due)));
    }
    let is_full = entries.len() >= HELD_MAX || bytes >= NOTIFY_BYTES_MAX;
    until.filter(|_| !is_full)
}

/// Returns true if there is nothing to deliver, because the instances that the entry refers to were deleted
/// (`query::resolve_references`).
pub fn is_void(entry: &OutboxEntry) -> bool {
    matches!(&entry.message,
        Message::Notify { notification: Notification::Stored { sequences, .. }, .. } if sequences.is_empty())
}

/// Builds contentInstances with these instances. creationTime is left out, because the queue does not record it.
fn of_instances(scl: &Scl, container: &Path, together: &[Instance], with_content: bool) -> Representation {
    let newest = together.last().map(|instance| instance.last_modified_time).unwrap_or_default();
    let state = InstancesState { last_modified_time: newest, ..InstancesState::default() };
    let mut representation = represent::instances(scl, container, &state, together, with_content);
    representation.remove("creationTime");
    representation
}

/// Returns the request id of a delivery to a local contact. The id is stable across retries and leaders, so the
/// notification is applied once. `head` is the first queued entry; responses to earlier entries are no longer needed.
pub fn delivery_id(queue: &Path, head: u64, up_to: u64) -> RequestId {
    let mut session = Xxh3::new();
    session.update(b"notify");
    session.update(queue.to_string().as_bytes());
    RequestId { session: session.digest().max(1), sequence: up_to, acked_below: head }
}

/// Returns what an instance counts for in [`NOTIFY_BYTES_MAX`].
fn sent_bytes(instance: &Instance) -> u64 {
    instance.content_size.saturating_add(forwarded::added_bytes(instance))
}

/// Returns the instance of an entry that can be combined with others, and its number of hops.
fn instance_to<'a>(entry: &'a OutboxEntry, to: &str, with_content: bool) -> Option<(&'a Instance, u32)> {
    let Message::Notify { contact, notification, hops, .. } = &entry.message else { return None };
    match notification {
        _ if contact != to => None,
        Notification::Instance(instance) if with_content => Some((instance, *hops)),
        Notification::MetaData(instance) if !with_content => Some((instance, *hops)),
        _ => None,
    }
}

/// Builds a notifyCollection from these notifications.
pub fn notify_collection(notifies: Vec<Struct>) -> Struct {
    let fields = notifies.into_iter().map(|notify| ("notify", Value::Struct(notify))).collect();
    Struct { name: "NotifyCollection", fields }
}

fn member_to<'a>(entry: &'a OutboxEntry, to: &str) -> Option<&'a Struct> {
    match &entry.message {
        Message::Notify { contact, notification: Notification::Member { notify, .. }, .. }
            if contact == to =>
        {
            Some(notify)
        }
        _ => None,
    }
}

fn why_ended(status: StatusCode) -> &'static str {
    match status {
        StatusCode::Deleted => "the subscribed-to resource was deleted",
        StatusCode::Expired => "the subscription expired",
        StatusCode::PermissionDenied => "the subscriber may no longer read the subscribed-to resource",
        StatusCode::NotFound => "attributeAccessor does not match any attribute",
        StatusCode::ServiceUnavailable => "too many notifications were queued",
        StatusCode::Forbidden => "contact: rejected every notification with 401, 403 or 404 for too long",
        StatusCode::GatewayTimeout => "contact: notifications could not be delivered for too long",
        _ => "the subscription ended",
    }
}
