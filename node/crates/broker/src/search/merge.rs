//! Reads the messages of several containers in the order in which they were stored.

use super::{Query, Source};
use crate::queue;
use banyan_model::{Scl, TreeView, envelope, record::Instance, tree::Tree};
use std::{cmp::Reverse, collections::BinaryHeap};

/// Number of messages, and their size in bytes, at which a page is full.
const MESSAGES_MAX: usize = 200;
const BYTES_MAX: u64 = 128 << 10;

/// The containers that still have messages, by the order of the next one.
#[derive(Debug)]
pub struct Merge {
    sources: BinaryHeap<Reverse<Source>>,
}

impl Merge {
    /// Starts with the result of a [`Walk`](super::Walk). A container that several patterns match starts at the earliest of
    /// their messages.
    pub fn new(mut sources: Vec<Source>) -> Merge {
        sources.sort_by(|one, other| (&one.container, one.sequence).cmp(&(&other.container, other.sequence)));
        sources.dedup_by(|later, earlier| later.container == earlier.container);
        Merge { sources: sources.into_iter().map(Reverse).collect() }
    }

    /// Returns true once all messages were returned.
    pub fn is_done(&self) -> bool {
        self.sources.is_empty()
    }

    /// Returns the next messages. Messages with the same order are in one page, so that a reader can resume after a page.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn page<V: TreeView>(
        &mut self,
        view: &V,
        scl: &Scl,
        query: &Query,
    ) -> Result<Vec<(Source, Instance)>, V::Error> {
        let tree = Tree::new(view, scl);
        let mut page: Vec<(Source, Instance)> = Vec::new();
        let mut bytes = 0;
        let mut examined = 0;
        while let Some(Reverse(source)) = self.sources.pop() {
            let is_full = examined >= MESSAGES_MAX || bytes >= BYTES_MAX;
            if is_full && page.last().is_none_or(|(last, _)| last.order != source.order) {
                self.sources.push(Reverse(source));
                break;
            }
            examined += 1;
            let instance = if query.is_retained {
                envelope::retained(view, &source.container, source.end)?
            } else {
                self.advance(&tree, query, &source)?;
                match tree.instance(&source.container, source.sequence)? {
                    None => queue::message(view, &source.container, source.sequence)?,
                    stored => stored,
                }
            };
            // The instance may have been evicted or replaced since the search.
            if let Some(instance) = instance.filter(|instance| envelope::order(instance) == source.order) {
                bytes += instance.content_size;
                page.push((source, instance));
            }
        }
        Ok(page)
    }

    /// Queues the message that follows the current one of a container.
    fn advance<V: TreeView>(
        &mut self,
        tree: &Tree<'_, V>,
        query: &Query,
        source: &Source,
    ) -> Result<(), V::Error> {
        let Source { container, sequence, end, .. } = source;
        if sequence + 1 >= *end {
            return Ok(());
        }
        let next = match tree.instance(container, sequence + 1)? {
            None => {
                let stored = tree.next_instance(container, sequence + 1, *end)?;
                let end = stored.as_ref().map_or(*end, |stored| stored.sequence);
                queue::next(tree.view, container, sequence + 1, end)?.or(stored)
            }
            next => next,
        };
        if let Some(next) = next.filter(|next| !query.is_too_new(envelope::order(next))) {
            let source = Source { order: envelope::order(&next), sequence: next.sequence, ..source.clone() };
            self.sources.push(Reverse(source));
        }
        Ok(())
    }
}
