//! Lists the containers at any depth below a container with one scan, without visiting their collections.

use crate::{
    Path, TreeView,
    key::{Key, Range},
    record::{InstancesState, Record},
};
use std::ops::ControlFlow;

/// Returns the containers below `root` that sort after `after`, with their states, until `is_last` accepts the key of a state.
///
/// # Errors
/// The state cannot be read.
pub fn nested_containers<V: TreeView>(
    view: &V,
    root: &Path,
    after: &Path,
    mut is_last: impl FnMut(&[u8]) -> bool,
) -> Result<Vec<(Path, InstancesState)>, V::Error> {
    let mut found = Vec::new();
    let mut corrupt = None;
    view.scan(&Range::states_below(root, after), false, &mut |key, record| {
        match (Key::state_container(key), record) {
            (Some(path), Record::Instances(state)) => found.push((path, state)),
            _ => corrupt = Some(view.corrupt(key)),
        }
        if corrupt.is_none() && !is_last(key) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    corrupt.map_or(Ok(found), Err)
}
