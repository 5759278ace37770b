//! Tests of the state file on a dedicated file system, which is slow and can simulate a power cut.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::sync::mpsc::channel;
use std::time::Duration;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::SledState;
use crate::engine::{Change, StateEngine};

const VERSION: &[u8] = b"version";

/// A mounted image; dropping it unmounts it.
struct MountedImage {
    dir: tempfile::TempDir,
}

impl MountedImage {
    /// Returns `None` where a tool is missing, or tests may not mount anything.
    fn new() -> Option<MountedImage> {
        let mounted = MountedImage { dir: tempfile::tempdir().unwrap() };
        let setup = mounted.sh("truncate -s 128M image && mkfs.ext4 -q -F image && mkdir now cut");
        // Frequent commits by the file system would hide missing syncs.
        match setup.and_then(|()| mounted.sh("mount -t ext4 -o loop,commit=300 image now")) {
            Ok(()) => Some(mounted),
            Err(reason) => {
                banyan_testkit::skip::report("loop", reason);
                None
            }
        }
    }

    fn sh(&self, script: &str) -> Result<(), String> {
        let mut command = Command::new("sh");
        let output =
            command.args(["-c", script]).current_dir(&self.dir).stdin(Stdio::null()).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        if output.status.success() { Ok(()) } else { Err(format!("{script}: {}", error.trim())) }
    }

    fn open(&self, dir: &str) -> SledState {
        SledState::open(&self.dir.path().join(dir).join("state"), &crate::Config::default()).unwrap()
    }

    /// Mounts a point-in-time copy of the image, which has only the data that reached the disk.
    fn cut_power(&self) {
        // A copy that was made during a write differs from the image.
        let copied = (0..100).any(|_| self.sh("cp image copy && cmp image copy").is_ok());
        assert!(copied, "the image cannot be copied, or is always being written");
        self.sh("mount -t ext4 -o loop copy cut").unwrap();
    }
}

impl Drop for MountedImage {
    fn drop(&mut self) {
        // After a failed test the state may still be open.
        let _ = self.sh("umount -l cut; umount -l now");
    }
}

/// Repeatedly overwrites the same keys, also writes new ones, and records the version in which each was written.
struct Writer {
    rng: StdRng,
    version: u64,
    written: BTreeMap<Vec<u8>, u64>,
}

impl Writer {
    fn new() -> Writer {
        Writer { rng: StdRng::seed_from_u64(7), version: 0, written: BTreeMap::new() }
    }

    fn write(&mut self, state: &SledState, rows: usize, keys: u32) {
        self.version += 1;
        let mut batch = BTreeMap::from([(VERSION.to_vec(), self.value(8))]);
        for _ in 0..rows {
            let keys = if self.rng.random_ratio(1, 3) { 64 } else { keys };
            let key = self.rng.random_range(0..keys);
            let length = self.rng.random_range(20..700);
            batch.insert(key.to_be_bytes().to_vec(), self.value(length));
        }
        let changes = batch.iter().map(|(key, value)| Change { key, value: Some(value), new: false });
        state.write(&mut { changes }).unwrap();
        self.written.extend(batch.into_keys().map(|key| (key, self.version)));
    }

    fn value(&self, length: usize) -> Bytes {
        let mut value = self.version.to_be_bytes().to_vec();
        value.resize(length, 7);
        value.into()
    }
}

fn version(state: &SledState, key: &[u8]) -> u64 {
    state.get(key).unwrap().map_or(0, |value| u64::from_be_bytes(*value.first_chunk().unwrap()))
}

#[test]
#[ignore = "extended: disks"]
fn a_power_cut_between_two_syncs_leaves_no_old_values() {
    let Some(mounted) = MountedImage::new() else { return };
    let state = mounted.open("now");
    let mut writer = Writer::new();
    for round in 1..=10 {
        for _ in 0..60 {
            writer.write(&state, 60, 2_000 * round);
        }
        mounted.cut_power();
        let cut = mounted.open("cut");
        let newest_version = version(&cut, VERSION);
        let old = writer
            .written
            .iter()
            .filter(|(key, written)| **written <= newest_version && version(&cut, key) != **written);
        assert_eq!(old.count(), 0, "keys with old values in version {newest_version} of {}", writer.version);
        drop(cut);
        mounted.sh("umount cut").unwrap();
        state.sync().unwrap();
    }
}

/// Enough rounds to have a chance of exposing a deadlock, which takes ten to forty rounds to appear.
const ROUNDS: u32 = 15;

#[test]
#[ignore = "extended: disks"]
fn many_writes_to_a_slow_disk_do_not_hang() {
    let Some(mounted) = MountedImage::new() else { return };
    let (state, mut writer, (end, ended)) = (mounted.open("now"), Writer::new(), channel());
    std::thread::spawn(move || {
        for round in 1..=ROUNDS {
            for _ in 0..1_200 {
                writer.write(&state, 9, 200 * round);
            }
            state.sync().unwrap();
            end.send(round).unwrap();
        }
    });
    let mut rounds = 0;
    while rounds < ROUNDS {
        rounds = ended
            .recv_timeout(Duration::from_secs(60))
            .unwrap_or_else(|error| panic!("after {rounds}: {error}"));
    }
}
