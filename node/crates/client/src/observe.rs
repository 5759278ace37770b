//! Watches: streams of new instances in containers.
//!
//! An [`Observer`] has one *part* for each shard that may hold a watched container, and each part has a stream to its
//! shard's leader. When a stream breaks, the part resumes at the next leader from the time up to which it has received
//! all instances, and skips the instances that it has already returned.
//!
//! When shards are split or merged, the parts for the affected slots *detach*: they close their streams and report
//! their progress. One new part per new shard then resumes every slot from the time that the slot had reached.
//!
//! No instance is lost as long as the containers keep their instances. After a leader change, an instance may be
//! returned twice.

pub(crate) mod messages;
mod part;
mod progress;

use crate::{Client, RequestError, target::RequestTarget};
use banyan_model::{Entity, Path, Timestamp, path::Slot, placement::Shard, readings::MeasuredInstance};
use futures_util::{
    StreamExt,
    stream::{BoxStream, SelectAll},
};
use messages::ReserveMemory;
use part::{PartEvent, WatchPart};
use progress::Progress;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::oneshot, time::Instant};

const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Selects the instances that a watch returns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Observation {
    /// Selects the containers at or below this path, which need not exist yet. sclBase selects the whole SCL.
    pub scope: Path,
    /// Only instances that this entity may read are returned.
    pub entity: Entity,
    /// Resumes from the position of an earlier watch with the same scope. `None` starts with the next instance.
    pub since: Option<Position>,
}

/// For each slot range, the time up to which a watch has returned all instances.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Position {
    /// Keyed by the last slot of the range.
    times: BTreeMap<Slot, Timestamp>,
    /// Number of a container's existing instances to return first. Applies only if `times` is empty.
    newest: u64,
}

/// The slots of one shard, or all.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct SlotRange {
    first: Slot,
    last: Slot,
}

impl SlotRange {
    const ALL: SlotRange = SlotRange { first: Slot(0), last: Slot(u64::MAX) };

    fn contains(self, slot: Slot) -> bool {
        self.first <= slot && slot <= self.last
    }

    /// Returns the slots that are in both ranges, if there are any.
    fn intersection(self, other: SlotRange) -> Option<SlotRange> {
        let common = SlotRange { first: self.first.max(other.first), last: self.last.min(other.last) };
        (common.first <= common.last).then_some(common)
    }

    fn overlaps(self, other: SlotRange) -> bool {
        self.intersection(other).is_some()
    }
}

/// A new instance.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct Arrival {
    pub container: Path,
    pub instance: MeasuredInstance,
    /// True if later MQTT subscribers receive the instance for as long as it is the newest in its container.
    pub is_retained: bool,
    /// True if the instance is retained and predates the watch.
    pub is_past: bool,
}

/// An event of a watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum News {
    /// A new instance.
    Arrival(Arrival),
    /// Only the [position](Observer::position) has advanced.
    Position,
    /// There is no container at the watched path, or none that the entity may read. The watch continues, because that
    /// may change.
    Unreadable,
}

/// A watch, which returns new instances of containers.
pub struct Observer {
    client: Client,
    parts: SelectAll<BoxStream<'static, (SlotRange, PartEvent)>>,
    /// The slots of each running part. Dropping the sender makes the part detach.
    running: Vec<(SlotRange, Option<oneshot::Sender<()>>)>,
    /// Parts that stopped because the shard map changed. Each slot is either here or in `running`.
    detached: Vec<(SlotRange, Progress)>,
    /// Number of parts that have no stream yet.
    opening: usize,
    /// Number of parts that have not yet returned all retained instances that predate the watch.
    owing_retained: usize,
    with_retained: bool,
    position: Position,
    returned: VecDeque<Item>,
    observation: Arc<Observation>,
    reserve: Option<ReserveMemory>,
}

/// An entry in a watch's queue, which preserves the arrival order.
enum Item {
    Arrival(Box<Arrival>),
    Unreadable,
    /// All instances of these slots that were created before the time have been returned.
    CompleteBefore(SlotRange, Timestamp),
    /// A part has returned all retained instances that predate the watch.
    RetainedComplete,
}

