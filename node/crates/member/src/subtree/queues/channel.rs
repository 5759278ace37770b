//! Long polls that wait on this shard's channels, and messages that were delivered but not yet confirmed.
//!
//! This state is in the leader's memory and is lost with the leadership. The poller then moves to the next leader,
//! which redelivers the unconfirmed messages (delivery is at least once).
//!
//! Invariants: a channel's memory is freed with its last poll and last unconfirmed message; a waiting poll is woken by
//! every change to its channel's queue, by the deletion of the channel, and by the loss of leadership.

use crate::subtree::{
    ShardError, ShardHandle,
    requests::{
        authorise::{self, Leases, Verdict},
        read::Step,
    },
};
use banyan_model::{
    Path, RequestPrimitive, ResourceType, ResponsePrimitive, admit::Target, channel, onem2m::extra, query,
    record::QueuedMessage, tree::Tree, value::Struct,
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};
use tokio::sync::{Notify, futures::Notified, oneshot};

/// The polled channels of one shard.
#[derive(Default)]
pub(crate) struct Channels {
    /// True while this replica is the leader. Cleared before the polls are released, so that no poll starts waiting
    /// afterwards.
    leading: AtomicBool,
    state: Mutex<State>,
    /// Channel requests that await a response, by correlationID.
    waiters: Mutex<HashMap<(Path, String), AnswerWaiter>>,
}

/// The latest waiter for a response. The ticket distinguishes it from earlier waiters.
struct AnswerWaiter {
    ticket: u64,
    sender: oneshot::Sender<Struct>,
}

/// Waits for the response to a request in a channel.
pub struct PendingAnswer {
    channels: Arc<Channels>,
    key: (Path, String),
    ticket: u64,
    receiver: oneshot::Receiver<Struct>,
}

impl PendingAnswer {
    /// Returns the response, or `None` if this replica is no longer the leader or a later waiter has replaced this one.
    pub async fn answer(&mut self) -> Option<Struct> {
        (&mut self.receiver).await.ok()
    }
}

impl Drop for PendingAnswer {
    fn drop(&mut self) {
        let mut waiters = self.channels.waiters.lock();
        if waiters.get(&self.key).is_some_and(|waiter| waiter.ticket == self.ticket) {
            waiters.remove(&self.key);
        }
    }
}

#[derive(Default)]
struct State {
    channels: HashMap<Path, Channel>,
    /// All unconfirmed messages, by the time at which they may be redelivered.
    unconfirmed: BTreeSet<(Instant, Path, u64)>,
}

#[derive(Default)]
struct Channel {
    polls: usize,
    bell: Arc<ChannelSignal>,
    /// Unconfirmed messages, each with the time until which no other poll receives it.
    unconfirmed: BTreeMap<u64, Instant>,
}

#[derive(Default)]
struct ChannelSignal {
    changed: Notify,
    /// True once the leadership under which these polls wait has ended.
    released: AtomicBool,
}

/// A poll that waits on a channel.
pub struct WaitingPoll {
    channels: Arc<Channels>,
    channel: Path,
    bell: Arc<ChannelSignal>,
}

impl WaitingPoll {
    /// Resolves at the first change after this future was enabled.
    pub fn changed(&self) -> Notified<'_> {
        self.bell.changed.notified()
    }

    /// Returns true if this replica has lost the leadership since the poll was registered.
    pub fn is_released(&self) -> bool {
        self.bell.released.load(Ordering::Acquire)
    }
}

impl Drop for WaitingPoll {
    fn drop(&mut self) {
        let mut state = self.channels.state.lock();
        if let Some(channel) = state.channels.get_mut(&self.channel)
            && Arc::ptr_eq(&channel.bell, &self.bell)
        {
            channel.polls -= 1;
            if channel.polls == 0 && channel.unconfirmed.is_empty() {
                state.channels.remove(&self.channel);
            }
        }
    }
}

