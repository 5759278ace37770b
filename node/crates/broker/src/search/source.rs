//! Finds the first message that a container has for a search.

use super::Query;
use crate::queue;
use banyan_model::{Path, TreeView, envelope, record::InstancesState, tree::Tree};

/// A container with messages for a query.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Source {
    /// The order and the sequence number of its next message.
    pub(super) order: u64,
    pub(super) sequence: u64,
    /// The container.
    pub container: Path,
    /// Index of a pattern in the query that matches the container.
    pub pattern: usize,
    /// The sequence number of the first instance that is newer than the search.
    pub(super) end: u64,
    /// True if the queue has dropped a message that the query would have returned.
    pub has_overflowed: bool,
}

impl Source {
    /// Returns true if the next message is between the pattern's position and the end of the query.
    pub(super) fn is_due(&self, query: &Query) -> bool {
        self.order > query.position(self.pattern, &self.container) && !query.is_too_new(self.order)
    }
}

/// Returns a container if it has a retained message or one after the pattern's position, whichever the query selects.
pub(super) fn find<V: TreeView>(
    tree: &Tree<'_, V>,
    query: &Query,
    pattern: usize,
    container: &Path,
    state: &InstancesState,
) -> Result<Option<Source>, V::Error> {
    let after = query.position(pattern, container);
    let mut has_overflowed = false;
    let first = if query.is_retained {
        envelope::retained(tree.view, container, state.next)?
    } else if query.precedes(state.last_modified_time, after) {
        None
    } else {
        let is_before = |instance: &_| envelope::order(instance) <= after;
        let oldest = if state.count == 0 { state.next } else { state.oldest };
        let sequence = tree.first_instance_not(container, (oldest, state.next), is_before)?;
        let mut queued = None;
        // A restore can put older instances below the evicted ones.
        if let Some(record) = queue::record(tree.view, container)?
            && (sequence == oldest || tree.instance(container, sequence - 1)?.is_none())
        {
            has_overflowed = record.overflow_order > after && record.overflow_sequence < sequence;
            queued = queue::first_after(tree.view, container, (record.first, sequence), after)?;
        }
        if queued.is_some() || sequence == state.next { queued } else { tree.instance(container, sequence)? }
    };
    Ok(first.map(|first| Source {
        order: envelope::order(&first),
        sequence: first.sequence,
        container: container.clone(),
        pattern,
        end: state.next,
        has_overflowed,
    }))
}
