//! Watches, which stream the new instances of containers (docs/decisions/0071).
//!
//! The leader tells each watch which containers have new instances (called *announcing* here, unrelated to announced
//! resources), and the watch reads them when its edge is ready for more. This state is in the leader's memory. When the
//! leadership ends, the edge resumes on the next leader from the time up to which it has all instances.
//!
//! Invariants: a watch stores one position per container, however many instances are new; without watches, an instance
//! costs nothing here; a watch that is reported complete up to a time was sent every earlier instance that it may read.

mod budget;

use crate::subtree::{ShardError, ShardHandle, TopicFilter, state::view::View};
use banyan_model::{
    Entity, Path, Timestamp,
    query::{self, ArrivalsPage, Beginning},
    readings::MeasuredInstance,
    tree::Tree,
};
use banyan_net::{TenantId, TenantMemory};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque, hash_map::Entry},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::sync::Notify;

/// Timeout for checking whether the watch may read a container.
const RIGHTS_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum lag in milliseconds of the last reported `complete_before` while there are no new instances.
const LAG_MAX_MS: i64 = 1_000;

/// Interval at which a watch on several containers retries those whose accessRight is unreachable.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// A sequence that makes a watch check its permission without reading an instance again.
const NO_INSTANCE: u64 = u64::MAX;

/// New instances of a container, with the sequence of the first one.
pub(crate) struct NewInstances {
    pub(crate) container: Path,
    pub(crate) first: u64,
}

/// The watches of one shard.
pub(crate) struct WatchRegistry {
    count: AtomicUsize,
    state: Mutex<State>,
    /// Time of the newest log entry whose instances were all announced to the watches.
    announced: AtomicI64,
    page_sizes: budget::PageSizes,
}

#[derive(Default)]
struct State {
    is_leading: bool,
    /// The watches, by the path segments of their scope.
    by_scope: HashMap<Vec<String>, Vec<Arc<UnreadInstances>>>,
}

/// New instances that a watch has not read yet.
#[derive(Default)]
struct UnreadInstances {
    containers: Mutex<UnreadQueue>,
    changed: Notify,
    /// True once the leadership under which the watch was registered has ended.
    is_released: AtomicBool,
}

#[derive(Default)]
struct UnreadQueue {
    order: VecDeque<Path>,
    /// The first unread sequence of each container.
    sequences: HashMap<Path, u64>,
}

/// The position at which a watch starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FirstInstance {
    /// Starts with the instances that were created at or after this time.
    Since(Timestamp),
    /// Starts with this many of the watched container's newest instances.
    Newest(u64),
}

/// New instances of a container.
#[derive(Debug, Default)]
pub struct Arrived {
    /// The container and its instances in arrival order. `None` if only the time has advanced.
    pub container: Option<(Path, Vec<MeasuredInstance>)>,
    /// Sequences of the retained instances, which later MQTT subscribers also receive.
    pub retained: Vec<u64>,
    /// All instances that were created before this time have been returned.
    pub complete_before: Option<Timestamp>,
    /// True if there is no container at the watched path, or none that the entity may read.
    pub is_unreadable: bool,
}

/// One pass over the containers that had unread instances at one moment. Under continuous writes a watch's queue never
/// drains, but once the watch has read these containers, it is complete up to that moment.
#[derive(Default)]
struct Round {
    /// All instances created before this time had been announced when the round started.
    began_at: Option<Timestamp>,
    /// Number of queued containers that must still be read to finish the round.
    left: usize,
}

/// A watch: receives the new instances of the containers that an entity may read.
pub struct Observer {
    shard: ShardHandle,
    scope: Path,
    entity: Entity,
    /// The caller charges the pages to it until they have been sent.
    memory: TenantMemory,
    news: Arc<UnreadInstances>,
    /// Time of the newest applied log entry when the watch was registered.
    registered_at: Timestamp,
    /// True while the watch still has to report that it has caught up.
    owes_time: bool,
    round: Round,
    /// The result to return before any other.
    first: Option<Arrived>,
    /// The container that was read last, with the creationTime and sequence of its newest instance. Prevents
    /// duplicates, because an instance may be announced after it was read.
    last_read: Option<(Path, (Timestamp, u64))>,
    /// The first unread sequences of the containers that wait for an accessRight, and the time of their next attempt. The
    /// watch reports no time while there are any.
    deferred: HashMap<Path, u64>,
    retry_at: Instant,
}

