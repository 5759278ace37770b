//! Follows patterns through the tree. The cost depends on the names below the wildcards, not on the size of the tree.
//!
//! Below a container, `#` needs one scan of the containers' states instead of a scan for each topic.

use super::Query;
use crate::address::{self, COLLECTIONS, ONE, REST};
use banyan_model::{
    Path, Scl, TreeView, envelope,
    internal::nested_containers,
    key::{Key, Range},
    record::InstancesState,
    tree::Tree,
};
use std::ops::ControlFlow;

/// Maximum number of names that one step examines.
const NAMES_MAX: usize = 500;

/// The state of a search for containers.
#[derive(Debug)]
pub struct Walk {
    stack: Vec<Visit>,
    sweep: Option<Sweep>,
}

/// A scan of all containers below one container.
#[derive(Debug)]
struct Sweep {
    root: Path,
    /// Index of the pattern in the query.
    pattern: usize,
    /// The last container that was examined.
    after: Path,
}

#[derive(Debug)]
struct Visit {
    path: Path,
    /// Index of the pattern in the query.
    pattern: usize,
    /// Number of the pattern's names that the path has used.
    used: usize,
    /// Set if the path itself was visited before: the last child that was listed.
    listed: Option<String>,
}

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

impl Walk {
    /// Starts a search.
    pub fn new(query: &Query) -> Walk {
        let start = |pattern| Visit { path: Path::scl_base(), pattern, used: 0, listed: None };
        Walk { stack: (0..query.patterns.len()).map(start).collect(), sweep: None }
    }

    /// Returns true once the search is complete.
    pub fn is_done(&self) -> bool {
        self.stack.is_empty() && self.sweep.is_none()
    }

    /// Continues the search. A container is returned once for each pattern that matches it.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn step<V: TreeView>(&mut self, view: &V, scl: &Scl, query: &Query) -> Result<Vec<Source>, V::Error> {
        let tree = Tree::new(view, scl);
        let mut sources = Vec::new();
        let mut examined = 0;
        while examined < NAMES_MAX {
            if let Some(sweep) = self.sweep.take() {
                let containers = nested_containers(view, &sweep.root, &sweep.after, NAMES_MAX)?;
                examined += 1 + containers.len();
                for (container, state) in &containers {
                    let found = source(&tree, query, sweep.pattern, container, state)?;
                    sources.extend(found.filter(|_| address::of(container).is_some()));
                }
                self.sweep =
                    containers.get(NAMES_MAX - 1).map(|(last, _)| Sweep { after: last.clone(), ..sweep });
                continue;
            }
            let Some(visit) = self.stack.pop() else { break };
            let name = address::names(&query.patterns[visit.pattern].0).nth(visit.used);
            if visit.listed.is_none()
                && matches!(name, None | Some(REST))
                && !visit.path.holds_subtrees()
                && let Some(state) = tree.instances(&visit.path)?
            {
                sources.extend(source(&tree, query, visit.pattern, &visit.path, &state)?);
                if name == Some(REST) {
                    self.sweep =
                        Some(Sweep { root: visit.path.clone(), pattern: visit.pattern, after: visit.path });
                    continue;
                }
            }
            let (children, used) = match name {
                None => (Vec::new(), visit.used),
                Some(ONE) => (list(view, &visit)?, visit.used + 1),
                Some(REST) => (list(view, &visit)?, visit.used),
                Some(name) => (vec![name.to_owned()], visit.used + 1),
            };
            examined += 1 + children.len();
            if children.len() == NAMES_MAX {
                self.stack.push(Visit {
                    path: visit.path.clone(),
                    listed: children.last().cloned(),
                    ..visit
                });
            }
            let paths = children.into_iter().filter_map(|name| child(&visit.path, name, query));
            self.stack.extend(paths.map(|path| Visit { path, pattern: visit.pattern, used, listed: None }));
        }
        Ok(sources)
    }
}

/// Returns the path below `parent` that a name leads to, unless no message for the query can be there.
fn child(parent: &Path, name: String, query: &Query) -> Option<Path> {
    let segments = parent.segments();
    let holds_top_containers = match segments {
        [collection] => collection == "containers",
        [collection, _] => collection != "containers",
        _ => false,
    };
    if holds_top_containers && name.starts_with('$') {
        return None;
    }
    let path = match segments.len() {
        0 | 1 => parent.child(name),
        _ => parent.child(address::collection_below(segments)).child(name),
    };
    (path.is_sound() && (segments.len() != 1 || query.slots.contains(path.slot()))).then_some(path)
}

/// Returns the next names below a path.
fn list<V: TreeView>(view: &V, visit: &Visit) -> Result<Vec<String>, V::Error> {
    let after = visit.listed.as_deref();
    let range = match visit.path.segments() {
        [] => return Ok(COLLECTIONS.map(str::to_owned).to_vec()),
        [collection] => Range::listed(collection, after),
        segments => {
            let collection = visit.path.child(address::collection_below(segments));
            after.map_or_else(
                || Range::children(&collection),
                |after| Range::children_after(&collection, after),
            )
        }
    };
    let mut names = Vec::new();
    view.scan(&range, false, &mut |key, _| {
        names.extend(Key::name(key).map(str::to_owned));
        if names.len() < NAMES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(names)
}

/// Returns a container if it has a message for a pattern of the query.
fn source<V: TreeView>(
    tree: &Tree<'_, V>,
    query: &Query,
    pattern: usize,
    container: &Path,
    state: &InstancesState,
) -> Result<Option<Source>, V::Error> {
    let after = query.patterns[pattern].1.at(container.slot());
    let first = if query.is_retained {
        envelope::retained(tree.view, container, state.next)?
    } else if state.count == 0 || query.precedes(state.last_modified_time, after) {
        None
    } else {
        let is_before = |instance: &_| envelope::order(instance) <= after;
        let sequence = tree.first_instance_not(container, (state.oldest, state.next), is_before)?;
        tree.instance(container, sequence)?
    };
    let first = first.map(|first| (envelope::order(&first), first.sequence));
    Ok(first.filter(|(order, _)| *order > after && !query.is_too_new(*order)).map(|(order, sequence)| {
        Source { order, sequence, container: container.clone(), pattern, end: state.next }
    }))
}