impl Channels {
    /// Registers a poll. Returns `None` if `polls_max` polls are already waiting.
    fn wait(self: &Arc<Self>, path: &Path, polls_max: usize) -> Option<WaitingPoll> {
        let mut state = self.state.lock();
        if !self.leading.load(Ordering::Acquire) {
            let bell = ChannelSignal { released: AtomicBool::new(true), ..ChannelSignal::default() };
            return Some(WaitingPoll { channels: self.clone(), channel: path.clone(), bell: Arc::new(bell) });
        }
        let channel = state.channels.entry(path.clone()).or_default();
        if channel.polls >= polls_max {
            return None;
        }
        channel.polls += 1;
        Some(WaitingPoll { channels: self.clone(), channel: path.clone(), bell: channel.bell.clone() })
    }

    fn is_unconfirmed(&self, path: &Path, sequence: u64, now: Instant) -> bool {
        let state = self.state.lock();
        let until = state.channels.get(path).and_then(|channel| channel.unconfirmed.get(&sequence));
        until.is_some_and(|until| *until > now)
    }

    /// Returns the time at which the next unconfirmed message may be redelivered.
    fn next_back(&self, path: &Path) -> Option<Instant> {
        self.state.lock().channels.get(path)?.unconfirmed.values().min().copied()
    }

    /// Assigns a message to a poll, unless another poll has received it in the meantime. If `alone` is set, succeeds
    /// only if no other message is unconfirmed.
    fn hand_out(&self, path: &Path, sequence: u64, alone: bool, now: Instant, until: Instant) -> bool {
        let mut state = self.state.lock();
        state.take_back(now);
        let Some(channel) = state.channels.get_mut(path) else { return false };
        if channel.unconfirmed.contains_key(&sequence) || alone && !channel.unconfirmed.is_empty() {
            return false;
        }
        channel.unconfirmed.insert(sequence, until);
        state.unconfirmed.insert((until, path.clone(), sequence));
        true
    }

    fn confirmed(&self, path: &Path, sequence: u64) {
        self.state.lock().end(path, sequence);
        self.ring(path);
    }

    /// Wakes the polls of a channel after a change.
    pub(crate) fn ring(&self, path: &Path) {
        if let Some(channel) = self.state.lock().channels.get(path) {
            channel.bell.changed.notify_waiters();
        }
    }

    fn wait_for_answer(self: &Arc<Self>, channel: &Path, correlation_id: String) -> PendingAnswer {
        let (sender, receiver) = oneshot::channel();
        let key = (channel.clone(), correlation_id);
        let ticket = rand::random();
        let mut waiters = self.waiters.lock();
        if self.leading.load(Ordering::Acquire) {
            waiters.insert(key.clone(), AnswerWaiter { ticket, sender });
        }
        drop(waiters);
        PendingAnswer { channels: self.clone(), key, ticket, receiver }
    }

    fn answer(&self, channel: &Path, correlation_id: &str, response: Struct) -> bool {
        let waiter = self.waiters.lock().remove(&(channel.clone(), correlation_id.to_owned()));
        waiter.is_some_and(|waiter| waiter.sender.send(response).is_ok())
    }

    /// Allows polls to wait. Called when this replica becomes the leader.
    pub(crate) fn lead(&self) {
        self.leading.store(true, Ordering::Release);
    }

    /// Releases all polls. Called when this replica loses the leadership.
    pub(crate) fn follow(&self) {
        self.leading.store(false, Ordering::Release);
        self.release();
    }

    /// Releases all polls and waiters, so that clients look up the responsible shard again.
    pub(crate) fn release(&self) {
        self.waiters.lock().clear();
        let mut state = self.state.lock();
        state.unconfirmed.clear();
        for (_, channel) in state.channels.drain() {
            channel.bell.released.store(true, Ordering::Release);
            channel.bell.changed.notify_waiters();
        }
    }
}

impl State {
    /// Clears the assignment of messages that were not confirmed in time, so that they can be redelivered.
    fn take_back(&mut self, now: Instant) {
        while let Some((until, path, sequence)) = self.unconfirmed.first().cloned()
            && until <= now
        {
            self.end(&path, sequence);
        }
    }

    fn end(&mut self, path: &Path, sequence: u64) {
        let Some(channel) = self.channels.get_mut(path) else { return };
        if let Some(until) = channel.unconfirmed.remove(&sequence) {
            self.unconfirmed.remove(&(until, path.clone(), sequence));
        }
        if channel.polls == 0 && channel.unconfirmed.is_empty() {
            self.channels.remove(path);
        }
    }
}

