//! Copying ranges while writes continue, and installing the copies.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use super::*;
use crate::{Batch, SnapshotError};

const OURS: u8 = 1;

fn ranges() -> Vec<KeyRange> {
    vec![(vec![OURS, 0], vec![OURS, 100]), (vec![OURS, 200], vec![OURS, 255])]
}

fn contents(view: &ReadView<'_>) -> Rows {
    ranges().iter().flat_map(|range| rows(view, range, false, usize::MAX)).collect()
}

fn key(number: u64) -> Vec<u8> {
    let part = if number.is_multiple_of(2) { 50 } else { 220 };
    [&[OURS, part], number.to_be_bytes().as_slice()].concat()
}

fn commit(state: &crate::GroupState, round: u64, keys: u64) {
    let mut batch = Batch::default();
    for number in 0..20 {
        let key = key(round.wrapping_mul(7_919).wrapping_add(number * 31) % keys);
        if (round + number).is_multiple_of(5) {
            batch.delete(key);
        } else {
            batch.put(key, vec![round as u8; 50 + (number as usize) * 300].into(), false);
        }
    }
    state.commit(batch);
}

#[test]
fn an_export_has_the_state_at_its_end_despite_concurrent_writes() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("node"), small()).unwrap();
    let state = store.state(GroupId(1));
    (0..400).for_each(|round| commit(&state, round, 3_000));
    let stop = AtomicBool::new(false);
    for attempt in 0..banyan_testkit::form::size(2, 3) {
        let file = store.snapshot_dir().join(format!("copy-{attempt}"));
        let (exported, at_end) = std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                let mut round = 400;
                while !stop.load(Ordering::Acquire) {
                    commit(&state, round, 3_000);
                    round += 1;
                    std::thread::sleep(Duration::from_micros(500));
                }
            });
            let copied = state.export(ranges()).write(&file, contents);
            stop.store(true, Ordering::Release);
            writer.join().unwrap();
            copied.unwrap()
        });
        stop.store(false, Ordering::Release);
        assert!(exported.records >= at_end.len() as u64);
        assert_eq!(exported.bytes, fs::metadata(&file).unwrap().len());

        commit(&state, 77, 3_000);
        let mut batch = Batch::default();
        batch.put(vec![OURS, 150], Bytes::from_static(b"outside the ranges"), true);
        state.commit(batch);
        state.import(ranges(), &file).unwrap();
        assert!(contents(&state.view()) == at_end, "attempt {attempt}");
        assert!(state.view().get(&[OURS, 150]).unwrap().is_some(), "other keys stay");
        let left: Vec<_> = fs::read_dir(store.snapshot_dir()).unwrap().flatten().collect();
        assert_eq!(left.len(), attempt + 1, "the import leaves nothing: {left:?}");
    }
    let expected = contents(&state.view());
    store.close().unwrap();
    drop((store, state));
    let store = Store::open(&dir.path().join("node"), small()).unwrap();
    assert!(contents(&store.state(GroupId(1)).view()) == expected);
}

#[test]
fn an_invalid_snapshot_file_is_rejected_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_double(dir.path(), &SimulatedDisk::new(1), small()).unwrap();
    let state = store.state(GroupId(1));
    (0..10).for_each(|round| commit(&state, round, 30));
    let file = dir.path().join("copy");
    let (_, before) = state.export(ranges()).write(&file, contents).unwrap();
    let whole = fs::read(&file).unwrap();
    let refused = |what: &str, bytes: &[u8], ranges: Vec<KeyRange>| {
        let bad = dir.path().join("bad");
        fs::write(&bad, bytes).unwrap();
        let error = state.import(ranges, &bad).unwrap_err();
        assert!(matches!(error, SnapshotError::Malformed { .. }), "{what}: {error}");
        assert!(contents(&state.view()) == before, "{what}");
    };
    for cut in [0, 5, 12, 20, whole.len() / 2, whole.len() - 1] {
        refused(&format!("cut to {cut}"), &whole[..cut], ranges());
    }
    for flip in [0, 11, 12, 17, 25, whole.len() / 2, whole.len() - 1] {
        let mut bytes = whole.clone();
        bytes[flip] ^= 0x40;
        refused(&format!("flipped at {flip}"), &bytes, ranges());
    }
    refused("more", &[whole.as_slice(), b"x"].concat(), ranges());
    refused("other ranges", &whole, ranges()[..1].to_vec());
    let missing = state.import(ranges(), &dir.path().join("missing")).unwrap_err();
    assert!(matches!(missing, SnapshotError::File { .. }), "{missing}");
    assert!(store.fatal().borrow().is_none());
    state.import(ranges(), &file).unwrap();
}

