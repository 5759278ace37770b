//! Measures the memory that a process uses for the instances of a container.

use std::{fs, time::Duration};

use banyan_storage::{Batch, Config, GroupId, Store};
use bytes::Bytes;

/// Size of an instance in bytes.
pub(crate) const INSTANCE: usize = 330;

fn resident() -> u64 {
    let status = fs::read_to_string("/proc/self/status").expect("Linux reports the size of a process");
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB"));
    kib.and_then(|kib| kib.trim().parse::<u64>().ok()).expect("a number") << 10
}

/// Writes `new` instances in each round, and returns the growth of the process's resident memory in bytes.
pub(crate) fn growth(config: Config, rounds: u64, new: u64) -> u64 {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let config = Config { write_behind: Duration::from_secs(60), ..config };
    let store = Store::open(&dir.path().join("store"), config).expect("a store");
    let state = store.state(GroupId(1));
    let before = resident();
    for round in 0..rounds {
        let mut batch = Batch::default();
        for number in round * new..(round + 1) * new {
            let key = [b"applications/meter/containers/data".as_slice(), &number.to_be_bytes()].concat();
            batch.put(key, Bytes::from(vec![7; INSTANCE]), true);
        }
        state.commit(batch);
        state.make_durable().expect("the disk works");
    }
    resident() - before
}
