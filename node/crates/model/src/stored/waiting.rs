//! Reads the pending entries of an outbox queue.
//!
//! Sequences have no gaps, so point lookups can determine a queue's start and length. A range scan for the first entry
//! would have to skip all recently removed entries.

use crate::{
    Path, TreeView,
    key::Key,
    record::{OutboxEntry, Record},
    tree::pointer,
};
use std::ops::Range;

/// Returns the newest entry.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn last<V: TreeView>(view: &V, queue: &Path) -> Result<Option<OutboxEntry>, V::Error> {
    match next(view, queue)?.checked_sub(1) {
        Some(sequence) => entry(view, queue, sequence),
        None => Ok(None),
    }
}

/// Returns an entry.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn entry<V: TreeView>(view: &V, queue: &Path, sequence: u64) -> Result<Option<OutboxEntry>, V::Error> {
    let key = Key::outbox(queue, sequence);
    match view.get(&key)? {
        Some(Record::Outbox(entry)) => Ok(Some(entry)),
        Some(_) => Err(view.corrupt(&key.bytes)),
        None => Ok(None),
    }
}

/// Returns true if at least `count` entries are pending.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn has<V: TreeView>(view: &V, queue: &Path, count: u64) -> Result<bool, V::Error> {
    has_before(view, queue, next(view, queue)?, count)
}

/// Returns the sequences of the pending entries.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn sequences<V: TreeView>(view: &V, queue: &Path) -> Result<Range<u64>, V::Error> {
    let next = next(view, queue)?;
    let mut length = 0;
    let mut too_long = 1;
    while has_before(view, queue, next, too_long)? {
        (length, too_long) = (too_long, 2 * too_long);
    }
    while too_long - length > 1 {
        let middle = length.midpoint(too_long);
        if has_before(view, queue, next, middle)? { length = middle } else { too_long = middle }
    }
    Ok(next - length..next)
}

/// Returns the sequence of the next entry, or 0 if the queue has no counter and therefore no entries.
fn next<V: TreeView>(view: &V, queue: &Path) -> Result<u64, V::Error> {
    Ok(pointer(view, &Key::outbox_next(queue))?.unwrap_or(0))
}

fn has_before<V: TreeView>(view: &V, queue: &Path, next: u64, count: u64) -> Result<bool, V::Error> {
    match next.checked_sub(count) {
        Some(sequence) => view.has(&Key::outbox(queue, sequence)),
        None => Ok(false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Timestamp, memory::Memory, outbox::Message};

    #[test]
    fn pending_entries_are_found_by_point_lookups() {
        let queue = Path::parse("containers/c/contentInstances/subscriptions/s").unwrap();
        for length in [0, 1, 2, 3, 4, 5, 63, 64, 65, 1_000] {
            for first in [1, 7, 1 << 40] {
                let mut memory = Memory::default();
                let next = first + length;
                memory.records.insert(Key::outbox_next(&queue), Record::Pointer(next));
                for sequence in first..next {
                    let entry = OutboxEntry {
                        queue: queue.clone(),
                        sequence,
                        at: Timestamp(1),
                        trace: None,
                        message: Message::Announce,
                    };
                    memory.records.insert(Key::outbox(&queue, sequence), Record::Outbox(entry));
                }
                assert_eq!(sequences(&memory, &queue).unwrap(), first..next);
                let newest = last(&memory, &queue).unwrap().map(|entry| entry.sequence);
                assert_eq!(newest, (length > 0).then(|| next - 1));
                for count in [1, 2, 64, 1_000] {
                    assert_eq!(has(&memory, &queue, count).unwrap(), length >= count);
                }
            }
        }
    }

    #[test]
    fn a_queue_without_a_counter_is_empty() {
        let queue = Path::parse("containers/c/subscriptions/s").unwrap();
        let memory = Memory::default();
        assert_eq!(sequences(&memory, &queue).unwrap(), 0..0);
        assert_eq!(last(&memory, &queue).unwrap(), None);
        assert!(!has(&memory, &queue, 1).unwrap());
    }
}
