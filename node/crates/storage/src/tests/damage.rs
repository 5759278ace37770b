//! Corrupts bytes in a closed data directory. Acknowledged data must then be unchanged, or the directory must be
//! rejected, or reading it must fail.

use std::fs;
use std::path::PathBuf;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::Batch;

const GROUPS: u64 = 3;
const ENTRIES: u64 = 1_500;

fn entry(group: u64, index: u64) -> Bytes {
    let length = 40 + (index * 37 + group * 11) % 700;
    (0..length).map(|at| (at * 31 + index * 7 + group) as u8).collect::<Vec<u8>>().into()
}

fn row(group: u64, number: u64) -> (Vec<u8>, Bytes) {
    let key = [group.to_be_bytes(), number.to_be_bytes()].concat();
    let long = if number.is_multiple_of(100) { 9_000 } else { 60 };
    (key, vec![(number * 13 + group) as u8; long].into())
}

fn vote(group: u64) -> Bytes {
    vec![group as u8; 24].into()
}

/// Creates a data directory with some data, and closes it if `closes`.
fn folder(dir: &Path, closes: bool) -> Option<Store> {
    let store = Store::open(dir, small()).unwrap();
    for from in (0..ENTRIES).step_by(20) {
        for group in 1..=GROUPS {
            let log = store.log(GroupId(group));
            append(&log, (from..from + 20).map(|index| (index, entry(group, index))).collect()).unwrap();
            block_on(log.put_meta("vote", vote(group))).unwrap();
            let mut batch = Batch::default();
            for number in from..from + 20 {
                let (key, value) = row(group, number);
                batch.put(key, value, true);
            }
            store.state(GroupId(group)).commit(batch);
            store.state(GroupId(group)).make_durable().unwrap();
        }
    }
    if closes {
        store.close().unwrap();
        return None;
    }
    // This records the last batch and the last round in the other engine.
    block_on(store.log(GroupId(1)).put_meta("vote", vote(1))).unwrap();
    store.state(GroupId(1)).make_durable().unwrap();
    Some(store)
}

/// Opens a data directory and compares its data: `Ok` if everything is there or an error is reported, `Err` with the
/// data that is silently missing.
fn look(dir: &Path) -> Result<&'static str, String> {
    let store = match Store::open(dir, small()) {
        Ok(store) => store,
        Err(_) => return Ok("rejected"),
    };
    for group in 1..=GROUPS {
        let log = store.log(GroupId(group));
        if log.get_meta("vote") != Some(vote(group)) {
            return Err(format!("the vote of group {group} is {:?}", log.get_meta("vote")));
        }
        if log.bounds().last != Some(ENTRIES - 1) {
            return Err(format!("the log of group {group} ends at {:?}", log.bounds().last));
        }
        let mut next = 0;
        while next < ENTRIES {
            let Ok(entries) = log.read(next, ENTRIES, 1 << 16) else {
                return Ok("reported by a log read");
            };
            if entries.is_empty() {
                return Err(format!("the log of group {group} has nothing at {next}"));
            }
            for (index, found) in entries {
                if index != next || found != entry(group, index) {
                    return Err(format!("entry {next} of group {group} differs"));
                }
                next += 1;
            }
        }
        let mut seen = Vec::new();
        let scanned = store.state(GroupId(group)).view().scan(
            &group.to_be_bytes(),
            &(group + 1).to_be_bytes(),
            false,
            &mut |key, value| {
                seen.push((key.to_vec(), Bytes::copy_from_slice(value)));
                ControlFlow::Continue(())
            },
        );
        if scanned.is_err() {
            return Ok("reported by a state read");
        }
        let wanted: Vec<_> = (0..ENTRIES).map(|number| row(group, number)).collect();
        if seen != wanted {
            return Err(format!("the state of group {group} has {} of {} rows", seen.len(), wanted.len()));
        }
    }
    Ok("harmless")
}

fn files(dir: &Path, into: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { files(&path, into) } else { into.push(path) }
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

#[test]
fn changed_bytes_are_never_served_silently() {
    let count: u64 = std::env::var("BANYAN_FLIPS")
        .ok()
        .and_then(|n| n.parse().ok())
        .unwrap_or(banyan_testkit::form::size(3, 60));
    for closes in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let origin = dir.path().join("origin");
        let kept = dir.path().join("kept");
        let running = folder(&origin, closes);
        copy(&origin, &kept);
        drop(running);
        let mut found: BTreeMap<String, u64> = BTreeMap::new();
        let mut silent = Vec::new();
        for seed in 0..count {
            let mut rng = StdRng::seed_from_u64(seed);
            let damaged = dir.path().join("damaged");
            copy(&kept, &damaged);
            let mut all = Vec::new();
            files(&damaged, &mut all);
            all.retain(|file| fs::metadata(file).unwrap().len() > 0 && !file.ends_with("lock"));
            all.sort();
            let file = &all[rng.random_range(0..all.len())];
            let mut bytes = fs::read(file).unwrap();
            // Only bytes that were written.
            let used = bytes.iter().rposition(|byte| *byte != 0).map_or(bytes.len(), |last| last + 1);
            let at = rng.random_range(0..used);
            let length = if rng.random_bool(0.7) { 1 } else { 512.min(used - at) };
            for byte in &mut bytes[at..at + length] {
                *byte ^= rng.random_range(1..=255u8);
            }
            fs::write(file, bytes).unwrap();
            let name = file.strip_prefix(&damaged).unwrap().to_string_lossy().into_owned();
            let part = name.split('/').next().unwrap_or_default().to_owned();
            match look(&damaged) {
                Ok(what) => *found.entry(format!("{part}: {what}")).or_default() += 1,
                Err(what) => silent
                    .push(format!("seed {seed}, closed {closes}, {name} {at}+{length} of {used}: {what}")),
            }
            fs::remove_dir_all(&damaged).unwrap();
        }
        eprintln!("closed {closes}: {found:?}, silent {}", silent.len());
        assert!(silent.is_empty(), "{found:?}\n{}", silent.join("\n"));
    }
}
