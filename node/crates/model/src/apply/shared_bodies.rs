//! Stores a large body once for all outbox entries that carry it, and deletes it with the last one (docs/decisions/0125).
//!
//! Invariant: the count of a body equals the number of references to it, and each reference belongs to a queued entry.

use super::writer::CommandContext;
use crate::{
    Path, TreeView,
    key::{Key, Range},
    outbox_body::{self, BodyReference, body},
    path::Slot,
    record::{OutboxEntry, Record},
};
use std::ops::{self, ControlFlow};

/// The size up to which a body is always copied, because a reference would save little.
const SMALL_BYTES_MAX: usize = 1 << 10;
/// The total size of the larger bodies that a command copies before it shares them.
const COPIED_BYTES_MAX: usize = 64 << 10;

/// Moves the body of a new entry to a shared record, unless a copy is cheap.
pub(super) fn share<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    entry: &mut OutboxEntry,
) -> Result<(), V::Error> {
    let size = outbox_body::size(&entry.message);
    if size <= SMALL_BYTES_MAX || !writer.journal.deletes_in_steps {
        return Ok(());
    }
    if writer.copied_bytes + size <= COPIED_BYTES_MAX {
        writer.copied_bytes += size;
        return Ok(());
    }
    let id = match find(writer, entry)? {
        Some(id) => id,
        None => store(writer, entry)?,
    };
    let key = Key::body_count(entry.queue.slot(), id);
    let count = writer.tree().pointer(&key)?.unwrap_or(0);
    writer.staged.put(key, Record::Pointer(count + 1));
    writer
        .staged
        .put(Key::body_reference(&entry.queue, entry.sequence), BodyReference { id, size }.to_record());
    outbox_body::clear(&mut entry.message);
    Ok(())
}

/// Moves the reference of an entry that gets another sequence number.
pub(super) fn renumber<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    entry: &OutboxEntry,
    sequence: u64,
) -> Result<(), V::Error> {
    if let Some(reference) = BodyReference::of(&writer.staged, entry)? {
        writer.staged.delete(Key::body_reference(&entry.queue, entry.sequence));
        writer.staged.put(Key::body_reference(&entry.queue, sequence), reference.to_record());
    }
    Ok(())
}

/// Drops the references of entries that are removed or replaced.
pub(super) fn release<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    queue: &Path,
    sequences: ops::Range<u64>,
) -> Result<(), V::Error> {
    if sequences.is_empty() || writer.tree().pointer(&Key::last_body(queue.slot()))?.is_none() {
        return Ok(());
    }
    let range = Range::body_references(queue, sequences);
    let mut references = Vec::new();
    writer.staged.scan(&range, false, &mut |key, record| {
        references.push((key.to_vec(), record));
        ControlFlow::Continue(())
    })?;
    for (bytes, record) in references {
        let id = BodyReference::from_record(&record).ok_or_else(|| writer.staged.corrupt(&bytes))?.id;
        writer.staged.delete(Key { space: range.space, bytes });
        let key = Key::body_count(queue.slot(), id);
        match writer.tree().pointer(&key)? {
            None | Some(0) => return Err(writer.staged.corrupt(&key.bytes)),
            Some(1) => delete(writer, queue.slot(), id)?,
            Some(count) => writer.staged.put(key, Record::Pointer(count - 1)),
        }
    }
    Ok(())
}

/// Returns the ID of an equal body that this command has stored.
fn find<V: TreeView>(writer: &CommandContext<'_, V>, entry: &OutboxEntry) -> Result<Option<u64>, V::Error> {
    let slot = entry.queue.slot();
    let is_equal = |record: Option<&Record>| match record {
        Some(Record::Outbox(shared)) => body(&shared.message) == body(&entry.message),
        _ => false,
    };
    for &id in writer.shared_bodies.iter().rev() {
        if writer.staged.inspect(&Key::shared_body(slot, id), is_equal)? {
            return Ok(Some(id));
        }
    }
    Ok(None)
}

fn store<V: TreeView>(writer: &mut CommandContext<'_, V>, entry: &OutboxEntry) -> Result<u64, V::Error> {
    let slot = entry.queue.slot();
    let id = writer.tree().pointer(&Key::last_body(slot))?.unwrap_or(0) + 1;
    writer.staged.put(Key::last_body(slot), Record::Pointer(id));
    writer.staged.put(Key::shared_body(slot, id), Record::Outbox(entry.clone()));
    writer.shared_bodies.push(id);
    Ok(id)
}

fn delete<V: TreeView>(writer: &mut CommandContext<'_, V>, slot: Slot, id: u64) -> Result<(), V::Error> {
    writer.staged.delete(Key::body_count(slot, id));
    writer.staged.delete(Key::shared_body(slot, id));
    let mut has_others = false;
    // Old bodies are usually deleted first, and a forward scan would have to skip them.
    writer.staged.scan(&Range::body_counts(slot), true, &mut |_, _| {
        has_others = true;
        ControlFlow::Break(())
    })?;
    if !has_others {
        writer.staged.delete(Key::last_body(slot));
    }
    Ok(())
}
