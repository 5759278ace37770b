//! The dispatcher of one shard, which schedules the shard's outbox queues.

use super::{
    Config, Counters, DeliveryFailures, Edges,
    attempt::{QueueAction, attempt},
    claim,
    counters::Queues,
    pacing::DeliveryPacing,
    source::{LeaderState, Source},
    tries::FailedAttempts,
};
use crate::{
    request::{SlotClaim, SlotPermit, SlotPool},
    subtree::Due,
};
use banyan_model::{Path, deferred, dependent::Dependent};
use banyan_program::backoff;
use futures_util::{
    StreamExt,
    future::{BoxFuture, OptionFuture},
    stream::FuturesUnordered,
};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    future::pending,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch,
    task::{Id, JoinError, JoinSet, consume_budget, yield_now},
    time::{Instant, sleep_until},
};

/// Maximum number of messages to other subtrees in flight. They need no edge, so they do not wait for one.
const MESSAGES_MAX: usize = 64;
/// The size above which a delivery is large, and the maximum number of those in flight. Together they bound the memory that
/// notifications use at this node and at the edges.
const SMALL_BYTES_MAX: usize = 128 << 10;
const LARGE_MAX: usize = 32;
/// Number of events after which the dispatcher yields, so that requests run between the deliveries of a burst.
const BURST_MAX: usize = 24;
/// Delay before checking again whether the leader lease is confirmed.
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum delay before a queue is checked again.
const WAIT_MAX: Duration = Duration::from_secs(3600);
/// Longest `Retry-After` that is accepted from a contact.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

/// State shared by all dispatchers of a node.
pub(super) struct DispatcherContext {
    pub(super) config: Config,
    pub(super) edges: Edges,
    pub(super) counters: Arc<Counters>,
    pub(super) failures: Arc<DeliveryFailures>,
    pub(super) pacing: DeliveryPacing,
    notifies: SlotPool,
    large: SlotPool,
    messages: SlotPool,
    requests: SlotPool,
}

impl DispatcherContext {
    pub(super) fn new(config: Config) -> DispatcherContext {
        let edges = Edges::default();
        DispatcherContext {
            notifies: SlotPool::new(config.deliveries_max),
            large: SlotPool::new(LARGE_MAX),
            messages: SlotPool::new(MESSAGES_MAX),
            requests: SlotPool::new(config.carry_out_max),
            failures: edges.failures(),
            edges,
            counters: Arc::default(),
            pacing: DeliveryPacing::default(),
            config,
        }
    }

    /// Waits until an attempt may start.
    async fn acquire(&self, kind: QueueKind, claim: SlotClaim, is_large: bool) -> Permits {
        // In the other order, waiting large deliveries would hold the slots of the small ones.
        let large = OptionFuture::from(is_large.then(|| self.large.acquire(claim.clone()))).await;
        let pool = match kind {
            QueueKind::Notification => {
                self.pacing.slow_start(&claim, is_large).await;
                &self.notifies
            }
            QueueKind::Message => &self.messages,
            QueueKind::Request => &self.requests,
        };
        Permits { large, own: pool.acquire(claim).await }
    }

    /// Returns the backoff after `failures` consecutive failures, with a jitter factor between 0.75 and 1.25.
    pub(super) fn pause(&self, failures: u32) -> Duration {
        let pause = backoff::doubled(self.config.retry_min, self.config.retry_max, failures);
        pause.mul_f64(rand::random_range(0.75..1.25))
    }
}

pub(super) struct Dispatcher<S> {
    source: Arc<S>,
    context: Arc<DispatcherContext>,
    queues: BTreeMap<Path, Queue>,
    /// Queues by due time, separately for notifications, messages and asynchronous requests. Each kind has its own
    /// concurrency limit, so that no kind delays the others.
    notifies: BTreeSet<(Instant, Path)>,
    messages: BTreeSet<(Instant, Path)>,
    requests: BTreeSet<(Instant, Path)>,
    /// Due queues that wait for a slot.
    claiming: FuturesUnordered<BoxFuture<'static, (Path, Permits)>>,
    running: JoinSet<QueueAction>,
    paths: HashMap<Id, Path>,
    /// When to retry listing the queues, if they could not be listed before.
    look: Option<Instant>,
}

/// The slots of one attempt.
struct Permits {
    own: SlotPermit,
    /// It gets no outcome, because the share of a healthy owner would be the whole of so small a pool.
    large: Option<SlotPermit>,
}

