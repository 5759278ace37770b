//! New instances of containers, as they arrive.
//!
//! An [`Observer`] has a stream to the leader of each shard that may have such containers. When one breaks, it asks the next
//! leader from the time up to which it had everything, and leaves out what it has returned already.
//!
//! When shards are split or merged, the streams of the affected slots end, and one stream for each new shard resumes
//! every slot from the time that it had reached.
//!
//! Nothing is lost while the containers keep their instances. After a change of leaders an instance may come twice.

mod part;
mod progress;

use crate::{Client, RequestError, target::QuestionTarget};
use banyan_model::{Entity, Path, Timestamp, path::Slot, placement::Shard, readings::MeasuredInstance};
use futures_util::{
    StreamExt,
    stream::{BoxStream, SelectAll},
};
use part::{Part, PartEvent};
use progress::Progress;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::oneshot, time::Instant};

const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The instances that an observer returns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Observation {
    /// The containers at or below this path; they need not exist yet. sclBase stands for all of the SCL.
    pub scope: Path,
    /// Only instances that this entity may read are returned.
    pub entity: Entity,
    /// Begins after what an earlier observer of the same scope had; `None`: with the next instance.
    pub since: Option<Position>,
}

/// The time up to which an observer has returned everything, for each range of slots.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Position {
    /// By the last slot of the range.
    times: BTreeMap<Slot, Timestamp>,
    /// Without a time: the position before so many instances that a container has already.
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
    /// True if later subscribers of MQTT get it as long as it is the newest one of its container.
    pub is_retained: bool,
    /// True if it is also older than the observer.
    pub is_past: bool,
}

/// Something that an observer has learned.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum News {
    /// A new instance.
    Arrival(Arrival),
    /// Only the [position](Observer::position) has moved on.
    Position,
    /// There is no container at the observed path, or none that the entity may read. The observer goes on, because that may
    /// change.
    Unreadable,
}

/// Returns new instances of containers.
pub struct Observer {
    client: Client,
    parts: SelectAll<BoxStream<'static, (SlotRange, PartEvent)>>,
    /// The slots of each running part. Dropping the sender makes the part detach.
    running: Vec<(SlotRange, Option<oneshot::Sender<()>>)>,
    /// Parts that have ended because the shard map changed. Each slot is either here or in `running`.
    detached: Vec<(SlotRange, Progress)>,
    /// Parts that have no stream yet.
    opening: usize,
    /// Parts that have not returned all older instances that are retained.
    owing_retained: usize,
    with_retained: bool,
    position: Position,
    returned: VecDeque<Item>,
    observation: Arc<Observation>,
}

/// Items of an observer, in the order in which they came.
enum Item {
    Arrival(Box<Arrival>),
    Unreadable,
    /// All instances of these slots that were created before the time have been returned.
    CompleteBefore(SlotRange, Timestamp),
    /// A part has returned all older instances that are retained.
    RetainedComplete,
}

impl Position {
    /// Returns the position of an observer of one container, or of one subtree.
    pub fn at(time: Timestamp) -> Position {
        Position { times: BTreeMap::from([(Slot(u64::MAX), time)]), newest: 0 }
    }

    /// Returns the position before the last instances that a container has already.
    pub fn before_last(count: u64) -> Position {
        Position { times: BTreeMap::new(), newest: count }
    }

    /// Creates a position from its [`Position::times`].
    pub fn from_times(times: impl IntoIterator<Item = (Slot, Timestamp)>) -> Position {
        Position { times: times.into_iter().collect(), newest: 0 }
    }

    /// Returns the time for each range of slots, by the last slot.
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

    /// Moves slots forward to this time. Those that are ahead of it stay there, or they would get older instances.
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
    /// Observes containers. Returns once each instance that is stored from now on will be returned.
    ///
    /// # Errors
    /// [`RequestError`]; [`RequestError::Busy`] without waiting if a node has reached its limit of observers.
    pub async fn observe(
        &self,
        observation: Observation,
        deadline: Instant,
    ) -> Result<Observer, RequestError> {
        self.begin(observation, false, deadline).await
    }

