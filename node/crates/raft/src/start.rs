//! The first election of each replica after a start.
//!
//! A node may have thousands of groups. If all of them were awake and elected their leaders concurrently, heartbeats
//! and elections would use all of the CPU, and the elections would fail as a result. So a replica that may sleep starts
//! without ticks. A limited number of groups elect at a time, and sleep immediately afterwards. The preferred leader
//! campaigns first, and the other replicas wait for it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use banyan_model::placement::NodeId;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use crate::group::{Group, Inner};

/// Maximum number of groups of a node that elect their first leader at the same time.
pub(crate) const STARTING_MAX: usize = 64;
/// Interval between the preferred leader's campaigns, which repeat because the other replicas may still be starting.
const CAMPAIGN_INTERVAL: Duration = Duration::from_millis(100);
/// Number of attempts to put a group to sleep after its election, and the interval between checks whether it may sleep.
const ATTEMPTS: u32 = 3;
const SLEEP_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Group {
    /// Enables elections for a replica once every lease that it may have granted has expired and it is its turn.
    /// `first` is the preferred leader.
    pub(crate) async fn begin(self, first: Option<NodeId>, silent_for: Duration, permits: Arc<Semaphore>) {
        if !silent_for.is_zero() {
            sleep(silent_for).await;
        }
        self.inner.hibernation.timers.allow_elections(true);
        if !self.inner.shared.may_sleep {
            return;
        }
        let is_first = first == Some(self.inner.shared.node);
        if !is_first && let Some(first) = first {
            self.wait_for(first).await;
        }
        // The semaphore is never closed.
        let Ok(_permit) = permits.acquire().await else { return };
        if !self.inner.hibernation.start() {
            return;
        }
        let elected = timeout(self.inner.config.leaderless_after(), self.elect(is_first, first.is_some()));
        // A new group stays awake until its features are enabled; `enable` then puts it to sleep.
        if elected.await.is_ok() && !self.features().is_empty() {
            self.rest().await;
        }
    }

    /// Waits until there is a leader, or the preferred leader has had enough time.
    async fn wait_for(&self, first: NodeId) {
        let config = &self.inner.config;
        let hibernation = &self.inner.hibernation;
        let start = Instant::now();
        let mut leadership = self.leadership();
        // Each replica of a new group campaigns once when it is initialized. If this one wins, it must send heartbeats.
        while hibernation.is_starting() && !leadership.borrow_and_update().is_me {
            let wait = if hibernation.links.is_up(first) {
                config.leaderless_after()
            } else {
                config.election_timeout_max
            };
            if start.elapsed() >= wait {
                return;
            }
            tokio::select! {
                biased;
                () = hibernation.started() => {}
                Ok(()) = leadership.changed() => {}
                () = sleep(config.heartbeat) => {}
            }
        }
    }

    /// Returns once this replica or another one is the leader.
    async fn elect(&self, is_first: bool, campaigns: bool) {
        let mut leadership = self.leadership();
        let mut is_due = campaigns;
        while !leadership.borrow_and_update().ready && self.inner.shared.leader_seen().is_none() {
            if is_due {
                // Fails only if the replica has stopped, and then no election is needed.
                let _ = self.inner.raft.trigger().elect(true).await;
            }
            // Only the preferred leader retries here. The others rely on their election timers, to avoid repeated split
            // votes.
            is_due = timeout(CAMPAIGN_INTERVAL, leadership.changed()).await.is_err() && is_first;
        }
    }

    /// Puts the group to sleep if this replica is the leader and has received no commands, whose responses could still
    /// be in flight. A new leader's internal reads are no reason to stay awake, and the next client request wakes the
    /// group again.
    pub(crate) async fn rest(&self) {
        let Inner { raft, hibernation, config, .. } = &*self.inner;
        let is_whole = || {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            let is_here = |node: &NodeId| *node == self.inner.shared.node || hibernation.links.is_up(*node);
            metrics.membership_config.nodes().all(|(node, ())| is_here(node))
        };
        for _ in 0..ATTEMPTS {
            let start = Instant::now();
            while self.may_sleep().is_none() {
                if !self.leadership().borrow().ready
                    || !is_whole()
                    || start.elapsed() > config.election_timeout_min
                {
                    return;
                }
                sleep(SLEEP_POLL_INTERVAL).await;
            }
            // The followers learn only with the next message that they may apply the newest entry.
            let _ = raft.trigger().heartbeat().await;
            // The order matters: a command that arrives after the check counts as use, and keeps the group awake.
            hibernation.forget_use();
            if self.inner.shared.has_commands.load(Ordering::Relaxed) {
                return;
            }
            if self.doze().await {
                return;
            }
        }
    }
}
