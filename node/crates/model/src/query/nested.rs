//! Lists the containers at any depth below a container with one scan, without visiting their collections.

use crate::{
    Path, TreeView,
    key::{Key, Range},
    record::{InstancesState, Record},
};
use std::ops::ControlFlow;

/// Returns at most `count` containers below `root` with their states, starting after `after`, which is `root` at first.
///
/// # Errors
/// The state cannot be read.
pub fn nested_containers<V: TreeView>(
    view: &V,
    root: &Path,
    after: &Path,
    count: usize,
) -> Result<Vec<(Path, InstancesState)>, V::Error> {
    let mut found = Vec::new();
    let mut corrupt = None;
    view.scan(&Range::states_below(root, after), false, &mut |key, record| {
        match (Key::state_container(key), record) {
            (Some(path), Record::Instances(state)) => found.push((path, state)),
            _ => corrupt = Some(view.corrupt(key)),
        }
        if corrupt.is_none() && found.len() < count {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    corrupt.map_or(Ok(found), Err)
}
