//! Decides when the subscriptions of a shard are checked for whether their subscribers may still read the resource, even if
//! nothing happens that would be notified (docs/standard/procedures.md 8.5).
//!
//! - A new subscription, and one whose resource gets another accessRight, is checked at once. So the shard is told when that right
//!   changes (docs/decisions/0073).
//! - When a right changes of which this node has a replica, the subscriptions that it governs are checked at once.
//! - A new leader checks all subscriptions once, because nobody else knows what its predecessor had not finished.
//! - Regular rounds find changes of rights at other SCLs.
//!
//! While a check is impossible, for example because a member of an older release cannot tell of changes, it is repeated soon.
//! The right is also checked before each notify.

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

/// Longest time until a new leader begins its round. It is random, so that the shards of a lost node do not all begin together.
const FIRST_WITHIN: Duration = Duration::from_secs(2);
/// Pause after a round that could not check everything.
const REPEAT: Duration = Duration::from_secs(10);
/// Pause between two pages of a round, so that requests come first.
const BREATH: Duration = Duration::from_millis(100);

/// Reasons for a check.
pub(super) struct Triggers {
    /// Changed accessRights of which this node has a replica.
    pub(super) rights: broadcast::Receiver<Path>,
    /// Subscriptions of the shard that begin, or get another right over what they watch.
    pub(super) subscriptions: broadcast::Receiver<Path>,
    pub(super) leadership: watch::Receiver<Leadership>,
}

/// Runs forever; the caller ends it. `every` zero: no regular rounds.
pub(super) async fn run<S: Source>(source: &S, every: Duration, triggers: Triggers) {
    let Triggers { mut rights, mut subscriptions, mut leadership } = triggers;
    let mut round = Round { every, after: None, is_complete: true, due: None };
    let mut term = None;
    leadership.mark_changed();
    loop {
        tokio::select! {
            changed = rights.recv() => match changed {
                Ok(right) => if !is_checked(source, &right).await {
                    round.begin_within(REPEAT);
                },
                // The channel dropped some changes: check all subscriptions.
                Err(RecvError::Lagged(_)) => round.begin_within(BREATH),
                Err(RecvError::Closed) => pending().await,
            },
            new = subscriptions.recv() => match new {
                Ok(subscription) => if !source.check_one(&subscription).await.unwrap_or(false) {
                    round.begin_within(REPEAT);
                },
                Err(RecvError::Lagged(_)) => round.begin_within(BREATH),
                Err(RecvError::Closed) => pending().await,
            },
            Ok(()) = leadership.changed() => {
                let now = *leadership.borrow_and_update();
                let led = now.ready.then_some(now.term);
                if led != term {
                    term = led;
                    round.due = None;
                    if term.is_some() {
                        round.begin_within(FIRST_WITHIN.mul_f64(rand::random()));
                    }
                }
            }
            () = wait_until(round.due) => round.step(source).await,
        }
    }
}

/// Checks the subscriptions that a right governs. Returns false if this replica leads and that has to be repeated.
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
    /// False if something of this round has to be repeated.
    is_complete: bool,
    /// Time of the next page.
    due: Option<Instant>,
}

impl Round {
    /// Begins again at the first subscription, after this time or sooner.
    fn begin_within(&mut self, pause: Duration) {
        let at = Instant::now() + pause;
        if self.after.is_some() {
            // Those that were checked already are checked again in the next round.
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
            Some(BREATH)
        } else if !std::mem::replace(&mut self.is_complete, true) {
            // A follower begins when it is elected.
            (source.leading() != LeaderState::No).then_some(REPEAT)
        } else {
            // The random part keeps the rounds of all shards apart after they have begun together.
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