impl Default for WatchRegistry {
    fn default() -> WatchRegistry {
        WatchRegistry {
            count: AtomicUsize::new(0),
            state: Mutex::default(),
            announced: AtomicI64::new(i64::MIN),
            page_sizes: budget::PageSizes::default(),
        }
    }
}

impl WatchRegistry {
    /// Informs the watches on a container or on its ancestors that the container has a new instance.
    pub(crate) fn announce(&self, container: &Path, sequence: u64) {
        if self.count.load(Ordering::Acquire) == 0 {
            return;
        }
        let state = self.state.lock();
        let segments = container.segments();
        let scopes = (0..=segments.len()).filter_map(|length| state.by_scope.get(&segments[..length]));
        for news in scopes.flatten() {
            news.add(container, sequence);
        }
    }

    fn scopes(&self) -> Vec<Path> {
        self.state.lock().by_scope.keys().cloned().map(Path::from_segments).collect()
    }

    /// Ends the watches, whose positions are in the future after the shard's time was set back.
    pub(crate) fn set_time_back(&self, newest: Timestamp) {
        self.announced.store(newest.0, Ordering::Release);
        self.release();
    }

    /// Records that the instances of all entries up to this time were announced.
    pub(crate) fn announced_until(&self, newest: Timestamp) {
        self.announced.fetch_max(newest.0, Ordering::AcqRel);
    }

    /// Allows watches to register. Called when this replica becomes the leader.
    pub(crate) fn lead(&self) {
        self.state.lock().is_leading = true;
    }

    /// Releases all watches. Called when this replica loses the leadership.
    pub(crate) fn follow(&self) {
        self.state.lock().is_leading = false;
        self.release();
    }

    /// Releases all watches, so that their edges look up the responsible shard again.
    pub(crate) fn release(&self) {
        let by_scope = std::mem::take(&mut self.state.lock().by_scope);
        for news in by_scope.into_values().flatten() {
            news.is_released.store(true, Ordering::Release);
            news.changed.notify_waiters();
        }
    }

    /// Registers a watch. Returns `None` if this replica is not the leader.
    fn add(&self, scope: &Path) -> Option<Arc<UnreadInstances>> {
        let mut state = self.state.lock();
        if !state.is_leading {
            return None;
        }
        let news = Arc::new(UnreadInstances::default());
        state.by_scope.entry(scope.segments().to_vec()).or_default().push(Arc::clone(&news));
        self.count.fetch_add(1, Ordering::AcqRel);
        Some(news)
    }

    fn remove(&self, scope: &Path, news: &Arc<UnreadInstances>) {
        self.count.fetch_sub(1, Ordering::AcqRel);
        if let Entry::Occupied(mut entry) = self.state.lock().by_scope.entry(scope.segments().to_vec()) {
            entry.get_mut().retain(|other| !Arc::ptr_eq(other, news));
            if entry.get().is_empty() {
                entry.remove();
            }
        }
    }
}

impl UnreadInstances {
    /// Marks a container's instances as unread, starting at `sequence`.
    fn add(&self, container: &Path, sequence: u64) {
        let mut queue = self.containers.lock();
        match queue.sequences.entry(container.clone()) {
            Entry::Occupied(mut first) => {
                first.insert(sequence.min(*first.get()));
            }
            Entry::Vacant(entry) => {
                entry.insert(sequence);
                queue.order.push_back(container.clone());
                drop(queue);
                self.changed.notify_waiters();
            }
        }
    }

    /// Returns the next container, and the sequence from which to read.
    fn take(&self) -> Option<(Path, u64)> {
        let mut queue = self.containers.lock();
        let container = queue.order.pop_front()?;
        let sequence = queue.sequences.remove(&container)?;
        Some((container, sequence))
    }

    /// Returns the number of pending containers.
    fn waiting(&self) -> usize {
        self.containers.lock().order.len()
    }

    /// Records that the instances before a sequence were read.
    fn read_before(&self, container: &Path, sequence: u64) {
        if let Some(first) = self.containers.lock().sequences.get_mut(container) {
            *first = sequence.max(*first);
        }
    }
}

