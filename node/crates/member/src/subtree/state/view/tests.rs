use super::*;
use banyan_model::{Path, SubtreeRoot, placement::Shard};
use banyan_storage::{GroupId, Store};
use rand::{RngExt, SeedableRng, rngs::StdRng};

const SHARD: ShardId = ShardId(3);

fn key(number: u8) -> Key {
    Key { space: Space::Shard, bytes: vec![b'x', number] }
}

fn whole() -> Shard {
    Shard::founded(SHARD, Slot(0), Slot(u64::MAX), Vec::new())
}

fn owned_slots(shard: &Shard) -> OwnedSlots {
    OwnedSlots::new(Territory::founded(shard), Arc::default())
}

fn all() -> Range {
    Range { space: Space::Shard, from: vec![b'x'], to: vec![b'y'] }
}

fn seen(view: &impl TreeView<Error = ViewError>, reverse: bool, max: usize) -> Vec<(u8, u64)> {
    let mut seen = Vec::new();
    view.scan(&all(), reverse, &mut |key, record| {
        let Record::Pointer(to) = record else { panic!("only pointers were stored") };
        seen.push((key[1], to));
        if seen.len() == max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })
    .expect("readable");
    seen
}

#[test]
fn a_scan_merges_staged_and_stored_records() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = Store::open(dir.path(), banyan_storage::Config::default()).expect("a store");
    let state = store.state(GroupId(SHARD.0));
    let owned_slots = owned_slots(&whole());
    let read_cache = ReadCache::new(&Arc::default());
    let mut batch = Batch::default();
    {
        let view = View::new(&state, SHARD, &owned_slots, &read_cache);
        let mut staged = StagedView::new(&view);
        for number in [2, 4, 6, 8] {
            staged.put(&key(number), Record::Pointer(u64::from(number)), true);
        }
        staged.write(Clock { newest: Timestamp(7), ..Clock::START }, &mut batch);
    }
    state.commit(batch);

    let mut batch = Batch::default();
    {
        let view = View::new(&state, SHARD, &owned_slots, &read_cache);
        assert_eq!(view.newest().expect("readable"), Timestamp(7));
        let mut staged = StagedView::new(&view);
        staged.put(&key(1), Record::Pointer(10), true);
        staged.put(&key(4), Record::Pointer(40), false);
        staged.delete(&key(6));
        staged.put(&key(9), Record::Pointer(90), true);
        staged.put(&key(5), Record::Pointer(50), true);
        staged.delete(&key(5));
        let merged = vec![(1, 10), (2, 2), (4, 40), (8, 8), (9, 90)];
        assert_eq!(seen(&staged, false, usize::MAX), merged);
        assert_eq!(seen(&staged, true, usize::MAX), merged.iter().rev().copied().collect::<Vec<_>>());
        for max in 1..merged.len() {
            assert_eq!(seen(&staged, false, max), merged[..max], "a visitor that breaks sees no more");
        }
        assert_eq!(staged.get(&key(6)).expect("readable"), None);
        assert_eq!(staged.get(&key(4)).expect("readable"), Some(Record::Pointer(40)));
        assert_eq!(
            seen(&view, false, usize::MAX),
            [(2, 2), (4, 4), (6, 6), (8, 8)],
            "nothing is written yet"
        );
        staged.write(Clock { newest: Timestamp(9), ..Clock::START }, &mut batch);
    }
    state.commit(batch);
    let view = View::new(&state, SHARD, &owned_slots, &read_cache);
    assert_eq!(seen(&view, false, usize::MAX), [(1, 10), (2, 2), (4, 40), (8, 8), (9, 90)]);
}

