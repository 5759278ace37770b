//! Leaves that are read and changed without being cached, and the large leaves of blocks.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::compact_tests::{scan, write};
use super::*;

fn open_with_small_cache(dir: &Path) -> SledState {
    let config = crate::Config { state_cache_bytes: 1 << 10, ..crate::Config::default() };
    let state = SledState::open(dir, &config).unwrap();
    state.enable_runs();
    state
}

fn key(device: u64, rest: &[u8]) -> Vec<u8> {
    [&[1], &device.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes()[..], rest].concat()
}

fn read_calls_of_this_thread() -> u64 {
    let io = fs::read_to_string("/proc/thread-self/io").unwrap();
    io.lines().find_map(|line| line.strip_prefix("syscr: ")).unwrap().parse().unwrap()
}

#[test]
fn devices_whose_leaves_are_not_cached_read_back_like_a_map() {
    const DEVICES: u64 = 6_000;
    let dir = tempfile::tempdir().unwrap();
    let mut random = StdRng::seed_from_u64(123);
    let mut model = BTreeMap::new();
    for _ in 0..banyan_testkit::form::size(2, 12) {
        let state = open_with_small_cache(dir.path());
        for _ in 0..30 {
            let mut changes = BTreeMap::new();
            for _ in 0..300 {
                // Values of these sizes split a device's run, and deletions remove it.
                let key = key(random.random_range(0..DEVICES), &[b's', random.random_range(0..3)]);
                assert_eq!(state.get(&key).unwrap().as_ref(), model.get(&key));
                let value: Bytes = (0..random.random_range(1..400)).map(|_| random.random::<u8>()).collect();
                changes.insert(key, random.random_bool(0.7).then_some(value));
            }
            write(&state, &changes);
            for (key, value) in changes {
                assert_eq!(state.get(&key).unwrap(), value);
                match value {
                    Some(value) => model.insert(key, value),
                    None => model.remove(&key),
                };
            }
        }
        assert!(scan(&state, &[], &[255], false, drop).into_iter().eq(model.clone()));
        state.sync().unwrap();
    }
}

#[test]
fn a_device_reads_its_leaf_without_the_changes_of_its_neighbors() {
    const DEVICES: u64 = 20_000;
    let dir = tempfile::tempdir().unwrap();
    let change = |state: &SledState, devices: std::ops::Range<u64>, value: &'static [u8]| {
        write(state, &devices.map(|device| (key(device, b"s"), Some(value.into()))).collect());
        state.sync().unwrap();
    };
    change(&open_with_small_cache(dir.path()), 0..DEVICES, b"old");
    let state = open_with_small_cache(dir.path());
    let fragments = state.db.context.pagecache.fragment_count();

    let start = read_calls_of_this_thread();
    (0..50).for_each(|turn| change(&state, turn * 100..turn * 100 + 100, b"new"));
    let written = read_calls_of_this_thread();
    assert!((5_000..10_000).all(|device| state.get(&key(device, b"s")).unwrap().unwrap() == b"old"[..]));
    let reads = [written - start, read_calls_of_this_thread() - written];

    // Each leaf now has four changes on average.
    assert!(state.db.context.pagecache.fragment_count() > fragments + 4_500);
    assert!(reads.iter().all(|count| (4_000..9_000).contains(count)), "{reads:?}");
}

/// Returns a database without a thread that syncs it, which has these keys and has cached none of them.
fn cold_database(dir: &Path, keys: impl Iterator<Item = Vec<u8>>) -> sled::Db {
    let config = sled::Config::new().path(dir).flush_every_ms(None).cache_capacity(256);
    let db = config.open().unwrap();
    let mut batch = sled::Batch::default();
    keys.for_each(|key| batch.insert(key, b"old"));
    db.apply_batch(batch).unwrap();
    db.flush().unwrap();
    drop(db);
    wait_until_closed(dir).unwrap();
    config.open().unwrap()
}

#[test]
fn a_reader_does_not_wait_for_the_sync_of_a_changed_leaf() {
    let dir = tempfile::tempdir().unwrap();
    let db = cold_database(dir.path(), (0..100).map(|number| vec![number]));
    let (key, _, place) = db.first_in(&[50], &[60]).unwrap().unwrap();
    let mut batch = sled::Batch::default();
    batch.replace(key.clone(), Some(place.unwrap()), b"not on disk");
    db.apply_batch(batch).unwrap();
    assert_eq!(db.get(key).unwrap().unwrap(), b"not on disk");
    assert_eq!(memchr::memmem::find(&fs::read(dir.path().join("db")).unwrap(), b"not on disk"), None);
}

