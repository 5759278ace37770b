//! Reading the state: the overlay's generations on top of the state's file.

use std::cmp::Ordering;
use std::iter::Peekable;
use std::ops::ControlFlow;

use bytes::Bytes;
use parking_lot::RwLockReadGuard;

use super::overlay::{Changes, Generations, Overlay, Value};
use crate::Fatal;
use crate::engine::{StateEngine, Visit};
use crate::failure::FailureLatch;

/// The state of one group at one moment. It holds the group's read locks, so it is deliberately not `Send`.
pub struct ReadView<'a> {
    // Dropped in this order, the reverse of the order of locking.
    generations: RwLockReadGuard<'a, Generations>,
    _no_import: RwLockReadGuard<'a, ()>,
    engine: &'a dyn StateEngine,
    failure: &'a FailureLatch,
}

impl<'a> ReadView<'a> {
    pub(crate) fn new(
        overlay: &'a Overlay,
        engine: &'a dyn StateEngine,
        failure: &'a FailureLatch,
    ) -> ReadView<'a> {
        let (_no_import, generations) = overlay.read();
        ReadView { generations, _no_import, engine, failure }
    }

    /// Returns the value of `key`.
    ///
    /// # Errors
    /// [`Fatal`].
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        match self.generations.get(key) {
            Some(known) => Ok(known.value.clone()),
            None => self.engine.get(key).map_err(|error| self.failure.record("read the state", error)),
        }
    }

    /// Returns true if the key changed so recently that it is read from memory.
    pub fn is_in_memory(&self, key: &[u8]) -> bool {
        self.generations.get(key).is_some()
    }

    /// Returns the changes in a range that the engine may not have yet, in order.
    pub(crate) fn unwritten<'v>(
        &'v self,
        from: &'v [u8],
        to: &'v [u8],
    ) -> impl Iterator<Item = (&'v [u8], Option<&'v Bytes>)> {
        let [newer, older] = self.generations.layers().map(|layer| rows(layer, from, to, false));
        Merge { newer, older, reverse: false }.map(|(key, change)| (key, change.value.as_ref()))
    }

    /// Visits the keys from `from` (inclusive) to `to` (exclusive) in order, or in reverse order with `reverse`, until
    /// `visit` breaks.
    ///
    /// # Errors
    /// [`Fatal`].
    pub fn scan(&self, from: &[u8], to: &[u8], reverse: bool, visit: Visit<'_>) -> Result<(), Fatal> {
        if from >= to {
            return Ok(());
        }
        let [active, frozen] = self.generations.layers();
        let mut overlaid =
            Merge { newer: rows(active, from, to, reverse), older: rows(frozen, from, to, reverse), reverse };
        let mut is_stopped = false;
        let scanned = self.engine.scan(from, to, reverse, &mut |key, value| {
            // First the overlay's rows before this key, then the overlay's version of this key, if there is one.
            while let Some(order) = overlaid.order(key).filter(|order| *order != Ordering::Greater) {
                let Some((overlaid_key, Value { value, .. })) = overlaid.next() else {
                    break;
                };
                if value.as_ref().is_some_and(|value| visit(overlaid_key, value).is_break()) {
                    is_stopped = true;
                    return ControlFlow::Break(());
                }
                if order == Ordering::Equal {
                    return ControlFlow::Continue(());
                }
            }
            let flow = visit(key, value);
            is_stopped = flow.is_break();
            flow
        });
        scanned.map_err(|error| self.failure.record("read the state", error))?;
        if is_stopped {
            return Ok(());
        }
        for (key, Value { value, .. }) in overlaid {
            if value.as_ref().is_some_and(|value| visit(key, value).is_break()) {
                break;
            }
        }
        Ok(())
    }
}

type Rows<'a> = Peekable<Box<dyn Iterator<Item = (&'a [u8], &'a Value)> + 'a>>;

fn rows<'a>(layer: Option<&'a Changes>, from: &'a [u8], to: &'a [u8], reverse: bool) -> Rows<'a> {
    let rows = layer.into_iter().flat_map(|changes| changes.range(from, to));
    let rows: Box<dyn Iterator<Item = _>> = if reverse { Box::new(rows.rev()) } else { Box::new(rows) };
    rows.peekable()
}

/// Merges two generations; the newer one wins.
struct Merge<'a> {
    newer: Rows<'a>,
    older: Rows<'a>,
    reverse: bool,
}

impl<'a> Merge<'a> {
    fn compare(&self, left: &[u8], right: &[u8]) -> Ordering {
        if self.reverse { right.cmp(left) } else { left.cmp(right) }
    }

    /// Returns which generation has the next row: `Less` the newer one, `Greater` the older one, `Equal` both.
    fn side(&mut self) -> Option<Ordering> {
        match (self.newer.peek().map(|row| row.0), self.older.peek().map(|row| row.0)) {
            (Some(newer), Some(older)) => Some(self.compare(newer, older)),
            (Some(_), None) => Some(Ordering::Less),
            (None, Some(_)) => Some(Ordering::Greater),
            (None, None) => None,
        }
    }

    /// Compares the next row with `key` in the order of the scan.
    fn order(&mut self, key: &[u8]) -> Option<Ordering> {
        let next = match self.side()? {
            Ordering::Greater => self.older.peek()?.0,
            _ => self.newer.peek()?.0,
        };
        Some(self.compare(next, key))
    }
}

impl<'a> Iterator for Merge<'a> {
    type Item = (&'a [u8], &'a Value);

    fn next(&mut self) -> Option<Self::Item> {
        match self.side()? {
            Ordering::Less => self.newer.next(),
            Ordering::Greater => self.older.next(),
            Ordering::Equal => {
                self.older.next();
                self.newer.next()
            }
        }
    }
}