#[test]
fn the_ranges_of_a_shard_hold_its_keys_and_no_others() {
    let path = Path::parse("/applications/a").expect("a path");
    let slot = path.subtree().slot();
    let shard = |first, last| Shard::founded(SHARD, first, last, Vec::new());
    let within = |shard: &Shard, key: &[u8]| {
        ranges(SHARD, &Territory::founded(shard))
            .iter()
            .any(|(from, to)| from.as_slice() <= key && key < to.as_slice())
    };
    let key = Key::resource(&path);
    let key = physical(SHARD, key.space, &key.bytes);
    assert!(within(&shard(slot, slot), &key));
    assert!(within(&whole(), &key));
    assert!(!within(&shard(Slot(0), Slot(slot.0 - 1)), &key));
    assert!(!within(&shard(Slot(slot.0 + 1), Slot(u64::MAX)), &key));

    let whole = whole();
    assert!(within(&whole, &newest_key(SHARD)));
    assert!(!within(&whole, &newest_key(ShardId(SHARD.0 + 1))));
    assert!(!within(&whole, &[2]), "Raft's keys are outside the ranges");
    let last = physical(SHARD, Space::Slot(Slot(u64::MAX)), &[0xff; 4]);
    assert!(within(&whole, &last));
    assert_ne!(SubtreeRoot::SclBase.slot(), slot);
}

#[test]
fn an_undecodable_record_is_an_error_not_an_absence() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = Store::open(dir.path(), banyan_storage::Config::default()).expect("a store");
    let state = store.state(GroupId(SHARD.0));
    let owned_slots = owned_slots(&whole());
    let read_cache = ReadCache::new(&Arc::default());
    let mut batch = Batch::default();
    batch.put(physical(SHARD, Space::Shard, &key(1).bytes), Bytes::from_static(&[0xff, 0xff]), true);
    state.commit(batch);
    let view = View::new(&state, SHARD, &owned_slots, &read_cache);
    assert!(matches!(view.get(&key(1)), Err(ViewError::Unreadable { .. })));
    let scanned = view.scan(&all(), false, &mut |_, _| ControlFlow::Continue(()));
    assert!(matches!(scanned, Err(ViewError::Unreadable { .. })));
}

#[test]
fn records_of_another_shard_appear_absent() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = Store::open(dir.path(), banyan_storage::Config::default()).expect("a store");
    let state = store.state(GroupId(SHARD.0));
    let read_cache = ReadCache::new(&Arc::default());
    let path = Path::parse("/applications/a").expect("a path");
    let key = Key::resource(&path);
    let slot = path.subtree().slot();
    let own = Shard { first: slot, last: slot, ..whole() };
    let others = Shard { first: Slot(slot.0 + 1), ..whole() };
    let mut batch = Batch::default();
    {
        let owned_slots = owned_slots(&own);
        let view = View::new(&state, SHARD, &owned_slots, &read_cache);
        let mut staged = StagedView::new(&view);
        staged.put(&key, Record::Pointer(1), true);
        staged.write(Clock { newest: Timestamp(7), ..Clock::START }, &mut batch);
    }
    state.commit(batch);
    let seen = |shard: &Shard| {
        let read_cache = ReadCache::new(&Arc::default());
        let owned_slots = owned_slots(shard);
        let view = View::new(&state, SHARD, &owned_slots, &read_cache);
        let range = Range { space: key.space, from: Vec::new(), to: vec![u8::MAX] };
        let mut scanned = 0;
        view.scan(&range, false, &mut |_, _| {
            scanned += 1;
            ControlFlow::Continue(())
        })
        .expect("readable");
        let is_there = view.get(&key).expect("readable").is_some();
        assert_eq!(view.has(&key).expect("readable"), is_there);
        (is_there, scanned)
    };
    assert_eq!(seen(&own), (true, 1));
    assert_eq!(seen(&others), (false, 0));
}