/// A queue that may hold entries.
#[derive(Default)]
struct Queue {
    tries: FailedAttempts,
    /// Failures since the last early retry (see `try_again`). The backoff grows with this count.
    pauses: u32,
    /// Number of early retries that failed.
    hastened: u32,
    /// When the last attempt failed. `None` if the contact specified a retry delay.
    failed: Option<Instant>,
    /// The claim of the last attempt.
    claim: Option<SlotClaim>,
    /// True if the next attempt needs a slot for large deliveries.
    is_large: bool,
    /// True while the queue waits for a slot or holds one.
    running: bool,
    /// Due time of the entries that were added during a delivery, or during the interval between two notifications.
    more: Option<Due>,
    /// Time of the next attempt, and the reason for waiting.
    waits: Option<(Instant, WaitReason)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum QueueKind {
    Notification,
    Message,
    Request,
}

impl QueueKind {
    /// A message queue has the path of a root collection or belongs to a dependent shard.
    fn of(path: &Path) -> QueueKind {
        match path.segments().len() {
            1 => QueueKind::Message,
            _ if Dependent::of_queue(path).is_some() => QueueKind::Message,
            _ if deferred::is_place(path) => QueueKind::Request,
            _ => QueueKind::Notification,
        }
    }
}

/// Reason why a queue waits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitReason {
    /// The queue waits for its turn, or backs off after a failure.
    Turn,
    /// The queue waits for the subscription's minimum time between two notifications.
    Pause,
    /// The queue's entries may be delayed.
    Held,
}

impl<S: Source> Dispatcher<S> {
    pub(super) fn new(source: Arc<S>, context: Arc<DispatcherContext>) -> Dispatcher<S> {
        Dispatcher {
            source,
            context,
            queues: BTreeMap::new(),
            notifies: BTreeSet::new(),
            messages: BTreeSet::new(),
            requests: BTreeSet::new(),
            claiming: FuturesUnordered::new(),
            running: JoinSet::new(),
            paths: HashMap::new(),
            look: None,
        }
    }

    /// Delivers entries until the future is dropped or `deliveries` closes. When the node stops, in-flight deliveries
    /// finish and no new ones start.
    pub(super) async fn run<T>(
        mut self,
        mut deliveries: watch::Receiver<T>,
        mut stopping: watch::Receiver<bool>,
    ) {
        let mut edges = self.context.edges.count();
        let mut returns = self.context.failures.returns();
        let mut counted = Queues::new(self.context.counters.clone());
        let mut events = 0;
        self.wake();
        loop {
            events = (events + 1) % BURST_MAX;
            if events == 0 {
                yield_now().await;
            }
            counted.set(self.queues.len());
            // A dropped sender counts as a stop, too.
            let stop = stopping.has_changed().is_err() || *stopping.borrow_and_update();
            if stop && self.running.is_empty() {
                return;
            }
            let now = Instant::now();
            let is_due =
                |queues: &BTreeSet<(Instant, Path)>| queues.first().is_some_and(|(at, _)| *at <= now);
            let has_edge = *edges.borrow_and_update() > 0;
            let notify = !stop && has_edge && is_due(&self.notifies);
            let message = !stop && is_due(&self.messages);
            let request = !stop && is_due(&self.requests);
            let next_due = [&self.notifies, &self.messages, &self.requests]
                .into_iter()
                .filter_map(|queues| queues.first().map(|(at, _)| *at).filter(|at| *at > now))
                .chain(self.look)
                .min();
            tokio::select! {
                changed = deliveries.changed() => match changed {
                    Ok(()) => self.wake(),
                    Err(_) => return,
                },
                Some(result) = self.running.join_next_with_id(), if !self.running.is_empty() => self.finish(result),
                () = consume_budget(), if message => self.claim_slot(QueueKind::Message),
                () = consume_budget(), if request => self.claim_slot(QueueKind::Request),
                () = consume_budget(), if notify => self.claim_slot(QueueKind::Notification),
                Some((path, permits)) = self.claiming.next(), if !stop => self.start(path, permits, has_edge),
                Ok(queues) = returns.recv() => self.try_again(&queues),
                _ = edges.changed() => {}
                _ = stopping.changed(), if !stop => {}
                () = wait_until(next_due) => if self.look.is_some_and(|look| look <= Instant::now()) {
                    self.wake();
                },
            }
        }
    }

