//! The subtrees of one shard that are in use, with their actors.
//!
//! An actor has no state apart from its mailbox. So a subtree takes over the actor of the one that has been idle the
//! longest, and the number of actors follows the requests in flight instead of the number of devices.
//!
//! Messages are sent while the registry is locked. A removed actor therefore receives no more messages, and the mailbox
//! of a subtree without a permit is empty.

use super::{
    actor::{Message, SubtreeActor},
    write::WriteJob,
};
use crate::subtree::{Config, ShardError, handle::Inner};
use banyan_client::{AdmissionLimiter, Capacity, OVERLOADED_RETRY_AFTER};
use banyan_model::{SubtreeRoot, path::Slot};
use lru::LruCache;
use parking_lot::Mutex;
use ractor::{ActorCell, ActorId, ActorRef, ActorRuntime, MessagingErr};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

/// Number of actors up to which each subtree keeps its own.
const KEPT_ACTORS: usize = 4;
/// Number of busy subtrees after which the search for an idle one ends, unless the shard has reached its limit.
const CANDIDATES_MAX: usize = 4;
/// An estimate of the memory of an actor with its task and channels.
const ACTOR_BYTES: usize = 6 << 10;

pub(crate) struct SubtreeRegistry {
    state: Mutex<State>,
    /// Permits for requests in flight, by subtree.
    limiter: Arc<AdmissionLimiter<Slot>>,
    /// Number of completed writes, and their total duration.
    writes: AtomicU64,
    writes_us: AtomicU64,
}

struct State {
    /// The shard's actor, while this replica is the leader.
    supervisor: Option<ActorCell>,
    subtrees: LruCache<SubtreeRoot, Subtree>,
}

struct Subtree {
    actor: ActorRef<Message>,
    used: Instant,
}

impl SubtreeRegistry {
    pub(crate) fn new(config: &Config) -> SubtreeRegistry {
        let capacity =
            Capacity { places_each: config.requests_max, ..Capacity::places(config.shard_requests_max) };
        SubtreeRegistry {
            state: Mutex::new(State { supervisor: None, subtrees: LruCache::unbounded() }),
            limiter: AdmissionLimiter::new(capacity),
            writes: AtomicU64::new(0),
            writes_us: AtomicU64::new(0),
        }
    }

    /// Starts accepting requests. Called when this replica becomes the leader.
    pub(crate) fn open(&self, supervisor: ActorCell) {
        self.state.lock().supervisor = Some(supervisor);
    }

