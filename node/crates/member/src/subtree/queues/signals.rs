//! Signals from applied entries to the leader's background tasks. The signals are hints and are coalesced, so that no
//! queue grows without bound.

use super::{
    channel::Channels,
    commands::WaitingCommands,
    feeds::ShardFeeds,
    observer::{NewInstances, WatchRegistry},
    shard_time::ShardTime,
};
use crate::{clock, subtree::Rights};
use banyan_model::{Path, Timestamp, apply::Effect};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    mem,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::sync::{Notify, broadcast, watch};

/// Maximum number of individually tracked queues. Above this limit, all queues are checked.
const QUEUES_MAX: usize = 16_384;

/// Capacity of the channel for subscriptions with a new accessRight. A receiver that lags further behind checks all
/// subscriptions.
const GOVERNED_MAX: usize = 64;

/// Delay before all queues are signaled again. By then the leader lease should be confirmed, or the leadership should
/// have ended.
const RETRY_DELAY: Duration = Duration::from_millis(200);

pub(crate) struct Signals {
    /// True while this replica is the leader. Followers drop hints.
    leading: AtomicBool,
    queues: Mutex<Queues>,
    /// Notified when queues may have received entries.
    deliveries: watch::Sender<u64>,
    commands: Mutex<WaitingCommands>,
    /// Notified when commands may be pending for devices.
    command_changes: watch::Sender<u64>,
    due: Mutex<Option<Timestamp>>,
    due_sooner: Notify,
    /// The deletion for which a request has waited longest.
    pub(crate) awaited_deletion: Mutex<Option<Path>>,
    time: ShardTime,
    rights: Arc<dyn Rights>,
    channels: Arc<Channels>,
    observers: Arc<WatchRegistry>,
    feeds: ShardFeeds,
    governed: broadcast::Sender<Path>,
}

#[derive(Default)]
struct Queues {
    due_times: BTreeMap<Path, Due>,
    /// True if every queue may hold entries.
    all: bool,
}

/// Due time of new entries in a queue (`Effect::Deliver`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Due {
    /// True if some entries are due once the subscription's minimum time between notifications has passed.
    pub soon: bool,
    /// Time by which some of the entries must be sent, regardless of the minimum time between notifications.
    pub by: Option<Timestamp>,
}

impl Due {
    /// Combines two due times.
    #[must_use]
    pub fn and(self, other: Due) -> Due {
        Due { soon: self.soon || other.soon, by: self.by.into_iter().chain(other.by).min() }
    }
}

/// The queues to check.
pub(crate) enum PendingQueues {
    Some(Vec<(Path, Due)>),
    All,
}

impl Signals {
    pub(crate) fn new(rights: Arc<dyn Rights>) -> Signals {
        Signals {
            leading: AtomicBool::new(false),
            queues: Mutex::default(),
            deliveries: watch::Sender::new(0),
            commands: Mutex::default(),
            command_changes: watch::Sender::new(0),
            due: Mutex::new(None),
            due_sooner: Notify::new(),
            awaited_deletion: Mutex::new(None),
            time: ShardTime::default(),
            rights,
            channels: Arc::default(),
            observers: Arc::default(),
            feeds: ShardFeeds::default(),
            governed: broadcast::Sender::new(GOVERNED_MAX),
        }
    }

    /// Returns the time for a command: the clock, but never earlier than an applied or proposed time.
    pub(crate) fn stamp(&self) -> Timestamp {
        self.time.stamp(if clock::is_confirmed() { clock::now() } else { Timestamp(0) })
    }

    pub(crate) fn time(&self) -> &ShardTime {
        &self.time
    }

    /// Processes the effects of a batch once its state is visible.
    pub(crate) fn publish(&self, newest: Timestamp, effects: Vec<Effect>, arrivals: &[NewInstances]) {
        if self.time.applied(newest) {
            self.observers.set_time_back(newest);
        }
        let leading = self.leading.load(Ordering::Acquire);
        let mut deliver = false;
        for effect in effects {
            match effect {
                Effect::Deliver { queue, by } if leading => {
                    self.queues.lock().add(queue, Due { soon: by.is_none(), by });
                    deliver = true;
                }
                Effect::Due(at) if leading => self.due_at(at),
                Effect::AccessRightChanged(path) => self.rights.changed(&path),
                Effect::ChannelChanged(path) if leading => self.channels.ring(&path),
                // The watches detect the deletion when they read the container.
                Effect::ContainerDeleted(container) if leading => self.observers.announce(&container, 0),
                Effect::SubscriptionGoverned(path) if leading => {
                    // There may be no listener.
                    let _ = self.governed.send(path);
                }
                Effect::SubscriptionEnded(path) if leading => {
                    tracing::warn!(subscription = %path, "subscription ended because its notification queue is full");
                }
                Effect::Deliver { .. }
                | Effect::Due(_)
                | Effect::SubtreeChanged(_)
                | Effect::ChannelChanged(_)
                | Effect::ContainerDeleted(_)
                | Effect::SubscriptionGoverned(_)
                | Effect::SubscriptionEnded(_) => {}
            }
        }
        if leading {
            for NewInstances { container, first } in arrivals {
                self.observers.announce(container, *first);
            }
        }
        self.observers.announced_until(newest);
        if deliver {
            self.ring();
        }
    }

