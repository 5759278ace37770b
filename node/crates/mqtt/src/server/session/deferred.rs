//! Holds back the messages of subtrees that wait for an accessRight on another SCL, so that all others are still delivered
//! (docs/decisions/0117).
//!
//! A deferred slot gets every later message of that slot too, which keeps them in order.

use super::Session;
use crate::server::{
    inbox::{Backlog, BacklogKind},
    reads,
};
use banyan_broker::Slots;
use banyan_model::path::Slot;
use futures_util::{FutureExt, future::BoxFuture};
use std::{
    collections::BTreeMap,
    ops::Bound,
    task::{Context, Poll},
    time::Duration,
};

/// Number of deferred backlogs at which all messages of the session wait.
const BACKLOGS_MAX: usize = 1_000;
/// Interval at which each deferred slot is checked, and the minimum interval between any two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Deferred {
    /// The backlogs of each slot, oldest first.
    slots: BTreeMap<Slot, Vec<Backlog>>,
    count: usize,
    /// The check of a slot, which results in true if its messages can be read.
    check: Option<(Slot, BoxFuture<'static, bool>)>,
}

impl Deferred {
    /// Adds slots. The caller then passes the backlog that contains them to [`Deferred::defer`].
    pub(super) fn add_slots(&mut self, slots: impl Iterator<Item = Slot>) {
        self.slots.extend(slots.map(|slot| (slot, Vec::new())));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.count >= BACKLOGS_MAX
    }

    pub(super) fn overlaps(&self, slots: Slots) -> bool {
        self.slots.range(slots.first..=slots.last).next().is_some()
    }

    pub(super) fn backlogs(&self) -> impl Iterator<Item = &Backlog> {
        self.slots.values().flatten()
    }

    /// Keeps the parts of a backlog that are in deferred slots, and returns the others.
    pub(super) fn defer(&mut self, backlog: &Backlog) -> Vec<Backlog> {
        let part = |first: Slot, last: Slot| Backlog { slots: Slots { first, last }, ..backlog.clone() };
        let Slots { first, last } = backlog.slots;
        let mut others = Vec::new();
        let mut next = Some(first);
        for (slot, queue) in self.slots.range_mut(first..=last) {
            others.extend(next.filter(|next| next < slot).map(|next| part(next, Slot(slot.0 - 1))));
            next = (*slot < last).then(|| Slot(slot.0 + 1));
            match (queue.last_mut(), &backlog.kind) {
                (Some(Backlog { kind: BacklogKind::Missed, after, until, .. }), BacklogKind::Missed) => {
                    (*after, *until) = (backlog.after.min(*after), backlog.until.max(*until));
                }
                _ => {
                    queue.push(part(*slot, *slot));
                    self.count += 1;
                }
            }
        }
        others.extend(next.map(|next| part(next, last)));
        others
    }

    fn release(&mut self, slot: Slot) -> Vec<Backlog> {
        let backlogs = self.slots.remove(&slot).unwrap_or_default();
        self.count -= backlogs.len();
        backlogs
    }
}

impl Session {
    /// Defers the parts of a backlog that are in deferred slots, and puts the others back into the inbox.
    pub(super) fn defer(&mut self, backlog: &Backlog) {
        let others = self.outgoing.deferred.defer(backlog);
        others.into_iter().rev().for_each(|other| self.feed.inbox.return_backlog(other));
    }

    /// Checks one deferred slot after another, and returns the backlogs that can be read to the inbox.
    pub(super) fn check_deferred(&mut self, context: &mut Context<'_>) {
        while !self.outgoing.deferred.is_empty() {
            let mut previous = Bound::Unbounded;
            if let Some((slot, check)) = &mut self.outgoing.deferred.check {
                let Poll::Ready(is_readable) = check.poll_unpin(context) else { return };
                let slot = *slot;
                previous = Bound::Excluded(slot);
                if is_readable {
                    let backlogs = self.outgoing.deferred.release(slot).into_iter();
                    backlogs.rev().for_each(|backlog| self.feed.inbox.return_backlog(backlog));
                }
            }
            let slots = &self.outgoing.deferred.slots;
            let next = slots.range((previous, Bound::Unbounded)).chain(slots).next();
            self.outgoing.deferred.check = next.map(|(slot, queue)| (*slot, self.check(&queue[0])));
        }
    }

    fn check(&self, backlog: &Backlog) -> BoxFuture<'static, bool> {
        let delay = (CHECK_INTERVAL / self.outgoing.deferred.slots.len() as u32).max(CHECK_INTERVAL_MIN);
        let requester = reads::Requester::of(&self.feed);
        let slots = backlog.slots;
        let (read, _) = self.read_of(backlog);
        Box::pin(async move {
            tokio::time::sleep(delay).await;
            read.selectors.is_empty()
                || reads::open(requester, slots, read).await.first.undecided_slots.is_empty()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranges<'a>(backlogs: impl IntoIterator<Item = &'a Backlog>) -> Vec<[u64; 4]> {
        backlogs.into_iter().map(|one| [one.slots.first.0, one.slots.last.0, one.after, one.until]).collect()
    }

    #[test]
    fn every_slot_of_a_backlog_is_either_deferred_or_returned() {
        const MAX: u64 = u64::MAX;
        let missed = |slots, after, until| Backlog { slots, after, until, kind: BacklogKind::Missed };
        let mut deferred = Deferred::default();
        deferred.add_slots([0, 5, 6, MAX].into_iter().map(Slot));
        assert_eq!(ranges(&deferred.defer(&missed(Slots::ALL, 1, 2))), [[1, 4, 1, 2], [7, MAX - 1, 1, 2]]);
        let later = missed(Slots { first: Slot(6), last: Slot(9) }, 7, 8);
        assert_eq!(ranges(&deferred.defer(&later)), [[7, 9, 7, 8]]);
        assert_eq!(ranges(&deferred.release(Slot(6))), [[6, 6, 1, 8]]);
        assert_eq!(ranges(deferred.backlogs()), [[0, 0, 1, 2], [5, 5, 1, 2], [MAX, MAX, 1, 2]]);
        assert_eq!(deferred.count, 3);
    }
}
