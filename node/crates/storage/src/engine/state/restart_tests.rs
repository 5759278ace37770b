//! Checkpoints, and the verification of what a restart does not read.

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::compact_tests::{open, scan, write};
use super::*;

fn bytes_read_by_this_thread() -> u64 {
    fs::read_to_string("/proc/thread-self/io").unwrap().split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[test]
fn a_checkpoint_that_is_taken_during_writes_loses_none_of_them() {
    let dir = tempfile::tempdir().unwrap();
    let mut random = StdRng::seed_from_u64(121);
    let mut model = BTreeMap::new();
    let mut state = open(dir.path());
    for _ in 0..banyan_testkit::form::size(3, 20) {
        let pages = &state.db.context.pagecache;
        let start = pages.log.stable_offset();
        std::thread::scope(|scope| {
            let checkpoint = scope.spawn(|| {
                let pause = || std::thread::sleep(Duration::from_millis(1));
                while pages.log.stable_offset() < start + (2 << 20) {
                    pause();
                }
                let mut unpublished = pages.checkpoint().unwrap();
                while let Some(checkpoint) = pages.publish(unpublished).unwrap() {
                    unpublished = checkpoint;
                    pause();
                }
            });
            while !checkpoint.is_finished() {
                let first = random.random_range(0..8_000_u32);
                let keys = (first..).step_by([1, 1, 23][random.random_range(0..3)]).take(200);
                let value = random.random_bool(0.6).then(|| Bytes::from(vec![random.random(); 700]));
                let changes = keys.map(|key| (key.to_be_bytes().to_vec(), value.clone())).collect();
                write(&state, &changes);
                model.extend(changes);
            }
        });
        state.sync().unwrap();
        drop(state);
        state = open(dir.path());
        let expected = model.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
        assert!(scan(&state, &[], &[255], false, drop).into_iter().eq(expected));
    }
}

#[test]
#[ignore = "gate"]
fn a_restart_reads_only_the_end_of_the_file_and_the_rest_is_verified_later() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(dir.path());
    let value = |key: u8| Bytes::from(vec![key; 1 << 20]);
    for key in 100..230 {
        write(&state, &[(vec![key], Some(value(key)))].into());
        state.sync().unwrap();
        state.maintain(true).unwrap();
    }
    drop(state);
    let file = File::options().read(true).write(true).open(dir.path().join("db")).unwrap();
    let bytes = fs::read(dir.path().join("db")).unwrap();
    for place in memchr::memmem::find_iter(&bytes, &value(150)[..CHUNK_BYTES]) {
        file.write_all_at(&[0], place as u64 + 100).unwrap();
    }

    let before = bytes_read_by_this_thread();
    let state = open(dir.path());
    let read = bytes_read_by_this_thread() - before;
    assert!(read < 70 << 20, "{read} of {} bytes", bytes.len());
    assert!(state.get(&[120]).unwrap() == Some(value(120)));
    assert!((0..50).any(|_| state.maintain(true).is_err()));
    assert!(state.get(&[150]).is_err());
}

#[test]
fn the_file_is_checked_only_after_the_previous_handle_has_finished_writing() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()));
    let file = File::options().read(true).write(true).open(dir.path().join("db")).unwrap();
    file.lock().unwrap();
    let mut header = [0; 4];
    file.read_exact_at(&mut header, 0).unwrap();
    file.write_all_at(&header.map(|byte| !byte), 0).unwrap();
    std::thread::scope(|scope| {
        let reopened = scope.spawn(|| SledState::open(dir.path(), &crate::Config::default()).map(drop));
        std::thread::sleep(Duration::from_millis(200));
        file.write_all_at(&header, 0).unwrap();
        file.unlock().unwrap();
        reopened.join().unwrap().unwrap();
    });
}
