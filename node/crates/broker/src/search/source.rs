//! Finds the first message that a container has for a search.

use super::Query;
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
    let first = if query.is_retained {
        envelope::retained(tree.view, container, state.next)?
    } else if state.count == 0 || query.precedes(state.last_modified_time, after) {
        None
    } else {
        let is_before = |instance: &_| envelope::order(instance) <= after;
        let sequence = tree.first_instance_not(container, (state.oldest, state.next), is_before)?;
        tree.instance(container, sequence)?
    };
    Ok(first.map(|first| Source {
        order: envelope::order(&first),
        sequence: first.sequence,
        container: container.clone(),
        pattern,
        end: state.next,
    }))
}