impl Position {
    /// Returns the position for a watch on a single container or subtree.
    pub fn at(time: Timestamp) -> Position {
        Position { times: BTreeMap::from([(Slot(u64::MAX), time)]), newest: 0 }
    }

    /// Returns the position before a container's last `count` existing instances.
    pub fn before_last(count: u64) -> Position {
        Position { times: BTreeMap::new(), newest: count }
    }

    /// Creates a position from its [`Position::times`].
    pub fn from_times(times: impl IntoIterator<Item = (Slot, Timestamp)>) -> Position {
        Position { times: times.into_iter().collect(), newest: 0 }
    }

    /// Returns the time for each slot range, keyed by the range's last slot.
    pub fn times(&self) -> impl Iterator<Item = (Slot, Timestamp)> {
        self.times.iter().map(|(last, time)| (*last, *time))
    }

    fn time(&self, slot: Slot) -> Option<Timestamp> {
        self.times.range(slot..).next().map(|(_, time)| *time)
    }

    /// Returns each range of slots with its time.
    fn ranges(&self) -> impl Iterator<Item = (SlotRange, Timestamp)> {
        let mut next = SlotRange::ALL.first;
        self.times().map(move |(last, time)| {
            let first = std::mem::replace(&mut next, Slot(last.0.saturating_add(1)));
            (SlotRange { first, last }, time)
        })
    }

    /// Advances slots to this time. Slots that are already ahead keep their time, or they would receive old instances
    /// again.
    fn advance(&mut self, range: SlotRange, time: Timestamp) {
        let ahead = self.ranges().filter(|(_, own)| *own > time);
        let ahead: Vec<_> =
            ahead.filter_map(|(slots, own)| Some((slots.intersection(range)?, own))).collect();
        self.set(range, time);
        for (slots, own) in ahead {
            self.set(slots, own);
        }
    }

    fn set(&mut self, range: SlotRange, time: Timestamp) {
        // After a split, the slots below the range may share an entry with it. They keep their own time.
        if let Some(below) = range.first.0.checked_sub(1).map(Slot)
            && let Some(time) = self.time(below)
        {
            self.times.insert(below, time);
        }
        self.times.retain(|last, _| !range.contains(*last));
        self.times.insert(range.last, time);
    }
}

impl Client {
    /// Starts a watch on containers. Every instance that is stored after this call returns will be delivered.
    ///
    /// # Errors
    /// [`RequestError`]; an immediate [`RequestError::Busy`] if a node has reached its watch limit.
    pub async fn observe(
        &self,
        observation: Observation,
        deadline: Instant,
    ) -> Result<Observer, RequestError> {
        self.begin(observation, false, None, deadline).await
    }

    /// Starts a watch on containers that first returns each container's newest instance, if that instance is retained.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn observe_with_retained(
        &self,
        observation: Observation,
        deadline: Instant,
    ) -> Result<Observer, RequestError> {
        self.begin(observation, true, None, deadline).await
    }

    pub(crate) async fn begin(
        &self,
        observation: Observation,
        with_retained: bool,
        reserve: Option<ReserveMemory>,
        deadline: Instant,
    ) -> Result<Observer, RequestError> {
        let mut observer = Observer {
            client: self.clone(),
            parts: SelectAll::new(),
            running: Vec::new(),
            detached: Vec::new(),
            opening: 0,
            owing_retained: 0,
            with_retained,
            position: Position::default(),
            returned: VecDeque::new(),
            observation: Arc::new(observation),
            reserve,
        };
        // Waits for the first map.
        self.state().shard(RequestTarget::Slot(observer.observation.scope.slot()), deadline).await?;
        observer.start();
        let opening = async {
            while observer.opening > 0 {
                observer.receive().await?;
            }
            Ok(())
        };
        let opened = tokio::time::timeout_at(deadline, opening).await;
        let no_leader = RequestError::Unavailable { why: "no leader", retry_after: BACKOFF_MAX };
        opened.unwrap_or(Err(no_leader)).map(|()| observer)
    }
}