impl ShardHandle {
    /// Registers a watch on the containers at or below `scope` in this shard. Without `first`, the watch starts with
    /// the next instance. With `with_retained`, it also returns each container's newest instance if that instance is
    /// retained.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub async fn observe(
        &self,
        scope: Path,
        entity: Entity,
        first: Option<FirstInstance>,
        with_retained: bool,
    ) -> Result<Observer, ShardError> {
        let registered = self.inner.signals.observers().add(&scope);
        let news = registered.ok_or(ShardError::NotLeader { leader: None })?;
        let tenant = TenantId::of(&self.inner.scl, &entity);
        let mut observer = Observer {
            shard: self.clone(),
            scope,
            memory: TenantMemory::new(&self.inner.watch_budget, tenant),
            entity,
            news,
            registered_at: Timestamp(i64::MIN),
            owes_time: false,
            round: Round::default(),
            first: None,
            last_read: None,
            deferred: HashMap::new(),
            retry_at: Instant::now(),
        };
        // Instances that are not in this state yet will be announced.
        observer.registered_at = self.inner.read(|view| view.newest())?;
        let since = match first {
            Some(FirstInstance::Newest(count)) => observer.time_of_last(count)?,
            Some(FirstInstance::Since(time)) => Some(time),
            None => None,
        };
        observer.first = Some(Arrived {
            // Give the edge a time to resume from right away, so that after a leader change the watch starts at the
            // same point, however many instances have arrived since.
            complete_before: Some(
                since.unwrap_or_else(|| self.inner.signals.time().pass(observer.registered_at)),
            ),
            is_unreadable: !observer.scope.holds_subtrees() && !self.has_container(&observer.scope)?,
            ..Arrived::default()
        });
        observer.owes_time = since.is_some() || with_retained;
        if let Some(since) = since {
            observer.look_back(Beginning::Since(since)).await?;
        }
        if with_retained {
            observer.look_back(Beginning::Retained).await?;
        }
        Ok(observer)
    }

    /// Makes single-container watches check their read permission after an accessRight has changed, and returns true if
    /// there are any. Watches on several containers check it with the next instance.
    ///
    /// # Errors
    /// [`ShardError`] if the leadership is not confirmed, because another replica may then have the watches.
    pub(crate) fn check_observers(&self) -> Result<bool, ShardError> {
        self.inner.may_serve()?;
        let mut has_watches = false;
        for scope in self.inner.signals.observers().scopes() {
            if !scope.holds_subtrees() && self.has_container(&scope)? {
                self.inner.signals.observers().announce(&scope, NO_INSTANCE);
                has_watches = true;
            }
        }
        Ok(has_watches)
    }

    fn has_container(&self, path: &Path) -> Result<bool, ShardError> {
        self.inner.read_at(path, |view| Ok(Tree::new(view, &self.inner.scl).instances(path)?.is_some()))
    }
}

impl Observer {
    /// Returns a function that makes this watch, and no other one on its container, check its read permission.
    pub(crate) fn permission_check(&self) -> impl Fn() -> Result<(), ShardError> + Send + use<> {
        let shard = self.shard.clone();
        let scope = self.scope.clone();
        let news = Arc::clone(&self.news);
        move || {
            if shard.has_container(&scope)? {
                news.add(&scope, NO_INSTANCE);
            }
            Ok(())
        }
    }

    /// Returns the creationTime of the first of the last `count` instances.
    fn time_of_last(&self, count: u64) -> Result<Option<Timestamp>, ShardError> {
        let inner = &self.shard.inner;
        inner.read_at(&self.scope, |view| query::time_of_last(view, &inner.scl, &self.scope, count))
    }