#[test]
fn lookups_and_replacements_are_right_although_the_leaf_has_changed_since_it_was_read() {
    const DEVICES: u64 = 2_000;
    let dir = tempfile::tempdir().unwrap();
    let item = |device: u64, number: u8| key(device, &[b's', number]);
    let keys = (0..DEVICES).flat_map(|device| (0..10).map(move |number| item(device, 20 * number)));
    let mut model: BTreeMap<_, _> = keys.map(|key| (key, b"old".to_vec())).collect();
    let db = cold_database(dir.path(), model.keys().cloned());
    let mut random = StdRng::seed_from_u64(123);
    let mut found = Vec::new();
    for turn in 0..banyan_testkit::form::size(60, 600_u32) {
        let mut batch = sled::Batch::default();
        for _ in 0..300 {
            let device = random.random_range(0..DEVICES);
            let (from, last) = (item(device, random.random()), item(device, u8::MAX));
            let first = db.first_in(&from, &last).unwrap();
            let expected = model.range(from..=last).next();
            assert!(
                first
                    .iter()
                    .map(|(key, value, _)| (&**key, &**value))
                    .eq(expected.map(|(k, v)| (&**k, &**v)))
            );
            found.extend(first);
        }
        for _ in 0..150 {
            // Many of these were read several batches ago.
            let (key, _, place) = found.swap_remove(random.random_range(0..found.len()));
            let value = turn.to_be_bytes().to_vec();
            if random.random_bool(0.6) {
                batch.replace(key.clone(), place, value.clone());
                model.insert(key.to_vec(), value);
            } else if random.random() {
                batch.remove(&key);
                model.remove(&*key);
            } else {
                let neighbor = [&key[..key.len() - 1], &[random.random()]].concat();
                batch.insert(neighbor.clone(), value.clone());
                model.insert(neighbor, value);
            }
        }
        db.apply_batch(batch).unwrap();
    }
    assert!(db.iter().map(Result::unwrap).map(|(key, value)| (key.to_vec(), value.to_vec())).eq(model));
}

/// `docs/capacity.md` relies on this ratio.
#[test]
fn a_year_of_blocks_needs_a_page_table_of_half_a_percent() {
    const BLOCK_BYTES: usize = 830;
    const BLOCKS: u64 = 365 * 96 / 64;
    const DEVICES: u64 = 30;
    let dir = tempfile::tempdir().unwrap();
    let state = open_with_small_cache(dir.path());
    for number in 0..BLOCKS {
        let rest = [b"iapplications\0m\0containers\0values\x01", &u64::to_be_bytes(64 * number)[..]].concat();
        let block = |device| (key(device, &rest).into(), vec![7; BLOCK_BYTES].into());
        state.write_packed(&(0..DEVICES).map(block).collect::<Vec<_>>()).unwrap();
    }
    state.sync().unwrap();
    assert_eq!(state.db.scan_prefix([BLOCK]).count() as u64, DEVICES * BLOCKS);
    assert_eq!(fs::read_dir(dir.path().join("blobs")).unwrap().count(), 0);
    let share = state.status().page_table_bytes as f64 / (DEVICES * BLOCKS * BLOCK_BYTES as u64) as f64;
    assert!(share < 0.005, "{share}");
}

#[test]
#[ignore = "gate"]
fn old_segments_that_are_more_than_half_full_are_compacted_too() {
    const KEPT: u8 = 80;
    let dir = tempfile::tempdir().unwrap();
    let state = open_with_small_cache(dir.path());
    let put = |key: [u8; 2], byte: u8, kib: usize| {
        write(&state, &[(key.into(), Some(vec![byte; kib << 10].into()))].into());
        state.sync().unwrap();
    };
    let used_segments = || {
        // A thread of another test can delay the count.
        let count = |_| {
            std::thread::sleep(Duration::from_millis(10));
            state.db.context.pagecache.unused_segments().unwrap()
        };
        let unused = (0..6_000).find_map(count).unwrap();
        fs::metadata(dir.path().join("db")).unwrap().len() as usize / segments::SEGMENT_BYTES - unused
    };
    for number in 0..KEPT {
        put([8, number], number, 256);
        put([9, 0], number, 150);
    }
    let before = used_segments();
    for turn in 0..=255 {
        put([9, 0], turn, 1_024);
        state.maintain(true).unwrap();
    }
    (0..40).for_each(|turn| put([9, 0], turn, 128));
    let after = used_segments();
    // The kept values would fill 41 segments.
    assert!(after < 52 && before > 52, "{before} segments, then {after}");
    assert!((0..KEPT).all(|number| state.get(&[8, number]).unwrap().unwrap() == vec![number; 256 << 10]));
}
