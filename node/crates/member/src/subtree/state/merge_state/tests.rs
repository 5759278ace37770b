//! Compares a shard that is split and merged again during writes with one that stays whole. In the end, both must hold
//! the same records.

#![allow(clippy::unwrap_used)]

use super::*;
use crate::subtree::state::split_state::{
    ELSEWHERE,
    tests::{AT, NEW, OLD, TestReplica, enable_stepped_deletion, operation, part},
};
use banyan_model::{
    Command, Entity, Path, RequestId, Timestamp,
    path::Slot,
    placement::{MergeStepKind, Shard},
};
use banyan_storage::Store;
use rand::{RngExt, SeedableRng, rngs::StdRng};

/// An unsplit shard, and the two halves of an identical shard in a separate store.
struct Pair {
    whole: TestReplica,
    old: TestReplica,
    new: TestReplica,
    requests: u64,
}

impl Pair {
    fn new(stores: &[Store; 2], rng: &mut StdRng) -> Pair {
        let shard = Shard::founded(OLD, Slot(0), Slot(u64::MAX), Vec::new());
        let whole = TestReplica::of(&stores[0], &shard);
        let old = TestReplica::of(&stores[1], &shard);
        let mut requests = 0;
        for _ in 0..150 {
            requests += 1;
            let entry = command(rng, requests, true).1;
            assert_eq!(whole.apply(&entry), old.apply(&entry));
        }
        let voters = || v1::Part { voters: vec![1], ..Default::default() };
        while Territory::read(OLD, &old.state.view())
            .unwrap()
            .is_none_or(|now| now.is_whole() || now.last.0 == u64::MAX)
        {
            old.apply(&part(v1::Part::default()));
            old.apply(&part(voters()));
        }
        old.state.make_durable().unwrap();
        let new = TestReplica::of(&stores[1], &Shard::founded(NEW, AT, Slot(u64::MAX), Vec::new()));
        old.apply(&part(v1::Part { born: true, ..Default::default() }));
        Pair { whole, old, new, requests }
    }

    /// Writes to the whole shard and to the owner of the slot.
    fn write(&mut self, rng: &mut StdRng) {
        self.requests += 1;
        let (slot, entry) = command(rng, self.requests, false);
        let mut reply = self.old.apply(&entry);
        if reply == ELSEWHERE {
            assert!(slot >= AT);
            reply = self.new.apply(&entry);
        }
        // No shard serves the slots of a closed shard yet, so the client retries.
        if reply == ELSEWHERE {
            self.requests -= 1;
        } else {
            assert_eq!(reply, self.whole.apply(&entry), "the response");
        }
    }
}

fn command(rng: &mut StdRng, sequence: u64, may_defer: bool) -> (Slot, Bytes) {
    let operation = operation(rng, may_defer);
    let slot = operation.slot().unwrap();
    let id = RequestId { session: 9, sequence, acked_below: sequence.saturating_sub(20) };
    let at = Timestamp(1_000_000 + sequence as i64);
    let entity = Entity("/m2m/applications/a0".to_owned());
    (slot, convert::command_to_bytes(&Command { id, at, hops: 0, trace: None, entity, operation }))
}

fn step(since: u64, kind: MergeStepKind) -> Bytes {
    let merge = Some(v1::MergeStep { since, kind: Some(kind.into()) });
    convert::part_to_bytes(v1::Part { records_max: 7, bytes_max: 1 << 20, merge, ..Default::default() })
}

