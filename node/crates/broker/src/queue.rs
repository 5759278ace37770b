//! The queue of a topic: copies of its newest QoS 1 and 2 messages, which subscribers can still read after the container has
//! evicted them (docs/decisions/0131). Only a container whose own limits are tighter than the queue's has one.

use crate::records::{self, QUEUE, QUEUED};
use banyan_model::{
    Path, TreeView, envelope,
    key::{Key, Range},
    record::{Instance, Record},
};
use banyan_proto::v1;
use std::ops::ControlFlow;

pub(crate) fn key(container: &Path, sequence: u64) -> Key {
    Key::broker(container, &records::suffix(QUEUED, &sequence.to_be_bytes()))
}

pub(crate) fn record<V: TreeView>(
    view: &V,
    container: &Path,
) -> Result<Option<v1::MqttQueueRecord>, V::Error> {
    records::get(view, &Key::broker(container, QUEUE))
}

/// Returns the queued message with a sequence number.
///
/// # Errors
/// The state cannot be read.
pub fn message<V: TreeView>(view: &V, container: &Path, sequence: u64) -> Result<Option<Instance>, V::Error> {
    let key = key(container, sequence);
    view.get(&key)?.map(|record| instance(view, &key.bytes, record)).transpose()
}

/// Returns the first queued message with `from <= sequence < to`.
pub(crate) fn next<V: TreeView>(
    view: &V,
    container: &Path,
    from: u64,
    to: u64,
) -> Result<Option<Instance>, V::Error> {
    let range = Range { from: key(container, from).bytes, ..Range::broker(container, QUEUED) };
    let mut first = None;
    view.scan(&range, false, &mut |key, record| {
        first = Some(instance(view, key, record));
        ControlFlow::Break(())
    })?;
    Ok(first.transpose()?.filter(|first| first.sequence < to))
}

/// Returns the first queued message after an order, among those with `from <= sequence < to`.
pub(crate) fn first_after<V: TreeView>(
    view: &V,
    container: &Path,
    (mut from, mut to): (u64, u64),
    order: u64,
) -> Result<Option<Instance>, V::Error> {
    let mut found = None;
    while from < to {
        let middle = from + (to - from) / 2;
        match next(view, container, middle, to)? {
            Some(message) if envelope::order(&message) <= order => from = message.sequence + 1,
            later => {
                found = later.or(found);
                to = middle;
            }
        }
    }
    Ok(found)
}

fn instance<V: TreeView>(view: &V, key: &[u8], record: Record) -> Result<Instance, V::Error> {
    match record {
        Record::Instance(instance) => Ok(instance),
        _ => Err(view.corrupt(key)),
    }
}
