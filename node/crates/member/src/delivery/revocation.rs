//! Schedules the checks that a shard's subscribers may still read their resources, even when there is nothing to notify
//! (docs/standard/procedures.md 8.5).
//!
//! - A new subscription, or one whose resource gets a different accessRight, is checked immediately. The check also
//!   registers the shard for changes to that accessRight (docs/decisions/0073).
//! - When an accessRight with a replica on this node changes, the subscriptions that it governs are checked
//!   immediately.
//! - A new leader checks all subscriptions once, because it cannot know which checks its predecessor left unfinished.
//! - Periodic rounds detect changes to accessRights on other SCLs.
//!
//! A check that cannot complete, for example because a node of an older release cannot report changes, is retried soon.
//! The permission is also checked before each notification.

use super::source::{LeaderState, Source};
use crate::request::CheckedPage;
use banyan_model::Path;
use banyan_raft::Leadership;
use std::{future::pending, time::Duration};
use tokio::{
    sync::{
        broadcast::{self, error::RecvError},
        watch,
    },
    time::{Instant, sleep_until},
};

/// Maximum delay before a new leader starts its round. The delay is random, so that the shards of a failed node do not
/// all start together.
const FIRST_ROUND_DELAY_MAX: Duration = Duration::from_secs(2);
/// Delay after a round that could not check everything.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Delay between two pages of a round, so that requests take priority.
const PAGE_DELAY: Duration = Duration::from_millis(100);

/// Reasons for a check.
pub(super) struct Triggers {
    /// Changed accessRights of which this node has a replica.
    pub(super) rights: broadcast::Receiver<Path>,
    /// Subscriptions of the shard that are new, or whose resource has a different accessRight.
    pub(super) subscriptions: broadcast::Receiver<Path>,
    pub(super) leadership: watch::Receiver<Leadership>,
}

/// Runs until the caller drops the future. If `every` is zero, there are no periodic rounds.
pub(super) async fn run<S: Source>(source: &S, every: Duration, triggers: Triggers) {
    let Triggers { mut rights, mut subscriptions, mut leadership } = triggers;
    let mut round = Round { every, after: None, is_complete: true, due: None };
    let mut term = None;
    leadership.mark_changed();
    loop {
        tokio::select! {
            changed = rights.recv() => match changed {
                Ok(right) => if !is_checked(source, &right).await {
                    round.begin_within(RETRY_DELAY);
                },
                // The channel dropped some changes: check all subscriptions.
                Err(RecvError::Lagged(_)) => round.begin_within(PAGE_DELAY),
                Err(RecvError::Closed) => pending().await,
            },
            new = subscriptions.recv() => match new {
                Ok(subscription) => if !source.check_one(&subscription).await.unwrap_or(false) {
                    round.begin_within(RETRY_DELAY);
                },
                Err(RecvError::Lagged(_)) => round.begin_within(PAGE_DELAY),
                Err(RecvError::Closed) => pending().await,
            },
            Ok(()) = leadership.changed() => {
                let now = *leadership.borrow_and_update();
                let led = now.ready.then_some(now.term);
                if led != term {
                    term = led;
                    round.due = None;
                    if term.is_some() {
                        round.begin_within(FIRST_ROUND_DELAY_MAX.mul_f64(rand::random()));
                    }
                }
            }
            () = wait_until(round.due) => round.step(source).await,
        }
    }
}

/// Checks the subscriptions that an accessRight governs. Returns false if this replica is the leader and the check must
/// be repeated.
async fn is_checked<S: Source>(source: &S, right: &Path) -> bool {
    let mut after = None;
    let mut is_complete = true;
    loop {
        match source.check(Some(right), after.as_deref()).await {
            Ok(page) => {
                is_complete &= page.is_complete;
                after = page.next;
            }
            Err(_) => return source.leading() == LeaderState::No,
        }
        if after.is_none() {
            return is_complete;
        }
    }
}

/// Progress through all subscriptions.
struct Round {
    every: Duration,
    /// End of the previous page.
    after: Option<Vec<u8>>,
    /// False if part of this round must be repeated.
    is_complete: bool,
    /// Time of the next page.
    due: Option<Instant>,
}

impl Round {
    /// Schedules a new round from the first subscription, to start within `pause`.
    fn begin_within(&mut self, pause: Duration) {
        let at = Instant::now() + pause;
        if self.after.is_some() {
            // A round is in progress. The subscriptions that it has already covered are checked again in the next
            // round.
            self.is_complete = false;
        } else {
            self.due = Some(self.due.map_or(at, |due| due.min(at)));
        }
    }

    async fn step<S: Source>(&mut self, source: &S) {
        let page = source.check(None, self.after.as_deref()).await;
        let CheckedPage { next, is_complete } = page.unwrap_or_default();
        self.after = next;
        self.is_complete &= is_complete;
        let pause = if self.after.is_some() {
            Some(PAGE_DELAY)
        } else if !std::mem::replace(&mut self.is_complete, true) {
            // A follower starts a round when it is elected.
            (source.leading() != LeaderState::No).then_some(RETRY_DELAY)
        } else {
            // The jitter spreads out the rounds of shards that started together.
            (!self.every.is_zero()).then(|| self.every.mul_f64(rand::random_range(0.75..1.25)))
        };
        self.due = pause.map(|pause| Instant::now() + pause);
    }
}

async fn wait_until(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => pending().await,
    }
}
