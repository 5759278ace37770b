//! The queue of a topic: copies of its newest QoS 1 and 2 messages, which subscribers can still read after the container has
//! evicted them (docs/decisions/0131). Only a container whose own limits are tighter than the queue's has one.

use crate::records::{self, QUEUE, QUEUED};
use banyan_model::{
    Path, TreeView,
    apply::Transaction,
    envelope,
    internal::merging::shift,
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

/// Returns a sequence number that no queued message is below; `None` without a queue.
///
/// # Errors
/// The state cannot be read.
pub fn first_sequence<V: TreeView>(view: &V, container: &Path) -> Result<Option<u64>, V::Error> {
    Ok(record(view, container)?.map(|record| record.first))
}

/// Adds an offset to the sequence numbers of the queued messages in a range, as a restore has done with their instances.
///
/// # Errors
/// The state cannot be read.
pub fn renumber<V: TreeView>(
    tree: &mut Transaction<'_, V>,
    container: &Path,
    sequences: std::ops::Range<u64>,
    offset: u64,
) -> Result<(), V::Error> {
    let Some(mut record) = record(tree.view(), container)?.filter(|_| offset > 0) else { return Ok(()) };
    let mut messages: Vec<Instance> = Vec::new();
    let mut from = sequences.start;
    while let Some(message) = next(tree.view(), container, from, sequences.end)? {
        from = message.sequence + 1;
        messages.push(message);
    }
    for mut message in messages.into_iter().rev() {
        tree.delete(key(container, message.sequence));
        shift(&mut message, offset);
        tree.put(key(container, message.sequence), Record::Instance(message));
    }
    if let Some(first) = next(tree.view(), container, 0, u64::MAX)? {
        record.first = first.sequence;
        tree.put(Key::broker(container, QUEUE), records::encode(&record));
    }
    Ok(())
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
