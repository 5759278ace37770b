//! Aggregations: notifications from the members of a group, batched and forwarded together (docs/standard/procedures.md
//! 8.7).
//!
//! A subscriber that subscribes to the members of a group and specifies an aggregateURI gets an aggregation in the
//! group: a subscription at `<group>/aggregations/<name>` that watches nothing. The members' subscriptions use the
//! aggregation endpoint as their contact. Notifications that arrive there wait in the aggregation's outbox queue and
//! are sent as notifyCollections.
//!
//! Anyone who knows the endpoint may send notifications to it, so the name is unguessable. It ends with a hash of the
//! members' subscription, so that the subscriptions and their aggregation can be updated and deleted together.
//!
//! Invariants: an aggregation belongs to its group's subtree and is deleted with the group; a notification that the
//! endpoint acknowledged with 2xx is in the outbox.

pub use crate::renamed::aggregation::*;

use crate::{
    Path, RequestId, ResourceType, TreeView, Value,
    key::{Key, Range},
    outbox::{Message, Notification},
    record::Resource,
    value::Struct,
    waiting,
};
use std::ops::ControlFlow;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

/// Segment of a group's aggregations.
pub const AGGREGATIONS: &str = "aggregations";
/// Segment of the aggregation endpoint, to which the members send notifications. Not `contact`, which is a subscription
/// attribute.
pub const ENDPOINT: &str = "collect";
const SUBSCRIPTIONS: &str = "subscriptions";

/// Returns true if the path has the form of an aggregation's path. The aggregation may not exist.
pub fn is_aggregation(path: &Path) -> bool {
    matches!(path.segments(), [.., groups, _, of, _] if groups == ResourceType::Groups.name() && of == AGGREGATIONS)
}

/// The aggregations of a group.
pub fn of_group(group: &Path) -> Path {
    group.child(AGGREGATIONS)
}

/// Returns the endpoint of an aggregation.
pub fn endpoint(aggregation: &Path) -> Path {
    aggregation.child(ENDPOINT)
}

/// Returns the subscription that a request to `membersContent/<suffix>` is about: the path of the collection below each
/// member, and the subscription's name. `None`: the request is not about a single subscription.
pub fn subscribed_at<'a>(suffix: &'a [String], name: Option<&'a str>) -> Option<(&'a [String], &'a str)> {
    match (suffix, name) {
        ([.., last], Some(name)) if last == SUBSCRIPTIONS => Some((suffix, name)),
        ([above @ .., name], None) if above.last().is_some_and(|last| last == SUBSCRIPTIONS) => {
            Some((above, name))
        }
        _ => None,
    }
}

/// Returns the name of a new subscription's aggregation, which is stable across retries. `drawn` is a random number,
/// used for requests without an id.
pub fn name(id: RequestId, drawn: u64, group: &Path, subscribed: (&[String], &str)) -> String {
    let mut hash = Xxh3::new();
    hash.update(b"aggregation");
    match id.session {
        0 => hash.update(&drawn.to_be_bytes()),
        session => {
            hash.update(&session.to_be_bytes());
            hash.update(&id.sequence.to_be_bytes());
        }
    }
    hash.update(group.to_string().as_bytes());
    format!("{:016x}{}", hash.digest(), mark(subscribed))
}

/// Returns true if the aggregation of this name belongs to the subscription.
pub fn is_of(name: &str, subscribed: (&[String], &str)) -> bool {
    name.ends_with(&mark(subscribed))
}

fn mark((suffix, name): (&[String], &str)) -> String {
    format!("{:016x}", xxh3_64(format!("{}/{name}", suffix.join("/")).as_bytes()))
}

/// Returns the URI that a subscription notifies. An aggregation notifies its aggregateURI, unless that is empty.
pub fn receiver(subscription: &Resource) -> &str {
    let text = |name| subscription.representation.text(name).unwrap_or_default();
    let aggregate = text("aggregateURI");
    if is_aggregation(&subscription.path) && !aggregate.is_empty() { aggregate } else { text("contact") }
}

