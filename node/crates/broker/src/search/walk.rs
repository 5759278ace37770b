//! Follows patterns through the tree. The cost depends on the names below the wildcards, not on the size of the tree.
//!
//! A final wildcard below a subtree root is left to a [`Sweep`].

use super::{
    Query, Source, source,
    sweep::{Summaries, Sweep},
};
use crate::address::{self, COLLECTIONS, ONE, REST};
use banyan_model::{
    Path, Scl, TreeView,
    key::{Key, Range},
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
    pub fn step<V: TreeView>(
        &mut self,
        view: &V,
        summaries: &impl Summaries,
        scl: &Scl,
        query: &Query,
    ) -> Result<Vec<Source>, V::Error> {
        let tree = Tree::new(view, scl);
        let mut sources = Vec::new();
        let mut examined = 0;
        while examined < NAMES_MAX {
            if let Some(sweep) = self.sweep.take() {
                let (count, rest) = sweep.step(&tree, summaries, query, &mut sources)?;
                examined += 1 + count;
                self.sweep = rest;
                continue;
            }
            let Some(visit) = self.stack.pop() else { break };
            let mut names = address::names(&query.patterns[visit.pattern].0).skip(visit.used);
            let name = names.next();
            if !visit.path.holds_subtrees() {
                if matches!(name, None | Some(REST))
                    && let Some(state) = tree.instances(&visit.path)?
                {
                    let found = source::find(&tree, query, visit.pattern, &visit.path, &state)?;
                    sources.extend(found.filter(|found| found.is_due(query)));
                }
                if let (Some(wildcard @ (ONE | REST)), None) = (name, names.next()) {
                    self.sweep = Some(Sweep::new(&visit.path, wildcard, visit.pattern));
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
