//! Keeps the retained message of a container independent of its newest instance.
//!
//! While the newest instance is retained, it is the retained message, as in release 0.3.0. Otherwise a separate record
//! holds a copy. That record changes only when the kind of the newest instance changes, so a series of retained messages,
//! or of other messages, costs no extra write.

use super::writer::CommandContext;
use crate::{
    Path, TreeView,
    envelope::{self, retained_key},
    key::Key,
    record::{Instance, InstancesState, Record},
};

/// The suffix of the broker's record that marks a container as removable once it is unused.
pub const REMOVABLE: &[u8] = b"t";
/// The record of a container without a retained message.
const NONE: Record = Record::Pointer(0);

/// Prepares a container for a new instance.
pub(super) fn before_insertion<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    state: &InstancesState,
    is_retained: bool,
) -> Result<(), V::Error> {
    let key = retained_key(container);
    let has_record = writer.staged.inspect(&key, |record| record.is_some())?;
    if has_record && is_retained {
        writer.staged.delete(key);
    } else if !has_record && !is_retained {
        let retained = envelope::retained(&writer.staged, container, state.next)?;
        writer.staged.put(key, retained.map_or(NONE, Record::Instance));
    }
    Ok(())
}

/// Keeps a copy of the newest instance if it is a retained MQTT message, and the container if it is not an MQTT message.
pub(super) fn before_eviction<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    newest: Instance,
) {
    if envelope::of(&newest).is_none() {
        // A client of another protocol would not create the container again.
        writer.staged.delete(Key::broker(container, REMOVABLE));
    } else if newest.is_retained && newest.content_size > 0 {
        writer.staged.put(retained_key(container), Record::Instance(newest));
    }
}

/// Removes the copy of an instance that a client has deleted.
pub(super) fn after_deletion<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    deleted: &Instance,
) -> Result<(), V::Error> {
    let key = retained_key(container);
    let is_copy = |record: Option<&Record>| matches!(record, Some(Record::Instance(copy)) if copy.sequence == deleted.sequence);
    if deleted.is_retained && writer.staged.inspect(&key, is_copy)? {
        writer.staged.put(key, NONE);
    }
    Ok(())
}
