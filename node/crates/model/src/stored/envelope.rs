//! What the MQTT broker stores with an instance: its order, its envelope, and the media type of its readings.
//!
//! [`Instance`] is a released type and cannot gain fields, so these values are the last entries of its `extras`, under
//! names that no attribute has.

use crate::{Path, Timestamp, TreeView, Value, key::Key, record::Instance, record::Record};
use bytes::Bytes;

const ORDER: &str = "$order";
const ENVELOPE: &str = "$envelope";
const READINGS_TYPE: &str = "$readingsType";

/// Number of low bits of an order that count the instances within one millisecond.
const COUNTER_BITS: u32 = 16;

/// The values that an instance has only if it was published over MQTT, or forwarded from there.
#[derive(Clone, Debug, Default)]
pub struct Annotations {
    envelope: Option<Bytes>,
    readings_type: Option<String>,
}

impl Annotations {
    /// Creates the annotations. See [`of`] and [`readings_type`].
    pub fn new(envelope: Option<Bytes>, readings_type: Option<String>) -> Annotations {
        Annotations { envelope, readings_type }
    }

    /// Returns the annotations that the outbox keeps with its copy of the instance.
    pub(crate) fn for_notification(&self) -> Annotations {
        Annotations { envelope: None, readings_type: self.readings_type.clone() }
    }

    /// Appends the order and the annotations to the `extras` of an instance.
    pub fn append(self, order: Option<u64>, extras: &mut Vec<(&'static str, Value)>) {
        let order = order.map(|order| (ORDER, Value::Long(order.cast_signed())));
        let envelope = self.envelope.map(|bytes| (ENVELOPE, Value::Binary { content_type: None, bytes }));
        let readings_type = self.readings_type.map(|name| (READINGS_TYPE, Value::Text(name)));
        extras.extend(order.into_iter().chain(envelope).chain(readings_type));
    }
}

/// Returns the `extras` of an instance that are attributes.
pub fn attributes(instance: &Instance) -> &[(&'static str, Value)] {
    let count =
        instance.extras.iter().take_while(|(name, _)| ![ORDER, ENVELOPE, READINGS_TYPE].contains(name));
    &instance.extras[..count.count()]
}

/// Returns the encoded envelope of an MQTT message, which is opaque to this crate.
pub fn of(instance: &Instance) -> Option<&Bytes> {
    match find(instance, ENVELOPE)? {
        Value::Binary { bytes, .. } => Some(bytes),
        _ => None,
    }
}

/// Returns the media type as which the readings are decoded, if it is not that of the content. It is empty if the
/// instance has no readings.
pub fn readings_type(instance: &Instance) -> Option<&str> {
    match find(instance, READINGS_TYPE)? {
        Value::Text(name) => Some(name),
        _ => None,
    }
}

/// Returns the position of an instance among all instances of its shard, if the shard has recorded it.
pub fn exact_order(instance: &Instance) -> Option<u64> {
    match find(instance, ORDER)? {
        Value::Long(order) => Some(order.cast_unsigned()),
        _ => None,
    }
}

/// Returns the exact order of an instance, or else the order of its arrival time, which other instances may share.
pub fn order(instance: &Instance) -> u64 {
    exact_order(instance).unwrap_or_else(|| order_at(instance.creation_time.max(instance.last_modified_time)))
}

/// Returns the lowest order of a millisecond. No exact order has such a value.
pub fn order_at(time: Timestamp) -> u64 {
    u64::try_from(time.0).unwrap_or(0).min(u64::MAX >> (COUNTER_BITS + 1)) << COUNTER_BITS
}

/// Returns the time at which the instance with this order was stored.
pub fn time_of(order: u64) -> Timestamp {
    Timestamp((order >> COUNTER_BITS).cast_signed())
}

/// Returns true if the order belongs to only one instance of its shard.
pub fn is_exact(order: u64) -> bool {
    order.trailing_zeros() < COUNTER_BITS
}

/// Returns the key that holds a container's retained message while that is not its newest instance: a copy as
/// `Record::Instance`, or `Record::Pointer` if there is no retained message.
pub(crate) fn retained_key(container: &Path) -> Key {
    Key::broker(container, b"r")
}

/// Returns the retained message of a container. `next` is the sequence number of its next instance.
///
/// # Errors
/// The state cannot be read.
pub fn retained<V: TreeView>(view: &V, container: &Path, next: u64) -> Result<Option<Instance>, V::Error> {
    let record = match view.get(&retained_key(container))? {
        None => view.get(&Key::instance(container, next.saturating_sub(1)))?,
        record => record,
    };
    Ok(match record {
        Some(Record::Instance(instance)) if instance.is_retained && instance.content_size > 0 => {
            Some(instance)
        }
        _ => None,
    })
}

fn find<'a>(instance: &'a Instance, wanted: &str) -> Option<&'a Value> {
    instance.extras.iter().find(|(name, _)| *name == wanted).map(|(_, value)| value)
}
