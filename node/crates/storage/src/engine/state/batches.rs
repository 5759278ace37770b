//! Tests of batches that change many keys of few leaves.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::SledState;
use crate::engine::{Change, StateEngine};

type Rows = BTreeMap<Vec<u8>, Bytes>;

fn write(state: &SledState, changes: &BTreeMap<Vec<u8>, Option<Bytes>>) {
    let mut changes = changes.iter().map(|(key, value)| Change { key, value: value.as_ref(), new: false });
    state.write(&mut changes).unwrap();
}

fn rows(state: &SledState, reverse: bool) -> Vec<(Vec<u8>, Bytes)> {
    let mut rows = Vec::new();
    state
        .scan(&[], &[255], reverse, &mut |key, value| {
            rows.push((key.to_vec(), Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        })
        .unwrap();
    rows
}

fn check(state: &SledState, expected: &Rows, round: usize) {
    let expected: Vec<_> = expected.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
    assert!(rows(state, false) == expected, "a forward scan returns the wrong rows after batch {round}");
    assert!(
        rows(state, true).into_iter().rev().eq(expected),
        "a reverse scan returns the wrong rows after batch {round}"
    );
}

#[test]
fn batches_of_any_shape_leave_the_rows_that_they_wrote() {
    let mut rng = StdRng::seed_from_u64(57);
    let rounds = banyan_testkit::form::size(25, 60);
    for _ in 0..banyan_testkit::form::size(1, 6) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        let mut state = SledState::open(&path, &crate::Config::default()).unwrap();
        let mut expected = Rows::new();
        for round in 0..rounds {
            let mut changes = BTreeMap::new();
            for _ in 0..rng.random_range(1..6) {
                let container = rng.random_range(0..4_u32);
                let first = rng.random_range(0..2_000_u32);
                let deletes = rng.random_range(0..3) == 0;
                let step = rng.random_range(1..4_usize);
                for number in (first..first + rng.random_range(1..400)).step_by(step) {
                    // Keys of different lengths with a common prefix, like resource keys.
                    let mut key =
                        [&container.to_be_bytes()[..], b"container/", &number.to_be_bytes()].concat();
                    key.extend(std::iter::repeat_n(b'x', number as usize % 30));
                    let bytes = if number % 97 == 0 { 9_000 } else { rng.random_range(0..300) };
                    let value = Bytes::from(vec![rng.random::<u8>(); bytes]);
                    changes.insert(key, (!deletes).then_some(value));
                }
            }
            write(&state, &changes);
            for (key, value) in changes {
                match value {
                    Some(value) => expected.insert(key, value),
                    None => expected.remove(&key),
                };
            }
            check(&state, &expected, round);
            if round % 20 == 19 {
                state.sync().unwrap();
                drop(state);
                state = SledState::open(&path, &crate::Config::default()).unwrap();
                check(&state, &expected, round);
            }
        }
        let all = expected.keys().map(|key| (key.clone(), None)).collect();
        write(&state, &all);
        check(&state, &Rows::new(), rounds);
    }
}

#[test]
fn a_container_that_keeps_its_newest_instances_leaves_no_empty_leaves() {
    const KEPT: u64 = 200;
    const NEW: u64 = 25;
    let dir = tempfile::tempdir().unwrap();
    let state = SledState::open(&dir.path().join("state"), &crate::Config::default()).unwrap();
    let key = |number: u64| [b"container/".as_slice(), &number.to_be_bytes()].concat();
    let leaves = |state: &SledState| format!("{:?}", state.db).matches("Leaf").count();
    let mut most = 0;
    for round in 0..banyan_testkit::form::size(100, 400) {
        let first = round * NEW;
        let mut changes: BTreeMap<_, _> =
            (first..first + NEW).map(|number| (key(number), Some(Bytes::from(vec![7; 300])))).collect();
        changes
            .extend((first.saturating_sub(KEPT)..first.saturating_sub(KEPT - NEW)).map(|n| (key(n), None)));
        changes.insert(b"container".to_vec(), Some(first.to_be_bytes().to_vec().into()));
        write(&state, &changes);
        if round > 20 {
            most = most.max(leaves(&state));
        }
    }
    assert!((10..40).contains(&most), "{most} leaves for {KEPT} instances");
}

#[test]
#[ignore = "gate"]
fn the_file_shrinks_after_a_large_deletion_and_is_then_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let state = SledState::open(dir.path(), &crate::Config::default()).unwrap();
    let change = |numbers: std::ops::Range<u32>, value: Option<Bytes>| {
        for start in numbers.step_by(1_000) {
            let keys = (start..start + 1_000).map(|key| key.to_be_bytes().to_vec());
            write(&state, &keys.map(|key| (key, value.clone())).collect());
            state.sync().unwrap();
        }
    };
    let file = || std::fs::metadata(dir.path().join("db")).unwrap();
    change(0..32_000, Some(vec![7; 1_000].into()));
    let full_bytes = file().len();
    change(0..27_000, None);
    // sled frees a segment once later ones are complete.
    change(32_000..34_000, Some(vec![8; 1_000].into()));
    // sled starts to shrink the file after two seconds without a write.
    let is_settled = |_| {
        let before = file().modified().unwrap();
        std::thread::sleep(std::time::Duration::from_secs(3));
        file().modified().unwrap() == before && file().len() < full_bytes / 2
    };
    assert!((0..15).any(is_settled), "{} of {full_bytes} bytes", file().len());
    assert_eq!(rows(&state, false).len(), 7_000);
}
