//! All processes are killed simultaneously during writes. After a restart, every acknowledged instance exists.
//!
//! `BANYAN_KILL_ALL_ROUNDS` sets the number of rounds (1, or 2 in the long form).

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::invariant::instances;
use cluster_tests::oracle::{Write, Writer, Writers, stored_within};
use cluster_tests::repeat::{Seed, value_of};
use rand::RngExt;

use crate::support::{application, busy, cluster};

const WRITERS: u64 = 8;

#[test]
#[ignore = "gate"]
fn killing_all_processes_loses_no_acknowledged_write() {
    let seed = Seed::of("kill_all::killing_all_processes_loses_no_acknowledged_write");
    let rounds = value_of("BANYAN_KILL_ALL_ROUNDS", banyan_testkit::form::size(1, 2));
    busy(Duration::from_secs(60 + 60 * rounds), || async {
        let mut cluster = cluster(Config::default()).await;
        let (device, collection) = application(&cluster, "measured").await;
        let mut rng = seed.rng(u64::MAX);
        let mut histories: Vec<Vec<Write>> = Vec::new();
        for round in 0..rounds {
            let writing = (round * WRITERS..(round + 1) * WRITERS).map(|number| {
                let device = cluster.device(device.from()).with_timeout(Duration::from_secs(2));
                Writer::new(number, device, &collection, seed.rng(number))
            });
            let running = Writers::start(writing, Duration::from_millis(20), Duration::ZERO);
            tokio::time::sleep(Duration::from_millis(rng.random_range(1_000..2_000))).await;
            cluster.kill_all();
            histories.extend(running.end().await);
            cluster.start_all();
            cluster.wait_ready().await;
            // Use a new device, because the old connections are broken.
            let mut reader = cluster.device(device.from());
            let stored = stored_within(&mut reader, &collection, Duration::from_secs(20)).await;
            let summary =
                instances::check(&histories, &stored).unwrap_or_else(|violations| panic!("{violations}"));
            eprintln!("round {round}: {summary:?}");
            assert!(summary.acknowledged > 0, "something was written before the kill");
        }
    });
}
