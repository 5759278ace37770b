//! The bytes that the state writes for each create in full containers. The number hardly depends on the machine, so a
//! change that increases write amplification fails here. Alone in its file, because it counts the writes of the whole
//! process.

use std::fs;
use std::time::Duration;

use banyan_storage::{Batch, Config, GroupId, Store};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};

const CONTAINERS: u8 = 16;
/// Instances that a container keeps, and new ones in each round of the writer.
const KEPT: u64 = 100;
const NEW: u64 = 4;
/// Size of an instance in bytes.
const INSTANCE: usize = 330;

/// 10 % above the measured value.
const WRITTEN_MAX: u64 = 2_400;

fn written() -> u64 {
    let counts = fs::read_to_string("/proc/self/io").expect("Linux counts what a process writes");
    let written = counts.lines().find_map(|line| line.strip_prefix("wchar: "));
    written.and_then(|bytes| bytes.parse().ok()).expect("a number")
}

#[test]
fn a_create_writes_no_more_bytes_than_before() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let config = Config { write_behind: Duration::from_secs(60), ..Config::default() };
    let store = Store::open(&dir.path().join("store"), config).expect("a store");
    let state = store.state(GroupId(1));
    let mut random = StdRng::seed_from_u64(1);
    let key = |container: u8, number: u64| {
        [format!("{container:02}/applications/meter/containers/data").as_bytes(), &number.to_be_bytes()]
            .concat()
    };
    let mut round = |first: u64| {
        let mut batch = Batch::default();
        for container in 0..CONTAINERS {
            for number in first..first + NEW {
                let mut instance = vec![0; INSTANCE];
                random.fill_bytes(&mut instance);
                batch.put(key(container, number), instance.into(), true);
                if let Some(oldest) = number.checked_sub(KEPT) {
                    batch.delete(key(container, oldest));
                }
            }
            let count = Bytes::copy_from_slice(&random.random::<[u8; 40]>());
            batch.put(format!("{container:02}").into(), count, false);
        }
        state.commit(batch);
        state.make_durable().expect("the disk works");
    };
    let full = KEPT + NEW;
    let rounds = 60;
    (0..full).step_by(4).for_each(&mut round);
    let before = written();
    (full..full + rounds * NEW).step_by(4).for_each(&mut round);
    let each = (written() - before) / (rounds * NEW * u64::from(CONTAINERS));
    println!("{each} bytes per create");
    assert!(each <= WRITTEN_MAX, "{each} bytes per create, the limit is {WRITTEN_MAX}");
}