#[test]
fn an_export_restarts_when_an_import_replaces_the_state() {
    let dir = tempfile::tempdir().unwrap();
    // The copy takes more than half a second.
    let config = Config { export_bytes_per_second_max: 1 << 20, ..small() };
    let store = open_double(dir.path(), &SimulatedDisk::new(1), config).unwrap();
    let state = store.state(GroupId(1));
    let mut batch = Batch::default();
    (0..2_000).for_each(|number| batch.put(key(number), vec![0; 350].into(), true));
    state.commit(batch);
    let empty = dir.path().join("empty");
    store.state(GroupId(2)).export(vec![(vec![9], vec![10])]).write(&empty, |_| ()).unwrap();
    std::thread::scope(|scope| {
        let file = dir.path().join("copy");
        let state = &state;
        let copy = scope.spawn(move || {
            let (_, at_end) = state.export(ranges()).write(&file, contents).unwrap();
            (file, at_end)
        });
        std::thread::sleep(Duration::from_millis(100));
        state.import(ranges(), &empty).unwrap();
        let (file, at_end) = copy.join().unwrap();
        assert!(at_end.is_empty());
        state.import(ranges(), &file).unwrap();
        assert!(contents(&state.view()).is_empty(), "nothing of the old state is in the copy");
    });
}

#[test]
fn packed_instances_are_copied_as_they_are_and_their_changes_follow() {
    const COUNT: u64 = 40_000;
    let key =
        |sequence: u64| [&[OURS, 0, 0, 0, 0, 0, 0, 0, 7][..], b"ia\0\x01", &sequence.to_be_bytes()].concat();
    let dir = tempfile::tempdir().unwrap();
    let open = |name: &str, is_compact: bool| {
        let store = Store::open(&dir.path().join(name), crate::Config::default()).unwrap();
        if is_compact {
            crate::internal::enable_compact_records(&store).unwrap();
        }
        store
    };
    let source = open("source", true);
    let state = source.state(GroupId(1));
    let mut batch = Batch::default();
    (0..COUNT).for_each(|sequence| batch.put(key(sequence), format!("value {sequence}").into(), true));
    state.commit(batch);
    state.make_durable().unwrap();
    let change = |turn: u64| {
        let mut batch = Batch::default();
        batch.delete(key(turn * 7_919 % COUNT));
        batch.put(key(turn * 6_007 % COUNT), "changed".into(), false);
        batch.put(key(COUNT + turn), "new".into(), true);
        state.commit(batch);
    };
    (0..10).for_each(change);

    let file = dir.path().join("copy");
    let (size, at_end) = std::thread::scope(|scope| {
        scope.spawn(|| {
            for turn in 10..40 {
                std::thread::sleep(Duration::from_micros(200));
                change(turn);
            }
        });
        state.export(ranges()).write(&file, contents).unwrap()
    });
    assert!(size.records < COUNT / 5, "{size:?}");
    for is_compact in [true, false] {
        let target = open(&is_compact.to_string(), is_compact);
        target.state(GroupId(1)).import(ranges(), &file).unwrap();
        assert!(contents(&target.state(GroupId(1)).view()) == at_end);
    }
}
