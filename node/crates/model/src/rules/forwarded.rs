//! Instances that a subscription forwards to another container (docs/decisions/0088).
//!
//! The standard has no attribute for the times of an instance's readings, and the content does not always determine
//! them. A notification to a container therefore carries them in a searchString, which any SCL accepts. The receiving
//! leader replaces that searchString with marker attributes in its log entry.

use crate::{Representation, ResourceType, Timestamp, Value, readings::MeasuredSpan, record::Instance};

/// Prefix of the searchString; the times of the first and last readings follow as an ISO 8601 interval.
const LABEL: &str = "measured:";

const FORWARDED: &str = "forwarded";
const FIRST: &str = "firstReading";
const LAST: &str = "lastReading";

/// Names of the attributes that [`mark`] sets. They appear only in log entries, and clients cannot set them.
pub const MARKS: [&str; 3] = [FORWARDED, FIRST, LAST];

/// Returns an instance as it is sent to a contact: with the times of its readings if the contact is a container.
pub(crate) fn for_contact(mut instance: Instance, contact: &str) -> Instance {
    let path = contact.split(['?', '#']).next().unwrap_or_default().trim_end_matches('/');
    let is_container = path.rsplit('/').next() == Some(ResourceType::ContentInstances.name());
    if let Some(MeasuredSpan { first, last }) = instance.span.filter(|_| is_container) {
        instance.search_strings.push(format!("{LABEL}{first}/{last}"));
    }
    instance
}

/// Removes the searchString with the times of the readings from a received instance, and returns these times. They come from
/// the sender and may not match the content.
pub fn take_span(instance: &mut Representation) -> Option<MeasuredSpan> {
    let (_, value) = instance.attributes.iter_mut().find(|(name, _)| *name == "searchStrings")?;
    let Value::List(strings) = value else { return None };
    let (first, last) = strings.last()?.strip_prefix(LABEL)?.split_once('/')?;
    let span = MeasuredSpan { first: Timestamp::parse(first)?, last: Timestamp::parse(last)? };
    strings.pop();
    Some(span)
}

/// Marks an instance of [`Operation::StoreNotify`](crate::Operation::StoreNotify), so that it is stored with this span and
/// with the time of its arrival as lastModifiedTime. Call it only if the log uses the feature `forwarded-times`.
pub fn mark(instance: &mut Representation, span: Option<MeasuredSpan>) {
    instance.set(FORWARDED, Value::Bool(true));
    if let Some(span) = span {
        instance.set(FIRST, Value::Datetime(span.first));
        instance.set(LAST, Value::Datetime(span.last));
    }
}

/// Returns true if [`mark`] was called for an instance.
pub(crate) fn is_marked(instance: &Representation) -> bool {
    instance.get(FORWARDED).is_some()
}

/// Returns the span that [`mark`] gave an instance.
pub fn span(instance: &Representation) -> Option<MeasuredSpan> {
    Some(MeasuredSpan { first: instance.datetime(FIRST)?, last: instance.datetime(LAST)? })
}