    /// Queues the containers with existing instances that match `beginning`.
    async fn look_back(&self, beginning: Beginning) -> Result<(), ShardError> {
        let mut after = None;
        loop {
            let (inner, scope, from) = (Arc::clone(&self.shard.inner), self.scope.clone(), after.take());
            let search = move || {
                let page = |view: &View<'_>| {
                    query::containers_with(view, &inner.scl, &scope, beginning, from.as_deref())
                };
                // sclBase and its collections are in every shard.
                if scope.holds_subtrees() { inner.read(page) } else { inner.read_at(&scope, page) }
            };
            let page = tokio::task::spawn_blocking(search).await.unwrap_or(Err(ShardError::Defect))?;
            for (container, sequence) in page.containers {
                self.news.add(&container, sequence);
            }
            match page.after {
                Some(place) => after = Some(place),
                None => return Ok(()),
            }
        }
    }

    /// Waits for new instances. If the future is dropped, the instances that it has read are returned again when the
    /// watch resumes from the last reported `complete_before`.
    ///
    /// # Errors
    /// [`ShardError`] if the watch has ended.
    pub async fn next(&mut self) -> Result<Arrived, ShardError> {
        if let Some(first) = self.first.take() {
            return Ok(first);
        }
        let observers = Arc::clone(self.shard.inner.signals.observers());
        let news = Arc::clone(&self.news);
        loop {
            let mut changed = pin!(news.changed.notified());
            changed.as_mut().enable();
            if news.is_released.load(Ordering::Acquire) {
                return Err(ShardError::NotLeader { leader: None });
            }
            if self.round.left == 0 {
                self.start_round();
            }
            match news.take() {
                Some((container, sequence)) => {
                    // Saturating, because the round may have started empty, before this container was queued.
                    self.round.left = self.round.left.saturating_sub(1);
                    let Some(page) = self.read(&container, sequence).await? else {
                        if container == self.scope {
                            return Ok(Arrived { is_unreadable: true, ..Arrived::default() });
                        }
                        continue;
                    };
                    let ArrivalsPage { instances, retained, next } = page;
                    if next.is_some() {
                        // The container's remaining instances are queued behind all other containers, so extend the
                        // round to include them.
                        self.round.left = news.waiting();
                    }
                    if !instances.is_empty() {
                        let complete_before = self.round.began_at.filter(|_| self.round.left == 0);
                        // A slow reader's round may have started long ago.
                        let announced = observers.announced.load(Ordering::Acquire);
                        self.owes_time =
                            complete_before.is_none_or(|time| announced.saturating_sub(time.0) > LAG_MAX_MS);
                        let container = Some((container, instances));
                        return Ok(Arrived { container, retained, complete_before, is_unreadable: false });
                    }
                }
                None if self.owes_time => {
                    self.owes_time = false;
                    return Ok(Arrived { complete_before: self.round.began_at, ..Arrived::default() });
                }
                None if self.deferred.is_empty() => changed.await,
                None => tokio::select! {
                    () = changed => {}
                    () = tokio::time::sleep_until(self.retry_at.into()) => {}
                },
            }
        }
    }

    fn start_round(&mut self) {
        if !self.deferred.is_empty() && self.retry_at <= Instant::now() {
            self.deferred.drain().for_each(|(container, sequence)| self.news.add(&container, sequence));
            self.owes_time = true;
        }
        // Read the time first, so that the queue contains everything up to that time.
        let announced = Timestamp(self.shard.inner.signals.observers().announced.load(Ordering::Acquire));
        let began_at = Some(announced.max(self.registered_at))
            .filter(|time| time.0 > i64::MIN && self.deferred.is_empty());
        self.round = Round { began_at, left: self.news.waiting() };
    }

    /// Sets a container aside, so that the watch continues with the others.
    fn defer(&mut self, container: &Path, sequence: u64) {
        if self.deferred.is_empty() {
            self.retry_at = Instant::now() + RETRY_INTERVAL;
        }
        let first = self.deferred.entry(container.clone()).or_insert(sequence);
        *first = sequence.min(*first);
        self.round.began_at = None;
    }

    /// Returns the next instances of a container; `None` if the container is gone or deferred, or the entity may not read it.
    async fn peek(&mut self, container: &Path, sequence: u64) -> Result<Option<ArrivalsPage>, ShardError> {
        let deadline = Instant::now() + RIGHTS_TIMEOUT;
        let may_read = if *container == self.scope {
            Some(self.shard.may_read(&self.entity, &container.child("contentInstances"), deadline).await?)
        } else if self.deferred.contains_key(container) {
            None
        } else {
            self.shard
                .try_receive_permission(&self.entity, container, TopicFilter::Wildcard, deadline)
                .await?
        };
        if may_read.is_none() {
            self.defer(container, sequence);
        }
        if may_read != Some(true) {
            return Ok(None);
        }
        let inner = &self.shard.inner;
        inner.read_at(container, |view| query::arrivals(view, &inner.scl, container, sequence))
    }

    /// Returns the next instances of a container, and marks them as read.
    async fn read(&mut self, container: &Path, sequence: u64) -> Result<Option<ArrivalsPage>, ShardError> {
        let Some(mut page) = self.peek_within_budget(container, sequence).await? else { return Ok(None) };
        let instances = &mut page.instances;
        if let Some(last) = instances.last() {
            self.news.read_before(container, last.sequence + 1);
        }
        if let Some(next) = page.next {
            self.news.add(container, next);
        }
        if let Some((_, newest)) = self.last_read.as_ref().filter(|(known, _)| known == container) {
            instances.retain(|instance| (instance.creation_time, instance.sequence) > *newest);
        }
        if let Some(last) = instances.last() {
            self.last_read = Some((container.clone(), (last.creation_time, last.sequence)));
        }
        Ok(Some(page))
    }
}

impl Drop for Observer {
    fn drop(&mut self) {
        self.shard.inner.signals.observers().remove(&self.scope, &self.news);
    }
}
