//! Numbered revocations of keys, nodes and tokens, for edges that poll for them.

use banyan_proto::v1;
use parking_lot::Mutex;
use std::collections::VecDeque;
use tokio::sync::watch;

/// Number of revocations kept in memory; an edge that requests older ones has to check all its sessions.
const REMEMBERED: usize = 4_096;
/// Maximum number of revocations in one response.
const ANSWERED_MAX: usize = 1_024;

/// Number of the newest revocation while there is none; 0 is reserved for an edge's first request.
pub(super) const NONE_YET: u64 = 1;

/// The most recent revocations.
pub(super) struct RevocationHistory {
    recent: Mutex<RecentRevocations>,
    newest: watch::Sender<u64>,
}

#[derive(Default)]
struct RecentRevocations {
    /// Number of the oldest revocation in memory.
    first: u64,
    closed: VecDeque<v1::Closed>,
}

impl Default for RevocationHistory {
    fn default() -> RevocationHistory {
        RevocationHistory { recent: Mutex::default(), newest: watch::Sender::new(0) }
    }
}

impl RevocationHistory {
    /// Appends revocations, numbered from `first`.
    pub(super) fn add(&self, first: u64, closed: Vec<v1::Closed>) {
        let newest = first + closed.len() as u64 - 1;
        {
            let mut recent = self.recent.lock();
            if recent.first + recent.closed.len() as u64 != first {
                // Nothing is in memory yet, or a snapshot has skipped some revocations.
                *recent = RecentRevocations { first, closed: VecDeque::new() };
            }
            recent.closed.extend(closed);
            while recent.closed.len() > REMEMBERED {
                recent.closed.pop_front();
                recent.first += 1;
            }
        }
        self.newest.send_replace(newest);
    }

    /// Clears the history, because a snapshot has replaced the state.
    pub(super) fn forget(&self) {
        *self.recent.lock() = RecentRevocations::default();
    }

    /// Returns a channel with the number of the newest revocation.
    pub(super) fn newest(&self) -> watch::Receiver<u64> {
        self.newest.subscribe()
    }

    /// Returns the revocations since `after`, or `None` if there are none. `count` is the number of the newest
    /// revocation in the state.
    pub(super) fn after(&self, after: u64, count: u64) -> Option<v1::Closures> {
        if after == 0 {
            // An edge's first request: it has no sessions yet.
            return Some(v1::Closures { number: count, ..Default::default() });
        }
        if after >= count {
            return None;
        }
        let recent = self.recent.lock();
        let remembered = recent.first + recent.closed.len() as u64 > count && recent.first <= after + 1;
        if !remembered || recent.closed.is_empty() {
            return Some(v1::Closures { number: count, everything: true, ..Default::default() });
        }
        let skipped = usize::try_from(after + 1 - recent.first).unwrap_or(usize::MAX);
        let closed: Vec<_> = recent.closed.iter().skip(skipped).take(ANSWERED_MAX).cloned().collect();
        Some(v1::Closures { number: after + closed.len() as u64, closed, everything: false })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn closed(node: u8) -> v1::Closed {
        v1::Closed { node: vec![node].into(), ..Default::default() }
    }

    fn nodes(closures: &v1::Closures) -> Vec<u8> {
        closures.closed.iter().map(|closed| closed.node[0]).collect()
    }

    #[test]
    fn a_polling_edge_receives_each_revocation_once() {
        let ring = RevocationHistory::default();
        assert_eq!(ring.after(0, 1).map(|found| found.number), Some(1));
        assert_eq!(ring.after(1, 1), None);
        ring.add(2, vec![closed(1), closed(2)]);
        assert_eq!(ring.after(0, 3).map(|found| found.number), Some(3), "what was before does not matter");
        ring.add(4, vec![closed(3)]);
        let found = ring.after(2, 4).expect("two are newer");
        assert_eq!((found.number, nodes(&found), found.everything), (4, vec![2, 3], false));
        assert_eq!(ring.after(4, 4), None);
    }

    #[test]
    fn a_gap_in_the_history_makes_the_edge_check_everything() {
        let ring = RevocationHistory::default();
        ring.add(10, vec![closed(1)]);
        assert!(ring.after(5, 10).expect("newer").everything, "6 to 9 are not known");
        assert_eq!(nodes(&ring.after(9, 10).expect("newer")), [1]);
        ring.forget();
        assert!(ring.after(9, 10).expect("newer").everything);
        ring.add(11, (0..=u8::MAX).cycle().take(2 * REMEMBERED).map(closed).collect());
        let count = 10 + 2 * REMEMBERED as u64;
        assert!(ring.after(11, count).expect("newer").everything);
        let found = ring.after(count - REMEMBERED as u64, count).expect("newer");
        assert_eq!((found.closed.len(), found.everything), (ANSWERED_MAX, false));
    }
}
