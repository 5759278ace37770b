//! Outbox queues: adding, replacing and removing entries.

use super::{Effect, shared_bodies, writer::CommandContext};
use crate::{
    Path, Timestamp, TreeView,
    key::Key,
    outbox::{Message, OutboxEntry},
    record::Record,
    waiting,
};

/// Returns the first sequence number for a queue without a counter. The number is derived from the time, so that a
/// recreated queue does not reuse numbers: a late acknowledgment for the old queue must not remove entries of the new
/// one. A queue averages fewer than 1024 entries per millisecond, so a later queue always starts higher.
pub(super) fn first_sequence(at: Timestamp) -> u64 {
    u64::try_from(at.0).unwrap_or(0).saturating_mul(1024).saturating_add(1)
}

/// Adds an entry. `by` is the delivery deadline of `Effect::Deliver`.
pub(super) fn enqueue<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    queue: &Path,
    message: Message,
    by: Option<Timestamp>,
) -> Result<(), V::Error> {
    let counter = Key::outbox_next(queue);
    let sequence = match writer.tree().pointer(&counter)? {
        Some(next) => next,
        None => first_sequence(writer.at),
    };
    let entry = OutboxEntry { queue: queue.clone(), sequence, at: writer.at, trace: writer.trace, message };
    append(writer, entry)?;
    writer.effect(Effect::Deliver { queue: queue.clone(), by });
    Ok(())
}

/// Writes an entry under the next sequence number, which has never been used.
fn append<V: TreeView>(writer: &mut CommandContext<'_, V>, mut entry: OutboxEntry) -> Result<(), V::Error> {
    shared_bodies::share(writer, &mut entry)?;
    writer.staged.put(Key::outbox_next(&entry.queue), Record::Pointer(entry.sequence + 1));
    writer.staged.put_new(Key::outbox(&entry.queue, entry.sequence), Record::Outbox(entry));
    Ok(())
}

/// Replaces the message of the newest entry and keeps the entry's age.
pub(super) fn replace<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    last: OutboxEntry,
    message: Message,
    by: Option<Timestamp>,
) -> Result<(), V::Error> {
    shared_bodies::release(writer, &last.queue, last.sequence..last.sequence + 1)?;
    amend(writer, OutboxEntry { message, ..last }, by)
}

/// Stores a change of the newest entry, which keeps its shared body. If that entry is also the head, it may be in flight, so it
/// gets a new sequence number that the acknowledgment of the old message does not cover.
pub(super) fn amend<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    last: OutboxEntry,
    by: Option<Timestamp>,
) -> Result<(), V::Error> {
    let is_head = !waiting::has(&writer.staged, &last.queue, 2)?;
    writer.effect(Effect::Deliver { queue: last.queue.clone(), by });
    let key = Key::outbox(&last.queue, last.sequence);
    let mut entry = OutboxEntry { trace: writer.trace, ..last };
    if is_head {
        writer.staged.delete(key);
        shared_bodies::renumber(writer, &entry, entry.sequence + 1)?;
        append(writer, OutboxEntry { sequence: entry.sequence + 1, ..entry })?;
    } else {
        shared_bodies::share(writer, &mut entry)?;
        writer.staged.put(key, Record::Outbox(entry));
    }
    Ok(())
}

/// Removes the entries up to and including a sequence number; returns true if any are left.
pub(super) fn remove_until<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    queue: &Path,
    up_to: u64,
) -> Result<bool, V::Error> {
    let sequences = waiting::sequences(&writer.staged, queue)?;
    let first_left = up_to.saturating_add(1).clamp(sequences.start, sequences.end);
    shared_bodies::release(writer, queue, sequences.start..first_left)?;
    for sequence in sequences.start..first_left {
        writer.staged.delete(Key::outbox(queue, sequence));
    }
    Ok(first_left < sequences.end)
}

/// Removes a queue with its counter.
pub(super) fn drop_queue<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    queue: &Path,
) -> Result<(), V::Error> {
    remove_until(writer, queue, u64::MAX)?;
    let counter = Key::outbox_next(queue);
    if writer.tree().pointer(&counter)?.is_some() {
        writer.staged.delete(counter);
    }
    Ok(())
}
