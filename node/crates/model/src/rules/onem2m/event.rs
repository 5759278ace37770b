//! oneM2M subscriptions (docs/standard/onem2m/procedures.md 4): event selection and event queues.
//!
//! Each target has its own queue, so that an unreachable target does not block the others. A queue's name contains a
//! slash, which resource names cannot, and depends on the subscription's creation time, so that a new subscription with
//! the same name gets a new queue.

pub use crate::record::{Event, EventKind, EventResource};

use super::{extra, filter::Filter, generic, remote, shown::ShownResource, statistics, view};
use crate::{Path, Representation, Scl, Timestamp, Uri, Value, outbox::OutboxEntry, record::Message};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Maximum number of characters of the subscription's name that prefix a queue's name.
const NAME_CHARS_MAX: usize = 48;
/// The prefix of a resolved target that listens at an edge's MQTT broker. A subscription of release 0.3.0 may have an
/// unresolved `mqtt:` target, which is never notified.
pub const MQTT_TARGET: &str = "mqtt+edge://";

/// Returns true for a subscription that was created through oneM2M.
pub fn is_subscription(resource: &Representation) -> bool {
    resource.get(extra::TARGETS).is_some()
}

/// Returns true for the path of an event queue.
pub fn is_queue(path: &Path) -> bool {
    matches!(path.segments(), [.., collection, name] if collection == "subscriptions" && name.contains('/'))
}

/// Returns the queue of a subscription's target.
pub fn queue(path: &Path, subscription: &Representation, target: &str) -> Path {
    let creation_time = subscription.datetime("creationTime").unwrap_or_default();
    let name: String = path.name().unwrap_or_default().chars().take(NAME_CHARS_MAX).collect();
    let digest = xxh3_64_with_seed(format!("{path} {target}").as_bytes(), creation_time.0.cast_unsigned());
    path.parent().unwrap_or_default().child(format!("{name}/{digest:016x}"))
}

/// Returns the deliverable targets in the attribute `name`: HTTP and CoAP URLs, MQTT listeners, applications and other CSEs.
/// Other targets are only stored.
pub fn targets<'a>(subscription: &'a Representation, name: &str) -> impl Iterator<Item = &'a str> {
    extra::references(subscription, name)
        .iter()
        .map(|target| target.uri.as_str())
        .filter(|uri| is_served(uri))
}

/// Returns true if notifications can be sent to a target.
pub fn is_served(target: &str) -> bool {
    let is_called = |uri: Uri<'_>| {
        uri.scheme == "coap" || ["http", "https"].iter().any(|scheme| uri.scheme.eq_ignore_ascii_case(scheme))
    };
    target.starts_with('/')
        || is_mqtt_target(target)
        || remote::is_uri(target)
        || Uri::parse(target).is_some_and(is_called)
}

/// Returns true for a resolved target that listens at an edge's MQTT broker.
pub fn is_mqtt_target(target: &str) -> bool {
    target.starts_with(MQTT_TARGET)
}

/// Returns true if a new event replaces the events that wait in a subscription's queues.
pub(crate) fn replaces_pending(subscription: &Representation) -> bool {
    let fills_batch =
        extra::is_set(subscription, generic::COUNTS_BATCH) && subscription.get(extra::BATCH_SIZE).is_some();
    extra::is_set(subscription, "ln") && !fills_batch || subscription.long("pn") == Some(1)
}

/// Returns true if a subscription requests events of this kind.
pub fn asks_for(subscription: &Representation, kind: EventKind) -> bool {
    asks_for_number(subscription, kind.number())
}

/// Like [`asks_for`], with the number of an event type.
pub fn asks_for_number(subscription: &Representation, number: u32) -> bool {
    subscription.long(extra::EVENTS).unwrap_or(0) >> number & 1 == 1
}

/// Returns true if the resource of an event meets the conditions of a subscription. `changed`: the attributes of an update.
pub fn selects(
    scl: &Scl,
    subscription: &Representation,
    kind: EventKind,
    view: &Representation,
    changed: &[String],
) -> bool {
    let watched = extra::texts(subscription, extra::WATCHED);
    if kind == EventKind::Updated && !watched.is_empty() && !watched.iter().any(|name| changed.contains(name))
    {
        return false;
    }
    let is_of_child = matches!(kind, EventKind::ChildCreated | EventKind::ChildDeleted);
    let criteria =
        extra::texts(subscription, extra::CRITERIA).iter().filter_map(|criterion| criterion.split_once('='));
    let criteria = criteria.filter(|(name, _)| is_of_child || *name != "ty");
    let criteria: Vec<_> = criteria.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    // The criteria were validated when they were stored.
    criteria.is_empty()
        || Filter::new(criteria)
            .ok()
            .zip(ShownResource::new(scl, "", view))
            .is_some_and(|(filter, shown)| filter.matches_alone(&shown))
}

/// Returns the part of a subscription's view that each of its events carries, so that it outlives the subscription.
pub fn terms(view: &Representation) -> Representation {
    let mut terms = view::reduced(
        view,
        &[
            "nct",
            "cr",
            "nec",
            extra::IS_OLD,
            extra::RELEASE,
            extra::FORWARDING_TARGETS,
            extra::BATCH_SIZE,
            extra::BATCH_DELAY,
            extra::PAUSE,
            statistics::IS_ENABLED,
        ],
    );
    if extra::is_set(view, generic::COUNTS_BATCH) && extra::is_set(view, "ln") {
        terms.set("ln", Value::Bool(true));
    }
    terms
}

/// The events at the head of a queue that are sent in one notification.
pub struct Batch<'a> {
    /// The events, except those whose resource no longer exists. May be empty.
    pub events: Vec<&'a Event>,
    /// True if the subscription requests batching.
    pub is_aggregated: bool,
    /// The time until which the batch waits for more; `None` if it is complete.
    pub open_until: Option<Timestamp>,
    /// The sequence number of the last entry in the batch.
    pub up_to: u64,
}

/// Returns the next notification of a queue; `None` if its head is not an event.
pub fn next_batch(entries: &[OutboxEntry]) -> Option<Batch<'_>> {
    let mut events = entries.iter().map_while(|entry| match &entry.message {
        Message::Event(event) => Some((entry, event)),
        _ => None,
    });
    let (head, first) = events.next()?;
    let size = first.subscription.long(extra::BATCH_SIZE).filter(|_| first.kind != EventKind::End);
    let others = usize::try_from(size.unwrap_or(1) - 1).unwrap_or(0);
    let others = events.take_while(|(_, event)| event.kind != EventKind::End).take(others);
    let covered: Vec<_> = [(head, first)].into_iter().chain(others).collect();
    let is_short = size.is_some_and(|size| usize::try_from(size).is_ok_and(|size| covered.len() < size));
    let delay = first.subscription.long(extra::BATCH_DELAY).unwrap_or(0);
    let is_closed =
        covered.last().is_some_and(|(_, last)| last.subscription.long(extra::BATCH_DELAY) == Some(0));
    let is_open = is_short && covered.len() == entries.len() && !is_closed;
    let is_there = |event: &&Event| event.kind == EventKind::End || event.resource != EventResource::None;
    Some(Batch {
        is_aggregated: size.is_some(),
        open_until: is_open.then(|| Timestamp(head.at.0.saturating_add(delay))),
        up_to: covered.last().map_or(head.sequence, |(entry, _)| entry.sequence),
        events: covered.into_iter().map(|(_, event)| event).filter(is_there).collect(),
    })
}