    /// Schedules the queues that received entries.
    fn wake(&mut self) {
        let now = Instant::now();
        let before = self.source.leading();
        let queues = self.source.take_queues();
        // A newly elected leader may be unable to list its queues yet, so check again soon.
        self.look = match (before, self.source.leading()) {
            (_, LeaderState::No) | (LeaderState::Ready, LeaderState::Ready) => None,
            _ => Some(now + LEASE_POLL_INTERVAL),
        };
        for (path, due) in queues {
            match self.queues.get_mut(&path) {
                Some(queue) if queue.running => queue.more = Some(queue.more.unwrap_or_default().and(due)),
                // The new entry may concern SCLs other than the one whose failure caused the backoff, so try
                // immediately.
                Some(_) if announces(&path) => self.schedule(now, path, WaitReason::Turn),
                Some(queue) => {
                    if let Some((at, waits)) = queue.waits
                        && let Some(sooner) = self.sooner(now, at, waits, due)
                    {
                        self.schedule(sooner, path, waits);
                    }
                }
                None => {
                    self.queues.insert(path.clone(), Queue::default());
                    self.schedule(now, path, WaitReason::Turn);
                }
            }
        }
    }

    /// Retries early the queues whose subscriber is reachable again, but no sooner than `retry_min` after the last
    /// failure. Each failed early retry raises by one the number of failures required before the next, because a
    /// contact may be permanently gone while its subscriber is active.
    fn try_again(&mut self, queues: &[Path]) {
        let now = Instant::now();
        for path in queues {
            let Some(queue) = self.queues.get_mut(path) else { continue };
            let (Some(failed), Some((at, WaitReason::Turn))) = (queue.failed, queue.waits) else { continue };
            if queue.pauses <= queue.hastened {
                continue;
            }
            (queue.pauses, queue.hastened) = (0, queue.hastened + 1);
            let sooner = (failed + self.context.config.retry_min).max(now);
            if sooner < at {
                self.schedule(sooner, path.clone(), WaitReason::Turn);
            }
        }
    }

    /// Returns the new time at which to check a waiting queue if its added entries are due before `at`, or `None` to
    /// keep its schedule.
    fn sooner(&self, now: Instant, at: Instant, waits: WaitReason, due: Due) -> Option<Instant> {
        let by = due.by.map(|by| now + self.source.until(by).min(WAIT_MAX));
        let sooner = match waits {
            // New entries do not shorten the backoff after a failure.
            WaitReason::Turn => None,
            WaitReason::Pause => by,
            WaitReason::Held if due.soon => Some(now),
            WaitReason::Held => by,
        };
        sooner.filter(|sooner| *sooner < at)
    }

    /// Schedules a queue, replacing its previous due time if it has one.
    fn schedule(&mut self, at: Instant, path: Path, waits: WaitReason) {
        let Some(queue) = self.queues.get_mut(&path) else { return };
        let before = queue.waits.replace((at, waits));
        let queues = self.schedule_of(QueueKind::of(&path));
        let mut waiting = (at, path);
        if let Some((before, _)) = before {
            waiting.0 = before;
            queues.remove(&waiting);
            waiting.0 = at;
        }
        queues.insert(waiting);
    }

    /// Wakes the announcement queues below an application. They wait until the application is announced, because their
    /// announced resources are created below its announced resource.
    fn wake_children(&mut self, application: &Path, now: Instant) {
        let soon = Due { soon: true, by: None };
        let below = self.queues.range_mut(application.clone()..).skip(1);
        let children: Vec<Path> = below
            .take_while(|(path, _)| path.is_below_or_at(application))
            .filter(|(path, _)| announces(path))
            .filter_map(|(path, queue)| {
                if queue.running {
                    queue.more = Some(queue.more.unwrap_or_default().and(soon));
                }
                (!queue.running).then(|| path.clone())
            })
            .collect();
        for child in children {
            self.schedule(now, child, WaitReason::Turn);
        }
    }

    fn schedule_of(&mut self, kind: QueueKind) -> &mut BTreeSet<(Instant, Path)> {
        match kind {
            QueueKind::Notification => &mut self.notifies,
            QueueKind::Message => &mut self.messages,
            QueueKind::Request => &mut self.requests,
        }
    }

    /// Makes the first queue of a schedule wait for a slot.
    fn claim_slot(&mut self, kind: QueueKind) {
        let Some((_, path)) = self.schedule_of(kind).pop_first() else { return };
        let queue = self.queues.entry(path.clone()).or_default();
        (queue.running, queue.waits, queue.failed) = (true, None, None);
        // The contact may have changed, which matters once it fails.
        if queue.claim.is_none() || queue.tries.failed > 0 {
            // If the queue is unreadable, the attempt gets the same error and handles it.
            queue.claim = claim::of_queue(&*self.source, &path).ok();
        }
        let claim = queue.claim.clone().unwrap_or_else(|| claim::of_subtree(&*self.source, &path));
        let claim = claim.after_failures(queue.tries.failed);
        let context = self.context.clone();
        let is_large = queue.is_large;
        self.claiming.push(Box::pin(async move { (path, context.acquire(kind, claim, is_large).await) }));
    }

