//! Lists the instances of a container that a filter selects, with limits on the cost of a response.

use crate::{
    Path, Refusal, StatusCode, TreeView,
    filter::FilterCriteria,
    key::Range,
    record::{Instance, InstancesState, Record},
    tree::Tree,
};
use std::ops::ControlFlow;

/// Maximum number of instances in one response.
pub const LISTED_INSTANCES_MAX: usize = 10_000;
/// Maximum bytes of content in one response (of metadata, if only metadata was requested).
pub const LISTED_BYTES_MAX: u64 = 16 << 20;
/// Maximum number of instances read for one response, selected or not.
pub const VISITED_INSTANCES_MAX: usize = 100_000;

/// Returns the selected instances, oldest first.
pub(super) fn select<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    state: &InstancesState,
    filter: &FilterCriteria,
) -> Result<Result<Vec<Instance>, Refusal>, V::Error> {
    if state.count == 0 {
        return Ok(Ok(Vec::new()));
    }
    // Sequences are in order of creation, and time never decreases in a shard.
    let mut from = state.oldest;
    let mut to = state.next;
    if let Some(after) = filter.created_after {
        from = tree.first_instance_not(container, (from, to), |one| one.creation_time <= after)?;
    }
    if let Some(before) = filter.created_before {
        to = tree.first_instance_not(container, (from, to), |one| one.creation_time < before)?;
    }

    let mut selected = Vec::new();
    let mut bytes = 0_u64;
    let mut visited = 0_usize;
    let mut corrupt = None;
    let mut too_much = None;
    tree.view.scan(&Range::instances(container, from, to), false, &mut |key, record| {
        let Record::Instance(instance) = record else {
            corrupt = Some(tree.view.corrupt(key));
            return ControlFlow::Break(());
        };
        visited += 1;
        if filter.selects(&instance) {
            bytes = bytes.saturating_add(cost(&instance, !filter.meta_data_only));
            selected.push(instance);
        }
        too_much = excess(selected.len(), bytes, visited);
        if too_much.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    match (corrupt, too_much) {
        (Some(corrupt), _) => Err(corrupt),
        (None, Some(refusal)) => Ok(Err(refusal)),
        (None, None) => Ok(Ok(selected)),
    }
}

fn excess(selected: usize, bytes: u64, visited: usize) -> Option<Refusal> {
    let what = if selected > LISTED_INSTANCES_MAX {
        format!("the response would contain more than {LISTED_INSTANCES_MAX} instances")
    } else if bytes > LISTED_BYTES_MAX {
        format!("the response would contain more than {LISTED_BYTES_MAX} bytes")
    } else if visited > VISITED_INSTANCES_MAX {
        format!("the request would scan more than {VISITED_INSTANCES_MAX} instances")
    } else {
        return None;
    };
    let info = format!("{what}; narrow it with createdAfter and createdBefore, or use metaDataOnly");
    Some(Refusal::new(StatusCode::Forbidden, info))
}

pub(super) fn cost(instance: &Instance, with_content: bool) -> u64 {
    let texts = instance.search_strings.iter().chain(&instance.content_types);
    let metadata: usize = instance.id.len() + texts.map(String::len).sum::<usize>();
    metadata as u64 + if with_content { instance.content_size } else { 0 }
}