/// Returns the notifications in a body, filling in a missing requestingEntity or contact from the subscription.
pub(crate) fn with_subscription_defaults(message: &Struct, subscription: &Resource) -> Vec<Struct> {
    let notifies: Vec<&Struct> = match message.name {
        "NotifyCollection" => message.all("notify").filter_map(as_struct).collect(),
        _ => vec![message],
    };
    let contact = subscription.representation.text("contact").unwrap_or_default();
    let filled = |notify: &Struct| {
        let mut notify = notify.clone();
        for (name, text) in [("requestingEntity", subscription.creator.as_str()), ("contact", contact)] {
            if notify.get(name).is_none() {
                notify.fields.push((name, Value::Text(text.to_owned())));
            }
        }
        notify
    };
    notifies.into_iter().map(filled).collect()
}

fn as_struct(value: &Value) -> Option<&Struct> {
    match value {
        Value::Struct(inner) => Some(inner),
        _ => None,
    }
}

/// The size of an aggregation's queue.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct QueueBacklog {
    /// Number of notifications.
    pub entries: u64,
    /// Their approximate size in bytes.
    pub octets: u64,
    /// Total bytes of all notifications ever queued. The next notification records this value, so that the size can be
    /// computed from the first and last entries.
    pub octets_before: u64,
}

/// Returns the size of the queue. Reads only its first and its last entry.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn waiting<V: TreeView>(view: &V, aggregation: &Path) -> Result<QueueBacklog, V::Error> {
    let sequences = waiting::sequences(view, aggregation)?;
    let octets = |sequence| -> Result<Option<(u64, u64)>, V::Error> {
        Ok(match waiting::entry(view, aggregation, sequence)?.map(|entry| entry.message) {
            Some(Message::Notify {
                notification: Notification::Member { notify, octets_before }, ..
            }) => Some((octets_before, octets_before + crate::channel::octets(&notify))),
            _ => None,
        })
    };
    let last = sequences.end.saturating_sub(1);
    Ok(match (octets(sequences.start)?, octets(last)?) {
        (Some((before, _)), Some((_, after))) => QueueBacklog {
            entries: sequences.end - sequences.start,
            octets: after - before,
            octets_before: after,
        },
        _ => QueueBacklog::default(),
    })
}

/// Returns the aggregations of a group; a group has few.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn listed<V: TreeView>(view: &V, group: &Path) -> Result<Vec<Path>, V::Error> {
    let mut aggregations = Vec::new();
    let of_group = of_group(group);
    view.scan(&Range::children(&of_group), false, &mut |key, _| {
        aggregations.extend(Key::name(key).map(|name| of_group.child(name)));
        ControlFlow::Continue(())
    })?;
    Ok(aggregations)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::path;

    fn suffix(text: &str) -> Vec<String> {
        path(text).segments().to_vec()
    }

    #[test]
    fn a_subscription_to_the_members_is_recognized_by_its_address() {
        let check = |at: &str, name: Option<&str>, expected: Option<(&str, &str)>| {
            let at = suffix(at);
            let found = subscribed_at(&at, name).map(|(above, name)| (above.join("/"), name.to_owned()));
            let expected = expected.map(|(above, name)| (above.to_owned(), name.to_owned()));
            assert_eq!(found, expected, "{at:?}");
        };
        check("subscriptions", Some("s"), Some(("subscriptions", "s")));
        check("contentInstances/subscriptions/s", None, Some(("contentInstances/subscriptions", "s")));
        check("contentInstances/subscriptions", None, None);
        check("contentInstances", Some("s"), None);
        check("subscriptions/s/contact", None, None);
    }

    #[test]
    fn an_aggregation_keeps_its_name_and_is_found_by_its_subscription() {
        let group = path("groups/g");
        let at = suffix("contentInstances/subscriptions");
        let id = RequestId { session: 3, sequence: 4, acked_below: 0 };
        let first = name(id, 1, &group, (&at, "s"));
        assert_eq!(first, name(RequestId { acked_below: 2, ..id }, 2, &group, (&at, "s")), "sent again");
        assert_ne!(first, name(RequestId { sequence: 5, ..id }, 1, &group, (&at, "s")));
        let none = RequestId::default();
        assert_ne!(name(none, 1, &group, (&at, "s")), name(none, 2, &group, (&at, "s")));
        assert!(is_of(&first, (&at, "s")));
        assert!(!is_of(&first, (&at, "t")) && !is_of(&first, (&at[1..], "s")));
        let aggregation = of_group(&group).child(first.as_str());
        assert!(
            is_aggregation(&aggregation) && is_aggregation(&path("applications/a/groups/g/aggregations/x"))
        );
        assert!(!is_aggregation(&group) && !is_aggregation(&endpoint(&aggregation)));
    }
}