    /// Starts recording hints when this replica becomes the leader, and signals all queues, because a leader is also
    /// responsible for earlier entries. Recording starts first, so that entries applied while the state is being read
    /// are not missed.
    pub(crate) fn lead(&self) {
        self.time.lead();
        self.leading.store(true, Ordering::Release);
        self.channels.lead();
        self.observers.lead();
        self.feeds.lead();
        self.add_all();
    }

    /// Signals all queues and commands, if this replica is the leader.
    pub(crate) fn add_all(&self) {
        if self.leading.load(Ordering::Acquire) {
            self.queues.lock().all = true;
            self.ring();
            self.commands.lock().add_all();
            ring(&self.command_changes);
        }
    }

    /// Schedules another signal for all queues, because the state could not be read when they were requested.
    pub(crate) fn add_all_later(self: &Arc<Self>) {
        let signals = Arc::downgrade(self);
        crate::task::spawn(async move {
            tokio::time::sleep(RETRY_DELAY).await;
            let Some(signals) = signals.upgrade() else { return };
            if signals.leading.load(Ordering::Acquire) {
                signals.queues.lock().all = true;
                signals.ring();
            }
        });
    }

    pub(crate) fn follow(&self) {
        self.leading.store(false, Ordering::Release);
        *self.queues.lock() = Queues::default();
        *self.commands.lock() = WaitingCommands::default();
        *self.due.lock() = None;
        self.channels.follow();
        self.observers.follow();
        self.feeds.follow();
    }

    /// Releases all waiting polls and watches after a split. Those whose channel or container has moved must go to the
    /// new shard; the others retry here.
    pub(crate) fn parted(&self) {
        self.channels.release();
        self.observers.release();
    }

    /// Returns the waiting polls and their unconfirmed messages.
    pub(crate) fn channels(&self) -> &Arc<Channels> {
        &self.channels
    }

    pub(crate) fn observers(&self) -> &Arc<WatchRegistry> {
        &self.observers
    }

    pub(crate) fn feeds(&self) -> &ShardFeeds {
        &self.feeds
    }

    pub(crate) fn governed(&self) -> broadcast::Receiver<Path> {
        self.governed.subscribe()
    }

    pub(crate) fn deliveries(&self) -> watch::Receiver<u64> {
        self.deliveries.subscribe()
    }

    pub(crate) fn command_waits(&self, path: Path) {
        self.commands.lock().add(path);
        ring(&self.command_changes);
    }

    pub(crate) fn commands(&self) -> &Mutex<WaitingCommands> {
        &self.commands
    }

    pub(crate) fn command_changes(&self) -> watch::Receiver<u64> {
        self.command_changes.subscribe()
    }

    /// Returns the queues signaled since the last call.
    pub(crate) fn take_queues(&self) -> PendingQueues {
        let Queues { due_times, all } = mem::take(&mut *self.queues.lock());
        if all { PendingQueues::All } else { PendingQueues::Some(due_times.into_iter().collect()) }
    }

    /// Signals a new expiry time.
    pub(crate) fn due_at(&self, at: Timestamp) {
        let mut due = self.due.lock();
        if due.is_none_or(|known| at < known) {
            *due = Some(at);
            self.due_sooner.notify_one();
        }
    }

    /// Returns the earliest time signaled since the last call.
    pub(crate) fn take_due(&self) -> Option<Timestamp> {
        self.due.lock().take()
    }

    /// Waits until an earlier expiry time is signaled.
    pub(crate) async fn due_sooner(&self) {
        self.due_sooner.notified().await;
    }

    fn ring(&self) {
        ring(&self.deliveries);
    }
}

fn ring(changes: &watch::Sender<u64>) {
    changes.send_modify(|rung| *rung = rung.wrapping_add(1));
}

impl Queues {
    fn add(&mut self, queue: Path, due: Due) {
        if self.all {
            return;
        }
        let entry = self.due_times.entry(queue).or_default();
        *entry = entry.and(due);
        if self.due_times.len() > QUEUES_MAX {
            *self = Queues { due_times: BTreeMap::new(), all: true };
        }
    }
}
