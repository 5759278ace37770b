//! Sends entries to a spare follower in batches while the leader's node is short of CPU time (docs/decisions/0102).
//!
//! A follower is a *spare* if the leader and other followers form a quorum that responds promptly. No write waits for a
//! spare, and every append has a fixed cost, however few entries it carries. Only the time of sending changes: an entry
//! is still committed when a quorum has it on disk.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use banyan_model::placement::NodeId;
use banyan_storage::CpuContention;
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep};

use crate::types::Membership;

/// Interval between the appends to a spare, and so the longest delay that a write gets when another follower fails.
const INTERVAL: Duration = Duration::from_millis(40);
/// A follower is prompt only if its round trip time is at most this many times that of the spare.
const SLOWDOWN_MAX: u32 = 2;
/// An append of this size gains nothing from waiting for more entries. Its follower may be catching up.
const LARGE_APPEND_BYTES: usize = 64 << 10;

/// The response times of a leader's followers.
#[derive(Default)]
pub(crate) struct Followers(Mutex<FollowersState>);

#[derive(Default)]
struct FollowersState {
    /// The other voters, starting after this node; empty during joint consensus. The last ones are the spares. The order
    /// is the same in all groups with these voters, so a node gets most of its appends over one link.
    order: Vec<NodeId>,
    /// The followers that keep up with the log.
    timings: BTreeMap<NodeId, Timing>,
}

#[derive(Clone, Copy)]
struct Timing {
    /// The moving average of the time from an append until its response.
    round_trip: Duration,
    /// When the oldest append without a response was sent.
    waiting_since: Option<Instant>,
}

impl Followers {
    /// Records the group's membership. `node` is this node.
    pub(crate) fn set_members(&self, node: NodeId, membership: &Membership) {
        self.0.lock().order = match membership.get_joint_config().as_slice() {
            [voters] if voters.contains(&node) => {
                voters.range(node..).skip(1).chain(voters.range(..node)).copied().collect()
            }
            _ => Vec::new(),
        };
    }

    fn set_timing(&self, follower: NodeId, timing: Option<Timing>) {
        let timings = &mut self.0.lock().timings;
        match timing {
            Some(timing) => timings.insert(follower, timing),
            None => timings.remove(&follower),
        };
    }

    /// Returns true if this follower keeps up, and the leader and the followers before it form a prompt quorum.
    fn is_spare(&self, follower: NodeId, now: Instant) -> bool {
        let FollowersState { order, timings } = &*self.0.lock();
        let Some(position) = order.iter().position(|voter| *voter == follower) else { return false };
        let Some(own) = timings.get(&follower) else { return false };
        let is_prompt = |timing: &&Timing| {
            timing.round_trip <= own.round_trip * SLOWDOWN_MAX
                && timing.waiting_since.is_none_or(|since| now < since + INTERVAL)
        };
        let prompt = order[..position].iter().filter_map(|voter| timings.get(voter)).filter(is_prompt);
        prompt.count() >= order.len().div_ceil(2)
    }
}

/// Measures one append stream, and delays its entries while its follower is a spare.
pub(crate) struct SparePace {
    followers: Arc<Followers>,
    follower: NodeId,
    contention: CpuContention,
    /// The intervals of all groups of a node start here, so that their appends share a frame and a sync.
    epoch: Instant,
    /// `None` until the first response.
    round_trip: Option<Duration>,
    waiting_since: Option<Instant>,
    was_large: bool,
    /// True if `due` is set for the entries that are waiting.
    is_waiting: bool,
    due: Pin<Box<Sleep>>,
}

impl SparePace {
    pub(crate) fn new(
        followers: Arc<Followers>,
        follower: NodeId,
        contention: CpuContention,
        epoch: Instant,
    ) -> SparePace {
        SparePace {
            followers,
            follower,
            contention,
            epoch,
            round_trip: None,
            waiting_since: None,
            was_large: false,
            is_waiting: false,
            due: Box::pin(tokio::time::sleep(Duration::ZERO)),
        }
    }

    /// Records an append with entries of this total size.
    pub(crate) fn sent(&mut self, bytes: usize, now: Instant) {
        self.is_waiting = false;
        self.was_large = bytes >= LARGE_APPEND_BYTES;
        self.waiting_since.get_or_insert(now);
        self.publish();
    }

    /// Records the response to the oldest such append. `next_sent` is when the next one was sent, if there is one.
    pub(crate) fn responded(&mut self, next_sent: Option<Instant>, now: Instant) {
        let Some(sent) = std::mem::replace(&mut self.waiting_since, next_sent) else { return };
        let sample = now - sent;
        self.round_trip = Some(self.round_trip.map_or(sample, |average| (average * 7 + sample) / 8));
        self.publish();
    }

    /// Returns true if new entries should wait; the task is woken when they are due.
    pub(crate) fn waits(&mut self, cx: &mut Context<'_>) -> bool {
        if !self.contention.is_high() {
            return false;
        }
        let now = Instant::now();
        if !self.followers.is_spare(self.follower, now) {
            return false;
        }
        if !std::mem::replace(&mut self.is_waiting, true) {
            let elapsed = Duration::from_nanos_u128((now - self.epoch).as_nanos() % INTERVAL.as_nanos());
            self.due.as_mut().reset(now + (INTERVAL - elapsed));
        }
        self.due.as_mut().poll(cx).is_pending()
    }

    fn publish(&self) {
        let round_trip = self.round_trip.filter(|time| *time <= INTERVAL && !self.was_large);
        let timing = round_trip.map(|round_trip| Timing { round_trip, waiting_since: self.waiting_since });
        self.followers.set_timing(self.follower, timing);
    }
}

impl Drop for SparePace {
    fn drop(&mut self) {
        self.followers.set_timing(self.follower, None);
    }
}