/// Result of a poll.
pub enum PollResult {
    /// An immediate response: an error, or the response for a target that is not a poll.
    Answer(Box<ResponsePrimitive>),
    /// The next message, assigned to this poll.
    Message(u64, QueuedMessage),
    /// There is no message now.
    Nothing {
        /// Time at which another poll's message may be redelivered, unless it is confirmed first.
        again: Option<Instant>,
    },
}

impl ShardHandle {
    /// Registers a poll on a channel. Returns `None` if `polls_max` polls are already waiting.
    pub fn wait_at(&self, channel: &Path, polls_max: usize) -> Option<WaitingPoll> {
        self.inner.signals.channels().wait(channel, polls_max)
    }

    /// Checks for a message without waiting for one. The poll owns the message until `until`. A notificationChannel
    /// preserves order and therefore delivers one message at a time; a communicationChannel delivers its requests to
    /// all polls concurrently.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub async fn look(
        &self,
        request: &RequestPrimitive,
        until: Instant,
        deadline: Instant,
    ) -> Result<PollResult, ShardError> {
        let mut leases = Leases::new();
        loop {
            match self.look_once(request, &leases, until)? {
                Step::Done(found) => return Ok(found),
                Step::Missing(path) => self.lease(path, &mut leases, deadline).await?,
                Step::Long => return Err(ShardError::Defect),
            }
        }
    }

    fn look_once(
        &self,
        request: &RequestPrimitive,
        leases: &Leases,
        until: Instant,
    ) -> Result<Step<PollResult>, ShardError> {
        let channels = self.inner.signals.channels();
        let now = Instant::now();
        self.inner.read_at(&request.target, |view| {
            let admission = match authorise::authorise(&self.inner, view, request, leases)? {
                Verdict::Granted(admission) => admission,
                Verdict::Refused(refusal) => {
                    return Ok(Step::Done(PollResult::Answer(Box::new(refusal.into()))));
                }
                Verdict::Missing(path) => return Ok(Step::Missing(path)),
            };
            let Target::Poll { channel } = &admission.target else {
                let response = query::retrieve(view, &self.inner.scl, request, &admission)?;
                return Ok(Step::Done(PollResult::Answer(Box::new(response))));
            };
            let resource = Tree::new(view, &self.inner.scl).resource(channel)?;
            let is_merged = resource
                .as_ref()
                .is_some_and(|own| extra::is_set(&own.representation, extra::AGGREGATES_REQUESTS));
            let in_order = resource
                .is_none_or(|found| found.representation.resource_type == ResourceType::NotificationChannel);
            let skip = |sequence| !in_order && channels.is_unconfirmed(channel, sequence, now);
            let next = if is_merged {
                channel::first_merged(view, channel)?
            } else {
                channel::first_queued(view, channel, skip)?
            };
            let result = match next {
                Some((sequence, message)) if channels.hand_out(channel, sequence, in_order, now, until) => {
                    PollResult::Message(sequence, message)
                }
                _ => PollResult::Nothing { again: channels.next_back(channel) },
            };
            Ok(Step::Done(result))
        })
    }

    /// Registers a waiter for the response to a request in a channel.
    pub fn wait_for_answer(&self, channel: &Path, correlation_id: String) -> PendingAnswer {
        self.inner.signals.channels().wait_for_answer(channel, correlation_id)
    }

    /// Forwards the channel owner's response to a request. Returns true if the request was waiting for it.
    pub fn answer(&self, channel: &Path, correlation_id: &str, response: Struct) -> bool {
        self.inner.signals.channels().answer(channel, correlation_id, response)
    }

    /// Records that the poller received this message and that it was removed through the log, so that the next message
    /// can be delivered.
    pub fn confirmed(&self, channel: &Path, sequence: u64) {
        self.inner.signals.channels().confirmed(channel, sequence);
    }
}

#[cfg(test)]
impl ShardHandle {
    /// Returns the number of messages in a channel.
    pub(crate) fn queued_at(&self, channel: &Path) -> u64 {
        let state =
            self.inner.read(|view| channel::state(view, channel)).expect("this replica is the leader");
        state.map_or(0, |state| state.waiting)
    }
}