impl Observer {
    /// Waits for the next instance, even while the cluster has no leader. This method is cancel-safe.
    ///
    /// # Errors
    /// [`RequestError`] if the watch has failed permanently.
    pub async fn next(&mut self) -> Result<Arrival, RequestError> {
        loop {
            if let News::Arrival(arrival) = self.next_news().await? {
                return Ok(arrival);
            }
        }
    }

    /// Waits for the next event; see [`Observer::next`].
    ///
    /// # Errors
    /// [`RequestError`] if the watch has failed permanently.
    pub async fn next_news(&mut self) -> Result<News, RequestError> {
        loop {
            match self.returned.pop_front() {
                Some(Item::Arrival(arrival)) => return Ok(News::Arrival(*arrival)),
                Some(Item::Unreadable) => return Ok(News::Unreadable),
                Some(Item::CompleteBefore(range, time)) => {
                    self.position.advance(range, time);
                    return Ok(News::Position);
                }
                Some(other) => self.pass(other),
                None => self.receive().await?,
            }
        }
    }

    /// Waits for the next retained instance that predates the watch, and skips newer instances. Returns `None` once all
    /// have been returned.
    ///
    /// # Errors
    /// [`RequestError`] if the watch has failed permanently.
    pub async fn next_retained(&mut self) -> Result<Option<Arrival>, RequestError> {
        while self.owing_retained > 0 {
            match self.returned.pop_front() {
                Some(Item::Arrival(arrival)) if arrival.is_past => return Ok(Some(*arrival)),
                Some(other) => self.pass(other),
                None => self.receive().await?,
            }
        }
        Ok(None)
    }

    /// Applies the progress information in an item that is not returned to the caller.
    fn pass(&mut self, item: Item) {
        match item {
            Item::Arrival(_) | Item::Unreadable => {}
            Item::CompleteBefore(range, time) => self.position.advance(range, time),
            Item::RetainedComplete => self.owing_retained -= 1,
        }
    }

    /// Returns the position after the last returned instance. A watch that resumes there may return some of the last
    /// instances again.
    pub fn position(&mut self) -> &Position {
        while let Some(other) = self.returned.pop_front_if(|next| !matches!(next, Item::Arrival(_))) {
            self.pass(other);
        }
        &self.position
    }

    async fn receive(&mut self) -> Result<(), RequestError> {
        let Some((range, event)) = self.parts.next().await else {
            return Err(RequestError::Unavailable { why: "no shard", retry_after: BACKOFF_MAX });
        };
        match event {
            PartEvent::Open(begins_at) => {
                self.opening -= 1;
                // The start time is applied immediately, not queued behind the instances of other parts, because the
                // position of an open watch must cover every slot.
                if let Some(time) = begins_at {
                    self.position.set(range, time);
                }
            }
            PartEvent::Arrivals(arrivals) => {
                let arrivals = arrivals.into_iter();
                self.returned.extend(arrivals.map(|arrival| Item::Arrival(Box::new(arrival))));
            }
            PartEvent::CompleteBefore(time) => {
                self.returned.push_back(Item::CompleteBefore(range, time));
            }
            PartEvent::Unreadable => self.returned.push_back(Item::Unreadable),
            PartEvent::RetainedComplete => self.returned.push_back(Item::RetainedComplete),
            // The watch is still opening and has returned nothing, so all parts can start over.
            PartEvent::Detached(_) if self.opening > 0 => self.start(),
            PartEvent::Detached(progress) => {
                self.running.retain(|(slots, _)| *slots != range);
                self.detached.push((range, progress));
                self.resume_detached();
            }
            PartEvent::Failed(error) => return Err(error),
        }
        Ok(())
    }

    /// Opens a part for each shard, at the position that the observation specifies.
    fn start(&mut self) {
        self.parts.clear();
        self.running.clear();
        self.returned.clear();
        self.owing_retained = 0;
        self.position = self.observation.since.clone().unwrap_or_default();
        let initial = Progress::at(&self.position, self.with_retained);
        for (range, target) in self.shards() {
            self.add_part(range, target, Progress::within(range, [&initial]), false);
        }
        self.opening = self.running.len();
    }

