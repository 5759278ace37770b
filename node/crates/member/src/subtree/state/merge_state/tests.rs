//! Compares a shard that is split and merged again during writes with one that stays whole. In the end, both must hold
//! the same records.

#![allow(clippy::unwrap_used)]

use super::*;
use crate::subtree::state::split_state::{
    ELSEWHERE,
    tests::{AT, NEW, OLD, TestReplica, operation, part},
};
use banyan_model::{
    Command, Entity, Path, RequestId, Timestamp,
    path::Slot,
    placement::{MergeStepKind, Shard},
};
use banyan_storage::Store;
use prost::Message as _;
use rand::{SeedableRng, rngs::StdRng};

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

/// A shard has taken the slots 40 to 99 at request 100, and was split at request 200. Merges its halves at request 300,
/// and returns the slots and numbers of the requests whose accepting shard, and therefore whose ID, has changed.
fn requests_changed_by_a_second_merge(split_at: u64, features: &v1::Features) -> Vec<(u64, u64)> {
    let all = |from, shard| Acceptor { from, shard, slots: None };
    let taken = Acceptor { slots: Some((Slot(40), Slot(99))), ..all(0, ShardId(77)) };
    let shard = Shard::founded(OLD, Slot(0), Slot(split_at - 1), Vec::new());
    let lower =
        Territory { acceptors: vec![all(0, OLD), taken, all(100, OLD)], ..Territory::founded(&shard) };
    let mut upper =
        Territory { first: Slot(split_at), last: Slot(199), closed_since: Some(7), ..lower.clone() };
    upper.acceptors.push(all(200, NEW));

    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("data"), Default::default()).unwrap();
    let replica = TestReplica::of(&store, &shard);
    let totals = convert::record_to_bytes(&Record::Kept(RequestTotals { entries: 1, octets: 1, next: 300 }));
    let mut batch = Batch::default();
    batch.put(view::physical(OLD, Space::Shard, &Key::kept_of_shard().bytes), totals, false);
    batch.put(view::territory_key(NEW), upper.to_bytes().into(), false);
    batch.put([&[2], &OLD.0.to_be_bytes()[..], b"f"].concat(), features.encode_to_vec().into(), false);
    replica.state.commit(batch);

    let merge = Some(v1::MergeStep { since: 7, kind: Some(MergeStepKind::Take(NEW).into()) });
    let part = v1::Part { records_max: 100, bytes_max: 1 << 20, merge, ..Default::default() };
    let merged = apply(OLD, &lower, &replica.state, &part, &mut Batch::default()).unwrap().unwrap();
    assert_eq!(merged.last, upper.last);
    let has_changed = |&(slot, number): &(u64, u64)| {
        let (owner, before) = if slot < split_at { (OLD, &lower) } else { (NEW, &upper) };
        merged.acceptor(OLD, Slot(slot), number) != before.acceptor(owner, Slot(slot), number)
    };
    (0..200).flat_map(|slot| [50, 150, 250].map(|number| (slot, number))).filter(has_changed).collect()
}

#[test]
fn requests_keep_their_ids_after_a_merge_a_split_and_another_merge() {
    let features = v1::Features { features: vec![LaterFeature::SteppedDeletion.into()] };
    for split_at in [20, 40, 41, 99, 100, 150] {
        assert_eq!(requests_changed_by_a_second_merge(split_at, &features), [], "split at {split_at}");
    }
}

#[test]
fn a_second_merge_works_as_in_release_0_4_0_until_the_feature_is_enabled() {
    assert_eq!(requests_changed_by_a_second_merge(41, &v1::Features::default()), [(40, 150), (40, 250)]);
}