/// Returns the time of the newest message to sclBase's subtree.
fn last_message(one: &TestReplica) -> Option<Timestamp> {
    let state = one.state.view();
    let work = StepContext { shard: OLD, state: &state, maxima: (1, 1) };
    let queue = Path::parse("/applications").unwrap();
    let Some(Record::Pointer(next)) = work.record(&Key::outbox_next(&queue)).unwrap() else { return None };
    match work.record(&Key::outbox(&queue, next - 1)).unwrap() {
        Some(Record::Outbox(entry)) => Some(entry.at),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_merged_shard_equals_one_that_was_never_split() {
    for seed in 0..banyan_testkit::form::size(4, 20) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let open = |at: usize| Store::open(&dirs[at].path().join("data"), Default::default()).unwrap();
        let stores = [open(0), open(1)];
        let mut pair = Pair::new(&stores, rng);
        (0..100).for_each(|_| pair.write(rng));

        // The first attempt is aborted, and late duplicates of its steps change nothing.
        pair.new.apply(&step(3, MergeStepKind::Close));
        pair.new.apply(&step(3, MergeStepKind::Reopen));
        (0..20).for_each(|_| pair.write(rng));
        pair.new.apply(&step(7, MergeStepKind::Close));
        pair.new.apply(&step(3, MergeStepKind::Close));
        pair.new.apply(&step(3, MergeStepKind::Reopen));
        pair.new.state.make_durable().unwrap();

        let take = step(7, MergeStepKind::Take(NEW));
        let mut steps = 0;
        while Territory::read(OLD, &pair.old.state.view()).unwrap().unwrap().taken_since < 7 {
            pair.old.apply(&take);
            pair.write(rng);
            steps += 1;
        }
        assert!(steps > 10, "{steps} steps: everything was copied in one step");
        // The closed shard is removed, but a caller that does not know this may still request the last step.
        pair.new.state.clear(&[view::of_group(NEW)]).unwrap();
        pair.old.apply(&take);
        (0..100).for_each(|_| pair.write(rng));

        let (whole, whole_slots) = pair.whole.rows(OLD);
        let (old, old_slots) = pair.old.rows(OLD);
        assert!(old_slots == whole_slots, "seed {seed}: the records under the slots");
        for key in whole.keys().chain(old.keys()) {
            // Messages to sclBase's subtree have different sequence numbers.
            let is_message = matches!(key[0], b'o' | b'p');
            if !is_message || RecordOwner::of(key) != Some(RecordOwner::Shard) {
                let text = String::from_utf8_lossy(key);
                assert_eq!(old.get(key), whole.get(key), "seed {seed}: {text:?}");
            }
        }
        assert!(whole.len() > 100, "{}", whole.len());
        assert_eq!(last_message(&pair.old), last_message(&pair.whole), "seed {seed}: a message");
        let newest = |one: &TestReplica| one.state.view().get(&view::newest_key(OLD)).unwrap();
        assert_eq!(newest(&pair.old), newest(&pair.whole), "seed {seed}: the time");
    }
}

#[test]
fn requests_keep_their_accepting_shard_after_a_merge() {
    let shard = Shard::founded(OLD, Slot(0), Slot(99), Vec::new());
    let all = |from, shard| Acceptor { from, shard, slots: None };
    let territory = Territory {
        acceptors: vec![
            all(0, OLD),
            Acceptor { slots: Some((Slot(50), Slot(99))), ..all(0, NEW) },
            all(300, OLD),
        ],
        ..Territory::founded(&shard)
    };
    let of = |slot, number| territory.acceptor(OLD, Slot(slot), number);
    assert_eq!([of(49, 7), of(50, 7), of(99, 299), of(99, 300)], [OLD, NEW, NEW, OLD]);
}

/// Shards that are split and merged by real log entries, and the requests that they have accepted.
struct History {
    store: Store,
    /// In the order of their slots.
    shards: Vec<(ShardId, TestReplica)>,
    /// The slot, number and accepting shard of each request.
    requests: Vec<(Slot, u64, ShardId)>,
    changes: u64,
    _dir: tempfile::TempDir,
}

impl History {
    const LAST: u64 = 15;

    /// Returns one shard without features.
    fn new() -> History {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("data"), Default::default()).unwrap();
        let shard = Shard::founded(OLD, Slot(0), Slot(History::LAST), Vec::new());
        let replica = TestReplica::of(&store, &shard);
        let mut batch = Batch::default();
        batch.put(view::territory_key(OLD), Territory::founded(&shard).to_bytes().into(), false);
        replica.state.commit(batch);
        History { store, shards: vec![(OLD, replica)], requests: Vec::new(), changes: 0, _dir: dir }
    }

    fn territory(&self, index: usize) -> Territory {
        let (shard, replica) = &self.shards[index];
        Territory::read(*shard, &replica.state.view()).unwrap().unwrap()
    }

    /// Uses up one request number of a shard, for a request that could be in any of its slots.
    fn accept(&mut self, index: usize) {
        let Territory { first, last, .. } = self.territory(index);
        let (shard, replica) = &self.shards[index];
        let key = Key::kept_of_shard();
        let totals = StepContext { shard: *shard, state: &replica.state.view(), maxima: (1, 1) }.kept(&key);
        let number = totals.unwrap().unwrap_or_default().next;
        self.requests.extend((first.0..=last.0).map(|slot| (Slot(slot), number, *shard)));
        let totals = Record::Kept(RequestTotals { entries: 1, octets: 1, next: number + 1 });
        let mut batch = Batch::default();
        batch.put(view::physical(*shard, key.space, &key.bytes), convert::record_to_bytes(&totals), false);
        replica.state.commit(batch);
    }

    fn split(&mut self, index: usize, at: u64) {
        self.changes += 1;
        let child =
            Shard::founded(ShardId(OLD.0 + self.changes), Slot(at), self.territory(index).last, Vec::new());
        let parent = &self.shards[index].1;
        let copy =
            v1::Part { child: child.id.0, at, records_max: 100, bytes_max: 1 << 20, ..Default::default() };
        for step in
            [copy.clone(), v1::Part { voters: vec![1], ..copy.clone() }, v1::Part { born: true, ..copy }]
        {
            parent.apply(&convert::part_to_bytes(step));
        }
        assert_eq!(self.territory(index).last, Slot(at - 1));
        parent.state.make_durable().unwrap();
        self.shards.insert(index + 1, (child.id, TestReplica::of(&self.store, &child)));
        self.accept(index + 1);
    }

    /// Merges a shard with the one above it.
    fn merge(&mut self, index: usize) {
        self.changes += 1;
        let (upper, replica) = self.shards.remove(index + 1);
        replica.apply(&step(self.changes, MergeStepKind::Close));
        replica.state.make_durable().unwrap();
        self.shards[index].1.apply(&step(self.changes, MergeStepKind::Take(upper)));
        assert_eq!(self.territory(index).taken_since, self.changes);
    }

    /// Returns the slots and numbers of the requests whose accepting shard, and therefore whose ID, has changed.
    fn changed_requests(&self) -> Vec<(u64, u64)> {
        let mut changed = Vec::new();
        for (index, (owner, _)) in self.shards.iter().enumerate() {
            let territory = self.territory(index);
            for &(slot, number, shard) in &self.requests {
                if territory.has(slot) && territory.acceptor(*owner, slot, number) != shard {
                    changed.push((slot.0, number));
                }
            }
        }
        changed
    }
}