    /// Observes containers, and first returns the newest instance of each if that is retained.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn observe_with_retained(
        &self,
        observation: Observation,
        deadline: Instant,
    ) -> Result<Observer, RequestError> {
        self.begin(observation, true, deadline).await
    }

    async fn begin(
        &self,
        observation: Observation,
        with_retained: bool,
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
        };
        // Waits for the first map.
        self.state().shard(QuestionTarget::Slot(observer.observation.scope.slot()), deadline).await?;
        observer.start();
        let opening = async {
            while observer.opening > 0 {
                observer.receive().await?;
            }
            Ok(())
        };
        let opened = tokio::time::timeout_at(deadline, opening).await;
        let no_leader = RequestError::Unavailable { why: "no leader", retry_after: PAUSE_MAX };
        opened.unwrap_or(Err(no_leader)).map(|()| observer)
    }
}

impl Observer {
    /// Waits for the next instance, while the cluster has no leader, too. If the future is dropped, nothing is lost.
    ///
    /// # Errors
    /// [`RequestError`]: the observer has ended.
    pub async fn next(&mut self) -> Result<Arrival, RequestError> {
        loop {
            if let News::Arrival(arrival) = self.next_news().await? {
                return Ok(arrival);
            }
        }
    }

    /// Waits for the next thing that the observer learns; see [`Observer::next`].
    ///
    /// # Errors
    /// [`RequestError`]: the observer has ended.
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

    /// Waits for the next of the older instances that are retained; `None`: all have been returned. Newer ones are left out.
    ///
    /// # Errors
    /// [`RequestError`]: the observer has ended.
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

    /// Records what comes between the instances.
    fn pass(&mut self, item: Item) {
        match item {
            Item::Arrival(_) | Item::Unreadable => {}
            Item::CompleteBefore(range, time) => self.position.advance(range, time),
            Item::RetainedComplete => self.owing_retained -= 1,
        }
    }

    /// Returns the position after the last returned instance. Another observer that begins there may return some of the last
    /// ones again.
    pub fn position(&mut self) -> &Position {
        while let Some(other) = self.returned.pop_front_if(|next| !matches!(next, Item::Arrival(_))) {
            self.pass(other);
        }
        &self.position
    }

    async fn receive(&mut self) -> Result<(), RequestError> {
        let Some((range, event)) = self.parts.next().await else {
            return Err(RequestError::Unavailable { why: "no shard", retry_after: PAUSE_MAX });
        };
        match event {
            PartEvent::Open(begins_at) => {
                self.opening -= 1;
                // Not queued behind the instances of other parts: the position of an open observer covers every slot.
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
            // The caller has received nothing yet.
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
    /// are still running; these are told to detach first, and the last of them calls this again.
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
        // The new parts owe these retained instances now.
        let owing = detached.iter().filter(|(_, progress)| progress.owes_retained());
        self.returned.extend(owing.map(|_| Item::RetainedComplete));
    }

    /// Returns the shards that may have observed containers, according to the current map.
    fn shards(&self) -> Vec<(SlotRange, QuestionTarget)> {
        let scope = &self.observation.scope;
        if !scope.holds_subtrees() {
            return vec![(SlotRange::ALL, QuestionTarget::Slot(scope.slot()))];
        }
        let map = self.client.map().borrow().clone();
        let target = |shard: &Shard| {
            (SlotRange { first: shard.first, last: shard.last }, QuestionTarget::Shard(shard.extent()))
        };
        map.iter().flat_map(|map| &map.shards.shards).map(target).collect()
    }

    fn add_part(&mut self, range: SlotRange, target: QuestionTarget, progress: Progress, was_open: bool) {
        self.owing_retained += usize::from(progress.owes_retained());
        let part = Part::new(self.client.clone(), Arc::clone(&self.observation), target, progress, was_open);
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