    fn start(&mut self, path: Path, permits: Permits, has_edge: bool) {
        let queue = self.queues.entry(path.clone()).or_default();
        queue.more = None;
        if !has_edge && QueueKind::of(&path) == QueueKind::Notification {
            queue.running = false;
            return self.schedule(Instant::now(), path, WaitReason::Turn);
        }
        let tries = queue.tries;
        let source = self.source.clone();
        let context = self.context.clone();
        let queue = path.clone();
        let task = crate::task::spawn_in(&mut self.running, async move {
            let bytes_max = if permits.large.is_some() { usize::MAX } else { SMALL_BYTES_MAX };
            let next = attempt(&*source, &context, &queue, tries, bytes_max).await;
            context.pacing.record(permits.own.claim(), permits.large.is_some(), &next);
            match next {
                QueueAction::Again(_) => permits.own.release(true),
                QueueAction::Tried(_) | QueueAction::Failed { .. } | QueueAction::Refused { .. } => {
                    permits.own.release(false);
                }
                QueueAction::Rest | QueueAction::Held(_) | QueueAction::Large | QueueAction::Lost => {
                    drop(permits)
                }
            }
            next
        });
        self.paths.insert(task.id(), path);
    }

    fn finish(&mut self, result: Result<(Id, QueueAction), JoinError>) {
        let (id, next) = match result {
            Ok(finished) => finished,
            Err(panic) => {
                tracing::error!(shard = self.source.shard().0, %panic, "delivery task panicked");
                (panic.id(), QueueAction::Failed { retry_after: None })
            }
        };
        let Some(path) = self.paths.remove(&id) else { return };
        let is_refusal = matches!(next, QueueAction::Refused { .. });
        if !is_refusal
            && !matches!(next, QueueAction::Failed { .. } | QueueAction::Tried(_) | QueueAction::Large)
        {
            self.context.failures.clear(&path);
        }
        let Some(queue) = self.queues.get_mut(&path) else { return };
        queue.running = false;
        let more = queue.more.take();
        let now = Instant::now();
        match next {
            QueueAction::Lost if self.source.leading() == LeaderState::No => {
                self.queues.remove(&path);
            }
            QueueAction::Lost => self.schedule(now + LEASE_POLL_INTERVAL, path, WaitReason::Turn),
            QueueAction::Rest if more.is_none() => {
                self.queues.remove(&path);
            }
            QueueAction::Rest => self.schedule(now, path, WaitReason::Turn),
            QueueAction::Large => {
                queue.is_large = true;
                self.schedule(now, path, WaitReason::Turn);
            }
            QueueAction::Again(pause) => {
                queue.is_large = false;
                (queue.tries, queue.pauses, queue.hastened) = (FailedAttempts::default(), 0, 0);
                if is_application(&path) {
                    self.wake_children(&path, now);
                }
                self.wait(now, now + pause, path, WaitReason::Pause, more);
            }
            QueueAction::Held(held) => self.wait(now, now + held.min(WAIT_MAX), path, WaitReason::Held, more),
            QueueAction::Tried(pause) => {
                queue.tries.fail(false);
                self.schedule(now + pause, path, WaitReason::Turn);
            }
            QueueAction::Failed { .. } | QueueAction::Refused { .. }
                if more.is_some() && announces(&path) =>
            {
                queue.tries.fail(is_refusal);
                self.schedule(now, path, WaitReason::Turn);
            }
            QueueAction::Failed { retry_after } | QueueAction::Refused { retry_after } => {
                queue.tries.fail(is_refusal);
                queue.pauses = queue.pauses.saturating_add(1);
                queue.failed = retry_after.is_none().then_some(now);
                let pause = self.context.pause(queue.pauses);
                let requested_pause = retry_after.unwrap_or_default().min(RETRY_AFTER_MAX);
                self.schedule(now + pause.max(requested_pause), path, WaitReason::Turn);
            }
        }
    }

    fn wait(&mut self, now: Instant, at: Instant, path: Path, waits: WaitReason, more: Option<Due>) {
        let sooner = more.and_then(|due| self.sooner(now, at, waits, due));
        self.schedule(sooner.unwrap_or(at), path, waits);
    }
}

/// Returns true for an announcement queue, which has the path of the original resource. A notification queue has the
/// path of its subscription, and the queue of an asynchronous request has the path at which the request is stored.
fn announces(queue: &Path) -> bool {
    let [.., collection, _] = queue.segments() else { return false };
    collection != "subscriptions"
        && !deferred::is_place(queue)
        && deferred::answered(queue).is_none()
        && Dependent::of_queue(queue).is_none()
}

fn is_application(queue: &Path) -> bool {
    matches!(queue.segments(), [collection, _] if collection == "applications")
}

async fn wait_until(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => pending().await,
    }
}