#[test]
fn requests_keep_their_ids_and_the_list_stays_short_through_random_splits_and_merges() {
    for seed in 0..banyan_testkit::form::size(2, 20) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut history = History::new();
        enable_stepped_deletion(&history.shards[0].1.state);
        while history.changes < 60 {
            let index = rng.random_range(0..history.shards.len());
            let Territory { first, last, .. } = history.territory(index);
            match rng.random_range(0..4) {
                0 if first < last => history.split(index, rng.random_range(first.0 + 1..=last.0)),
                1 | 2 if index + 1 < history.shards.len() => history.merge(index),
                _ => history.accept(index),
            }
            assert_eq!(history.changed_requests(), [], "seed {seed}");
            let entries = history.territory(index).acceptors.len() as u64;
            assert!(entries <= 2 * history.changes, "seed {seed}: {entries} entries");
        }
    }
}

#[test]
fn a_second_merge_works_as_in_release_0_4_0_until_the_feature_is_enabled() {
    for (is_enabled, changed) in [(false, vec![(4, 1)]), (true, Vec::new())] {
        let mut history = History::new();
        history.split(0, 4);
        history.merge(0);
        history.split(0, 5);
        history.accept(0);
        if is_enabled {
            enable_stepped_deletion(&history.shards[0].1.state);
        }
        history.merge(0);
        assert_eq!(history.changed_requests(), changed);
    }
}