    /// Stops all actors. Requests in their mailboxes get an error response when they are dropped.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.supervisor = None;
        while let Some((_, subtree)) = state.subtrees.pop_lru() {
            subtree.actor.stop(None);
        }
    }

    /// Puts a job into its subtree's mailbox, if there is a permit.
    pub(crate) fn send(&self, shard: &Arc<Inner>, job: WriteJob) {
        // Errors are delivered outside the lock, because a response callback may run arbitrary code.
        if let Err((job, error)) = self.try_send(shard, Box::new(job)) {
            job.reply.answer(Err(error));
        }
    }

    fn try_send(
        &self,
        shard: &Arc<Inner>,
        mut job: Box<WriteJob>,
    ) -> Result<(), (Box<WriteJob>, ShardError)> {
        let mut state = self.state.lock();
        let subtree = match state.subtree(shard, &self.limiter, &job.subtree) {
            Ok(subtree) => subtree,
            Err(error) => return Err((job, error)),
        };
        if job.reply.permit.is_none() {
            match self.limiter.admit(job.subtree.slot(), 0) {
                Some(permit) => job.reply.permit = Some(permit),
                None => return Err((job, self.full(shard))),
            }
        }
        subtree.used = Instant::now();
        let Err(MessagingErr::SendErr(Message::Perform(job))) =
            subtree.actor.send_message(Message::Perform(job))
        else {
            return Ok(());
        };
        // The actor has just failed, and its supervisor does not know yet.
        if let Err(error) = state.restart(shard, &job.subtree) {
            return Err((job, error));
        }
        let subtree = state.subtrees.get(&job.subtree);
        match subtree.map(|subtree| subtree.actor.send_message(Message::Perform(job))) {
            Some(Err(MessagingErr::SendErr(Message::Perform(job)))) => {
                Err((job, ShardError::busy("cannot start the subtree's actor")))
            }
            _ => Ok(()),
        }
    }

    /// Returns the overload error: either this subtree has used its share, or the shard is overloaded.
    fn full(&self, shard: &Inner) -> ShardError {
        let refused = &shard.metrics.refused;
        if self.limiter.is_narrow() {
            refused.of_shard.inc();
            let why = "the shard is overloaded";
            return ShardError::Busy { retry_after: OVERLOADED_RETRY_AFTER, why };
        }
        refused.of_subtree.inc();
        ShardError::busy("too many requests for this subtree")
    }

    /// Records a completed write and its duration.
    pub(crate) fn answered(&self, shard: &Inner, took: Duration) {
        self.writes.fetch_add(1, Ordering::Relaxed);
        self.writes_us.fetch_add(u64::try_from(took.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
        if took > shard.config.write_within {
            self.limiter.narrow();
        } else {
            self.limiter.widen();
        }
    }

    /// Returns the number of writes completed since the replica started, and their total duration.
    pub(crate) fn writes(&self) -> (u64, Duration) {
        let of = |count: &AtomicU64| count.load(Ordering::Relaxed);
        (of(&self.writes), Duration::from_micros(of(&self.writes_us)))
    }

    /// Restarts an actor that has failed.
    pub(crate) fn broken(&self, shard: &Arc<Inner>, actor: ActorId) {
        let mut state = self.state.lock();
        let of = |subtree: &Subtree| subtree.actor.get_id() == actor;
        let failed_root =
            state.subtrees.iter().find(|(_, subtree)| of(subtree)).map(|(root, _)| root.clone());
        let Some(root) = failed_root else { return };
        if let Err(error) = state.restart(shard, &root) {
            tracing::error!(
                shard = shard.shard.id.0,
                error = &error as &dyn std::error::Error,
                "cannot restart a subtree actor"
            );
        }
    }

    /// Removes actors that have been idle for the configured time.
    pub(crate) fn sweep(&self, shard: &Inner) {
        self.state.lock().forget_unused(&self.limiter, shard.config.idle);
    }

    #[cfg(test)]
    pub(crate) fn is_open(&self) -> bool {
        self.state.lock().supervisor.is_some()
    }

    /// Returns the number of subtrees with an actor.
    pub(crate) fn len(&self) -> usize {
        self.state.lock().subtrees.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.len() * ACTOR_BYTES
    }

    #[cfg(test)]
    pub(crate) fn send_work(&self, shard: &Arc<Inner>, root: &SubtreeRoot, work: super::actor::Work) {
        let mut state = self.state.lock();
        let subtree = state.subtree(shard, &self.limiter, root).expect("a leader with capacity");
        assert!(subtree.actor.send_message(Message::Work(work)).is_ok(), "the actor runs");
    }
}

impl State {
    /// Returns the subtree's entry; creates it if there is capacity.
    fn subtree(
        &mut self,
        shard: &Arc<Inner>,
        limiter: &AdmissionLimiter<Slot>,
        root: &SubtreeRoot,
    ) -> Result<&mut Subtree, ShardError> {
        if !self.subtrees.contains(root) {
            let subtree = Subtree { actor: self.free_actor(shard, limiter)?, used: Instant::now() };
            self.subtrees.put(root.clone(), subtree);
        }
        self.subtrees.get_mut(root).ok_or(ShardError::Defect)
    }

    fn restart(&mut self, shard: &Arc<Inner>, root: &SubtreeRoot) -> Result<(), ShardError> {
        let actor = self.start(shard)?;
        if let Some(subtree) = self.subtrees.get_mut(root) {
            subtree.actor = actor;
        }
        Ok(())
    }

    fn start(&self, shard: &Arc<Inner>) -> Result<ActorRef<Message>, ShardError> {
        let Some(supervisor) = &self.supervisor else {
            // This replica was elected a moment ago, and the shard's actor does not accept requests yet.
            return Err(ShardError::NotLeader { leader: shard.group.leader() });
        };
        match ActorRuntime::spawn_linked_instant(None, SubtreeActor, shard.clone(), supervisor.clone()) {
            Ok((actor, _)) => Ok(actor),
            Err(error) => {
                tracing::error!(shard = shard.shard.id.0, %error, "cannot start a subtree actor");
                Err(ShardError::busy("cannot start the subtree's actor"))
            }
        }
    }

    /// Takes the actor of an idle subtree, or starts one.
    fn free_actor(
        &mut self,
        shard: &Arc<Inner>,
        limiter: &AdmissionLimiter<Slot>,
    ) -> Result<ActorRef<Message>, ShardError> {
        let count = self.subtrees.len();
        let is_full = count >= shard.config.subtrees_max;
        if !is_full && count < KEPT_ACTORS {
            return self.start(shard);
        }
        for _ in 0..if is_full { count } else { CANDIDATES_MAX } {
            let Some((root, subtree)) = self.subtrees.pop_lru() else { break };
            if limiter.is_empty_of(&root.slot()) {
                return Ok(subtree.actor);
            }
            self.subtrees.put(root, subtree);
        }
        if is_full {
            shard.metrics.refused.subtrees.inc();
            return Err(ShardError::busy("too many subtrees in use"));
        }
        self.start(shard)
    }

    /// Stops the actors of subtrees that have been idle for a time. Actors that change hands are never idle for long, so those
    /// of a past burst stop too.
    fn forget_unused(&mut self, limiter: &AdmissionLimiter<Slot>, since: Duration) {
        for _ in 0..self.subtrees.len() {
            let Some((root, subtree)) = self.subtrees.pop_lru() else { break };
            let is_spare = self.subtrees.len() >= KEPT_ACTORS || subtree.used.elapsed() >= since;
            if is_spare && limiter.is_empty_of(&root.slot()) {
                subtree.actor.stop(None);
            } else {
                self.subtrees.put(root, subtree);
            }
        }
    }
}
