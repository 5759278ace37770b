//! Instances that a subscription forwards to another container (docs/decisions/0088).
//!
//! The standard has no attribute for the times of an instance's readings, and the content does not always determine
//! them. A notification to a container therefore carries them in a searchString, which any SCL accepts. The receiving
//! leader replaces that searchString with marker attributes in its log entry. The [readings type](envelope::readings_type)
//! of an MQTT message travels in the same way, as the last of the contentTypes.

use crate::{
    Representation, Timestamp, Value, envelope, readings::MeasuredSpan, record::Instance,
    uplink::is_container_contact,
};

/// Prefix of the searchString; the times of the first and last readings follow as an ISO 8601 interval.
const LABEL: &str = "measured:";
/// Prefix of the entry in contentTypes; the readings type follows.
const TYPE_LABEL: &str = "readings:";
/// Maximum length of that entry: more than the Sparkplug B definitions that one message can have.
const TYPE_BYTES_MAX: usize = 384 << 10;

const FORWARDED: &str = "forwarded";
const FIRST: &str = "firstReading";
const LAST: &str = "lastReading";
const READINGS_TYPE: &str = "readingsType";

/// Names of the marker attributes. They appear only in log entries, and clients cannot set them.
pub const MARKS: [&str; 4] = [FORWARDED, FIRST, LAST, READINGS_TYPE];

/// Returns an instance as it is sent to a contact: with the times and the type of its readings if the contact is a container.
pub(crate) fn for_contact(mut instance: Instance, contact: &str) -> Instance {
    if !is_container_contact(contact) {
        return instance;
    }
    if let Some(MeasuredSpan { first, last }) = instance.span {
        instance.search_strings.push(format!("{LABEL}{first}/{last}"));
    }
    if let Some(label) = envelope::readings_type(&instance).map(|name| [TYPE_LABEL, name].concat()) {
        instance.content_types.push(label);
    }
    instance
}

/// Returns the size that [`for_contact`] may add to an instance, apart from a few bytes.
pub(crate) fn added_bytes(instance: &Instance) -> u64 {
    envelope::readings_type(instance).map_or(0, |name| name.len() as u64)
}

/// Removes the readings type from the contentTypes of a received instance, and returns it. An entry that no SCL can have
/// sent stays, and is subject to the limits of a content type.
pub(crate) fn take_readings_type(instance: &mut Representation) -> Option<String> {
    let (_, value) = instance.attributes.iter_mut().find(|(name, _)| *name == "contentTypes")?;
    let Value::List(types) = value else { return None };
    let is_label = |entry: &mut String| {
        entry.starts_with(TYPE_LABEL)
            && entry.len() <= TYPE_BYTES_MAX
            && entry.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic())
    };
    Some(types.pop_if(is_label)?.split_off(TYPE_LABEL.len()))
}

/// Marks an instance so that it is stored with this readings type.
pub(crate) fn mark_readings_type(instance: &mut Representation, readings_type: String) {
    instance.set(READINGS_TYPE, Value::Text(readings_type));
}

/// Removes the readings type from an instance, for a log that does not use the feature `mqtt-broker`.
pub fn unmark_readings_type(instance: &mut Representation) {
    instance.remove(READINGS_TYPE);
}

/// Returns the readings type that a received instance had at its source.
pub fn readings_type(instance: &Representation) -> Option<&str> {
    instance.text(READINGS_TYPE)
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