#[test]
fn the_cached_instances_match_the_state_after_any_change() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = Store::open(dir.path(), banyan_storage::Config::default()).expect("a store");
    let state = store.state(GroupId(SHARD.0));
    let owned_slots = owned_slots(&whole());
    let read_cache = ReadCache::new(&Arc::default());
    let container = Path::parse("/applications/a/containers/c").expect("a path");
    let key = |number| Key::instance(&container, number);
    let mut random = StdRng::seed_from_u64(1);
    let mut expected = BTreeMap::new();
    let mut next = 0;
    let mut kept = 0;
    for round in 0..600 {
        let before: Vec<u64> = expected.keys().take(3).copied().collect();
        let mut batch = Batch::default();
        {
            let view = View::new(&state, SHARD, &owned_slots, &read_cache);
            let mut staged = StagedView::new(&view);
            for _ in 0..random.random_range(1..4) {
                staged.put(&key(next), Record::Pointer(next), true);
                expected.insert(next, next);
                next += 1;
            }
            let oldest: Vec<u64> = expected.keys().take(3).copied().collect();
            for number in &oldest {
                let Key { space, bytes } = key(*number);
                let is_kept =
                    matches!(read_cache.instances.get(&physical(SHARD, space, &bytes)), Lookup::Instance(_));
                kept += usize::from(is_kept);
                let found = staged.get(&key(*number)).expect("readable");
                assert_eq!(found, expected.get(number).copied().map(Record::Pointer), "round {round}");
                assert!(staged.has(&key(*number)).expect("readable"), "round {round}");
            }
            // One of the oldest is deleted by its id, another one changes, and the oldest is evicted from time to time.
            let one = oldest[random.random_range(0..oldest.len())];
            match random.random_range(0..4) {
                0 => {
                    staged.put(&key(one), Record::Pointer(round), false);
                    expected.insert(one, round);
                }
                1 => {
                    staged.delete(&key(one));
                    expected.remove(&one);
                    assert_eq!(staged.get(&key(one)).expect("readable"), None);
                    assert!(!staged.has(&key(one)).expect("readable"));
                }
                _ if expected.len() > 40 => {
                    staged.delete(&key(oldest[0]));
                    expected.remove(&oldest[0]);
                }
                _ => {}
            }
            staged.write(Clock { newest: Timestamp(1), ..Clock::START }, &mut batch);
        }
        // Clients read the changed instances just before and just after the commit.
        let read = |number: &u64| {
            View::new(&state, SHARD, &owned_slots, &read_cache).get(&key(*number)).expect("readable")
        };
        before.iter().for_each(|number| drop(read(number)));
        state.commit(batch);
        read_cache.open();
        if round % 7 == 0 {
            state.make_durable().expect("the disk works");
        }
        for number in &before {
            assert_eq!(read(number), expected.get(number).copied().map(Record::Pointer), "round {round}");
        }
    }
    assert!(kept > 500, "{kept} were read before they were needed");
}

#[test]
fn the_cached_subscriptions_match_the_state_after_any_change() {
    let dir = tempfile::tempdir().expect("a directory");
    let store = Store::open(dir.path(), banyan_storage::Config::default()).expect("a store");
    let state = store.state(GroupId(SHARD.0));
    let owned_slots = owned_slots(&whole());
    let read_cache = ReadCache::new(&Arc::default());
    let collection = Path::parse("/applications/a/subscriptions").expect("a path");
    let mut random = StdRng::seed_from_u64(1);
    let mut expected = BTreeMap::new();
    let mut cached = 0;
    for round in 0..600 {
        let mut batch = Batch::default();
        let view = View::new(&state, SHARD, &owned_slots, &read_cache);
        let mut staged = StagedView::new(&view);
        for _ in 0..2 {
            let key = Key::resource(&collection.child(random.random_range(0..2 * KEYS_MAX).to_string()));
            match random.random_range(0..6) {
                0 => {
                    staged.put(&key, Record::Pointer(round), false);
                    expected.insert(key.bytes, Record::Pointer(round));
                }
                1 => {
                    staged.delete(&key);
                    expected.remove(&key.bytes);
                }
                _ => {}
            }
            let mut found = Vec::new();
            let mut collect = |key: &[u8], record| {
                found.push((key.to_vec(), record));
                ControlFlow::Continue(())
            };
            staged.scan(&Range::children(&collection), false, &mut collect).expect("readable");
            assert_eq!(found, Vec::from_iter(expected.clone()), "round {round}");
        }
        let (prefix, _) = view.bounds(&Range::children(&collection));
        cached +=
            usize::from(matches!(read_cache.subscriptions.get_or_read(&prefix, || Err(())), Ok(Some(_))));
        staged.write(Clock { newest: Timestamp(1), ..Clock::START }, &mut batch);
        drop(view);
        state.commit(batch);
        read_cache.open();
    }
    assert!(cached > 100, "the list was cached in {cached} rounds");
}
