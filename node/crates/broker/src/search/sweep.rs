//! Scans the containers that a pattern's final wildcard matches, and skips the ranges that have no message for a search
//! (docs/decisions/0129).
//!
//! The hash of a container's key decides whether a range ends there. All searches therefore divide the containers in the
//! same way, and a new container changes only its own range.

use super::{Query, Source, source};
use crate::{address, queue};
use banyan_model::{
    Path, Timestamp, TreeView,
    internal::{nested_containers, state_container},
    key::{Key, Range},
    record::InstancesState,
    tree::Tree,
};
use std::ops::ControlFlow;
use xxhash_rust::xxh3::xxh3_64;

/// The mean and the maximum number of containers in a range.
const RANGE_MEAN: u64 = 32;
const RANGE_MAX: usize = 256;

/// The containers that a range includes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Levels {
    /// All containers, as for `#`.
    All,
    /// The containers whose path has this many segments, as for `+`.
    Only(usize),
}

/// What a scan has found in a range. The bounds are the keys of containers' states.
#[derive(Debug)]
pub struct RangeSummary {
    /// The range starts after this key.
    pub after: Vec<u8>,
    /// The latest change of a container that has instances or a queue.
    pub newest: Option<Timestamp>,
    /// Whether a container has a retained message; `None` if the scan did not check.
    pub has_retained: Option<bool>,
}

/// A cache of summaries. It must drop a summary before the state of a container in its range changes.
pub trait Summaries {
    /// Returns the last key of the consecutive ranges that follow `after` and pass a test; `None` if there is no such range.
    fn skip(&self, levels: Levels, after: &[u8], test: &dyn Fn(&RangeSummary) -> bool) -> Option<Vec<u8>>;

    /// Offers the summary of the range that ends with `last`. The view that was scanned must still exist.
    fn offer(&self, levels: Levels, last: Vec<u8>, summary: RangeSummary);
}

/// A scan of the containers below a subtree root or a container.
#[derive(Debug)]
pub(super) struct Sweep {
    /// The collection that holds the highest containers.
    collection: Path,
    levels: Levels,
    /// Index of the pattern in the query.
    pattern: usize,
    /// The last container that was examined.
    after: Option<Path>,
}

impl Sweep {
    /// Starts the scan for a final wildcard.
    pub(super) fn new(parent: &Path, wildcard: &str, pattern: usize) -> Sweep {
        let collection = parent.child(address::collection_below(parent.segments()));
        let levels = if wildcard == address::REST {
            Levels::All
        } else {
            Levels::Only(collection.segments().len() + 1)
        };
        Sweep { collection, levels, pattern, after: None }
    }

    /// Scans the next range that may have messages. Returns its number of containers, and the rest of the sweep.
    pub(super) fn step<V: TreeView>(
        mut self,
        tree: &Tree<'_, V>,
        summaries: &impl Summaries,
        query: &Query,
        sources: &mut Vec<Source>,
    ) -> Result<(usize, Option<Sweep>), V::Error> {
        self.skip(summaries, query);
        if self.after.as_ref().is_some_and(|after| !after.is_below_or_at(&self.collection)) {
            return Ok((0, None));
        }
        self.skip_sessions();
        let mut count = 0;
        let mut last = None;
        let containers = self.read(tree, |key| {
            count += 1;
            last = (count == RANGE_MAX || xxh3_64(key).is_multiple_of(RANGE_MEAN)).then(|| key.to_vec());
            last.is_some()
        })?;
        let mut newest = None;
        let mut has_message = false;
        for (container, state) in containers {
            let found = source::find(tree, query, self.pattern, &container, &state)?;
            let has_messages = state.count > 0 || queue::record(tree.view, &container)?.is_some();
            newest = newest.max(has_messages.then_some(state.last_modified_time));
            has_message |= found.is_some();
            sources.extend(found.filter(|found| found.is_due(query) && address::of(&container).is_some()));
        }
        // The first and the last range get no summary, so that small trees take no memory.
        let Some(last) = last else { return Ok((count, None)) };
        let end = state_container(&last).ok_or_else(|| tree.view.corrupt(&last))?;
        if let Some(after) = self.after.replace(end) {
            let after = Key::instances(&after).bytes;
            let has_retained = query.is_retained.then_some(has_message);
            summaries.offer(self.levels, last, RangeSummary { after, newest, has_retained });
        }
        Ok((count, Some(self)))
    }

    /// Passes the ranges that are known to have no message for the query.
    fn skip(&mut self, summaries: &impl Summaries, query: &Query) {
        let Some(after) = &mut self.after else { return };
        let position = query.position(self.pattern, after);
        let is_irrelevant = |summary: &RangeSummary| {
            if query.is_retained {
                summary.has_retained == Some(false)
            } else {
                summary.newest.is_none_or(|newest| query.precedes(newest, position))
            }
        };
        if let Some(last) = summaries.skip(self.levels, &Key::instances(after).bytes, &is_irrelevant) {
            *after = state_container(&last).expect("a summary ends with the key of a container");
        }
    }

    /// Passes the rest of a tree that has no topics. It has a container for each MQTT session, and those change often.
    fn skip_sessions(&mut self) {
        let depth = self.collection.segments().len();
        if let Some([name, _, ..]) = self.after.as_ref().map(|after| &after.segments()[depth..]) {
            let top = self.collection.child(name);
            if address::of(&top).is_none() {
                // This name sorts after the collection that holds the nested containers.
                self.after = Some(top.child(char::MAX));
            }
        }
    }

    /// Reads the next containers, until `is_last` accepts the key of a state.
    fn read<V: TreeView>(
        &self,
        tree: &Tree<'_, V>,
        mut is_last: impl FnMut(&[u8]) -> bool,
    ) -> Result<Vec<(Path, InstancesState)>, V::Error> {
        let Sweep { collection, after, .. } = self;
        if self.levels == Levels::All {
            return nested_containers(tree.view, collection, after.as_ref().unwrap_or(collection), is_last);
        }
        let mut children = Vec::new();
        let range =
            Range::children_after(collection, after.as_ref().and_then(Path::name).unwrap_or_default());
        tree.view.scan(&range, false, &mut |key, _| {
            let Some(child) = Key::name(key).map(|name| collection.child(name)) else {
                return ControlFlow::Continue(());
            };
            let ends_range = is_last(&Key::instances(&child).bytes);
            children.push(child);
            if ends_range { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        let mut containers = Vec::with_capacity(children.len());
        for child in children {
            containers.extend(tree.instances(&child)?.map(|state| (child, state)));
        }
        Ok(containers)
    }
}
