//! A shard is split during writes and notifications, once without faults and once while its leader is killed. No
//! acknowledged instance is lost or duplicated, notifications arrive in order, and everything survives a restart of all
//! processes. A node that joins later has the same data as the others.
//!
//! `BANYAN_SPLITS` sets the number of splits (1, or 2 in the long form; every second one without faults).

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use banyan_model::path::Path;
use banyan_proto::v1::ShardInfo;
use cluster_tests::cluster::Config;
use cluster_tests::process::POLL;
use cluster_tests::repeat::{Seed, value_of};
use rand::RngExt;

use crate::shard_workload::{ShardWorkload, settled};
use crate::support::{alone_if_long, beside, cluster};

/// Timeout for the cluster to notice a killed node.
const TIMEOUT: Duration = Duration::from_secs(20);

fn holds(shard: &ShardInfo, collection: &str) -> bool {
    let below = collection.strip_prefix("/m2m").expect("a path of this SCL");
    (shard.first_slot..=shard.last_slot).contains(&Path::parse(below).expect("a valid path").slot().0)
}

#[test]
fn a_shard_split_only_delays_requests() {
    let seed = Seed::of("split::a_shard_split_only_delays_requests");
    let splits = value_of("BANYAN_SPLITS", banyan_testkit::form::size(1, 2));
    alone_if_long(Duration::from_secs(120 + 60 * splits), || async {
        let mut cluster = cluster(Config { shards: 1, spares: 1, ..Config::default() }).await;
        let mut workload = ShardWorkload::start(&cluster, "split", &seed).await;
        let collections = workload.collections();

        let mut rng = seed.rng(u64::MAX);
        for split in 0..splits {
            let before = settled(&cluster).await.shards;
            // Choose the shard with the most writers.
            let writers_of = |shard: &ShardInfo| collections.iter().filter(|path| holds(shard, path)).count();
            let shard = before.iter().max_by_key(|shard| writers_of(shard)).expect("there are shards");
            let number = shard.shard.to_string();
            let start = Instant::now();
            if split % 2 == 0 {
                workload.run_undisturbed(&cluster, &number).await;
            } else {
                let collection = collections.iter().find(|path| holds(shard, path)).expect("it has writers");
                let delay = Duration::from_millis(rng.random_range(0..2_000));
                workload.run_with_kill(&mut cluster, &number, collection, delay).await;
            }
            let after = settled(&cluster).await.shards;
            assert_eq!(after.len(), before.len() + 1, "one more");
            let new = after.iter().max_by_key(|shard| shard.shard).expect("there are shards");
            let set = |shard: &ShardInfo| shard.replicas.iter().copied().collect::<BTreeSet<_>>();
            assert_eq!(set(new), set(shard), "the new shard has the same replicas as the old one");
            let old = after.iter().find(|one| one.shard == shard.shard).expect("it is still there");
            assert_eq!((old.first_slot, new.last_slot), (shard.first_slot, shard.last_slot));
            assert_eq!(old.last_slot + 1, new.first_slot);
            eprintln!("split {split} took {:?}", start.elapsed());
            tokio::time::sleep(Duration::from_millis(500)).await;
        }

        workload.check(&mut cluster).await;
    });
}

#[test]
fn an_invalid_split_is_rejected_with_a_reason() {
    beside(Duration::from_secs(60), || async {
        let mut cluster = cluster(Config { shards: 2, keys: true, ..Config::default() }).await;
        let keys = (1_u64 << 32).to_string();
        for (words, why) in [
            (vec!["0"], "the metadata group has no slots"),
            (vec![keys.as_str()], "the key group has no slots"),
            (vec!["99"], "shard 99 does not exist"),
            (vec!["1", "--at", "ffffffffffffffff"], "the new shard's first slot must be between"),
        ] {
            let words = [&["shard", "split"], words.as_slice()].concat();
            let refused = cluster.ctl(&words, 0).await.expect_err("the split is rejected");
            assert!(refused.contains(why), "{refused}");
        }
        cluster.kill_node(2);
        let until = Instant::now() + TIMEOUT;
        // Wait until the other nodes notice that the killed node's connections have closed.
        while cluster.ctl(&["status"], 0).await.is_ok_and(|status| !status.contains("silent members: 1")) {
            assert!(Instant::now() < until, "the killed node is not reported as unresponsive");
            tokio::time::sleep(POLL).await;
        }
        // The killed node may have led the metadata group.
        while let refused = cluster.ctl(&["shard", "split", "1"], 0).await.expect_err("a replica is away")
            && !refused.contains("and is unreachable")
        {
            assert!(Instant::now() < until, "{refused}");
            tokio::time::sleep(POLL).await;
        }
    });
}
