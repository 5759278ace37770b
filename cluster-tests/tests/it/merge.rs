//! Shards are merged during writes and notifications, first without faults and then while a leader is killed. No
//! acknowledged instance is lost or duplicated, notifications arrive in order, and everything survives a restart of all
//! processes. A node that joins later has the same data as the others.
//!
//! `BANYAN_MERGES` sets the number of merges (2, or 3 in the long form; every third one without faults).

use std::time::{Duration, Instant};

use cluster_tests::cluster::Config;
use cluster_tests::repeat::{Seed, value_of};
use rand::RngExt;

use crate::shard_workload::{ShardWorkload, settled};
use crate::support::{alone_if_long, cluster};

#[test]
#[ignore = "gate"]
fn a_shard_merge_only_delays_requests() {
    let seed = Seed::of("merge::a_shard_merge_only_delays_requests");
    let merges = value_of("BANYAN_MERGES", banyan_testkit::form::size(2, 3));
    alone_if_long(Duration::from_secs(120 + 60 * merges), || async {
        let config = Config { shards: merges + 1, spares: 1, ..Config::default() };
        let mut cluster = cluster(config).await;
        let mut workload = ShardWorkload::start(&cluster, "merge", &seed).await;
        let collections = workload.collections();

        let mut rng = seed.rng(u64::MAX);
        for merge in 0..merges {
            let before = settled(&cluster).await;
            // Every shard except the first has a lower neighbor to merge with.
            let upper = &before.shards[rng.random_range(1..before.shards.len())];
            let number = upper.shard.to_string();
            let start = Instant::now();
            if merge % 3 == 0 {
                workload.run_undisturbed(&cluster, &number).await;
            } else {
                // Kill the leader of a shard that writers use, which is often one of the two being merged.
                let collection = &collections[rng.random_range(0..collections.len())];
                let delay = Duration::from_millis(rng.random_range(0..300));
                workload.run_with_kill(&mut cluster, &number, collection, delay).await;
            }
            let mut after = settled(&cluster).await;
            if after.shards.len() == before.shards.len() {
                eprintln!("merge {merge} was given up after {:?}", start.elapsed());
                let output = cluster.ctl(&["shard", "merge", &number, "--wait-s", "60"], 0).await;
                output.unwrap_or_else(|why| panic!("shard {number} is not merged: {why}"));
                after = settled(&cluster).await;
            }
            assert_eq!(after.shards.len() + 1, before.shards.len(), "one less");
            assert!(after.shards.iter().any(|shard| shard.last_slot == upper.last_slot));
            eprintln!("merge {merge} took {:?}", start.elapsed());
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        // The number of a removed shard is not reused.
        let output = cluster.ctl(&["shard", "split", "1", "--wait-s", "60"], 0).await;
        eprint!("{}", output.unwrap_or_else(|why| panic!("shard 1 is not split: {why}")));
        let split = settled(&cluster).await;
        assert_eq!(split.shards.iter().map(|shard| shard.shard).max(), Some(merges + 2));

        workload.check(&mut cluster).await;
    });
}