    /// Opens a part for each shard that now owns slots of detached parts. A merged shard also owns slots of parts that
    /// are still running. Those parts are detached first, and the last one triggers this method again.
    fn resume_detached(&mut self) {
        let mut shards = self.shards();
        shards.retain(|(range, _)| self.detached.iter().any(|(slots, _)| slots.overlaps(*range)));
        let mut must_wait = false;
        for (slots, attached) in &mut self.running {
            if shards.iter().any(|(range, _)| range.overlaps(*slots)) {
                *attached = None;
                must_wait = true;
            }
        }
        if must_wait {
            return;
        }
        let detached = std::mem::take(&mut self.detached);
        for (range, target) in shards {
            let former = detached.iter().map(|(_, progress)| progress);
            self.add_part(range, target, Progress::within(range, former), true);
        }
        // The new parts take over the retained instances that the detached parts have not returned yet.
        let owing = detached.iter().filter(|(_, progress)| progress.owes_retained());
        self.returned.extend(owing.map(|_| Item::RetainedComplete));
    }

    /// Returns the shards that may hold watched containers, according to the current map.
    fn shards(&self) -> Vec<(SlotRange, RequestTarget)> {
        let scope = &self.observation.scope;
        if !scope.holds_subtrees() {
            return vec![(SlotRange::ALL, RequestTarget::Slot(scope.slot()))];
        }
        let map = self.client.map().borrow().clone();
        let target = |shard: &Shard| {
            (SlotRange { first: shard.first, last: shard.last }, RequestTarget::Shard(shard.extent()))
        };
        map.iter().flat_map(|map| &map.shards.shards).map(target).collect()
    }

    fn add_part(&mut self, range: SlotRange, target: RequestTarget, progress: Progress, was_open: bool) {
        self.owing_retained += usize::from(progress.owes_retained());
        let observation = Arc::clone(&self.observation);
        let reserve = self.reserve.clone();
        let part = WatchPart::new(self.client.clone(), observation, target, progress, was_open, reserve);
        let (attached, detach) = oneshot::channel();
        self.running.push((range, Some(attached)));
        self.parts.push(part.events(detach).map(move |event| (range, event)).boxed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_survives_splits_and_merges() {
        let range = |first, last| SlotRange { first: Slot(first), last: Slot(last) };
        let times = |position: &Position| -> Vec<_> {
            position.times().map(|(last, time)| (last.0, time.0)).collect()
        };
        let mut position = Position::default();
        assert_eq!(position.time(Slot(0)), None);
        position.set(range(100, u64::MAX), Timestamp(9));
        position.set(range(0, 99), Timestamp(7));
        assert_eq!(times(&position), [(99, 7), (u64::MAX, 9)]);
        position.set(range(50, 99), Timestamp(12));
        assert_eq!(times(&position), [(49, 7), (99, 12), (u64::MAX, 9)], "the lower half keeps its time");
        position.set(range(0, 49), Timestamp(11));
        assert_eq!(times(&position), [(49, 11), (99, 12), (u64::MAX, 9)]);
        position.set(range(50, u64::MAX), Timestamp(13));
        assert_eq!(times(&position), [(49, 11), (u64::MAX, 13)]);
        assert_eq!(Position::from_times(position.times()), position);
    }

    #[test]
    fn a_position_never_moves_back() {
        let at = |times: &[(u64, i64)]| {
            Position::from_times(times.iter().map(|(last, time)| (Slot(*last), Timestamp(*time))))
        };
        let mut position = at(&[(49, 7), (99, 12), (u64::MAX, 9)]);
        position.advance(SlotRange::ALL, Timestamp(10));
        assert_eq!(position, at(&[(49, 10), (99, 12), (u64::MAX, 10)]));
        position.advance(SlotRange::ALL, Timestamp(12));
        assert_eq!(position, at(&[(u64::MAX, 12)]));
        position.advance(SlotRange::ALL, Timestamp(11));
        assert_eq!(position, at(&[(u64::MAX, 12)]));
    }
}
