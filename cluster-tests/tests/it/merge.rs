//! Shards are merged during writes and notifications, first without faults and then while a leader is killed. No
//! acknowledged instance is lost or duplicated, notifications arrive in order, and everything survives a restart of all
//! processes. A node that joins later has the same data as the others.
//!
//! `BANYAN_MERGES` sets the number of merges (2, or 3 in the long form; every third one without faults).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use banyan_model::{Entity, deferred};
use banyan_testkit::wait::eventually;
use bytes::Bytes;
use cluster_tests::cluster::Config;
use cluster_tests::repeat::{Seed, value_of};
use cluster_tests::{body, fake};
use http_body_util::Empty;
use parking_lot::Mutex;
use rand::RngExt;

use crate::shard_workload::{ShardWorkload, settled};
use crate::support::{alone_if_long, application, beside, cluster, expect};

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

/// An SCL deduplicates retries by their correlationID, which depends on the shard that accepted the request.
#[test]
#[ignore = "gate"]
fn a_stored_request_keeps_its_id_through_a_merge_a_split_and_another_merge() {
    beside(Duration::from_secs(180), || async {
        let cluster = cluster(Config { shards: 1, ..Config::default() }).await;
        let remote = UnavailableScl::start().await;
        let (sender, _) = application(&cluster, "sender").await;
        let slot = deferred::home(&Entity(sender.from().to_owned())).path().slot().0;
        let shard = async |words: &[&str]| {
            let output = cluster.ctl(&[&["shard"], words, &["--wait-s", "60"]].concat(), 0).await;
            output.unwrap_or_else(|why| panic!("{words:?}: {why}"));
            settled(&cluster).await;
        };
        // Only the first request for an SCL is attempted, so each request has an SCL of its own.
        let send = async |scl: &str| {
            let registration = body::scl(scl, &format!("http://{}/{scl}", remote.server.authority));
            let mut owner = cluster.device(&format!("/m2m/scls/{scl}"));
            expect("register", 201, owner.create("/m2m/scls", &registration).await);
            let headers = [("x-etsi-correlationid", scl), ("x-etsi-rcat", "3"), ("x-etsi-trpdt", "PT1H")];
            let target = format!("/{scl}/applications/old");
            expect(
                "store",
                202,
                cluster.device(sender.from()).request("DELETE", &target, &headers, b"").await,
            );
        };

        shard(&["split", "1", "--at", &format!("{slot:016x}")]).await;
        send("first").await;
        shard(&["merge", "2"]).await;
        send("second").await;
        let before = remote.take_ids(2).await;
        assert!(before.values().all(|ids| ids.len() == 1), "{before:?}");

        shard(&["split", "1", "--at", &format!("{:016x}", slot + 1)]).await;
        shard(&["merge", "3"]).await;
        // These attempts may be older than the merge.
        assert_eq!(remote.take_ids(2).await, before);
        assert_eq!(remote.take_ids(2).await, before);
    });
}

/// The correlationIDs that each path has received.
type Ids = BTreeMap<String, BTreeSet<http::HeaderValue>>;

/// A server that responds with 503, so that its requests are repeated.
struct UnavailableScl {
    server: fake::Server,
    ids: Arc<Mutex<Ids>>,
}

impl UnavailableScl {
    async fn start() -> UnavailableScl {
        let ids = Arc::<Mutex<Ids>>::default();
        let received = Arc::clone(&ids);
        let server = fake::Server::start(move |request| {
            let id = request.headers()["x-etsi-correlationid"].clone();
            received.lock().entry(request.uri().path().to_owned()).or_default().insert(id);
            let response = http::Response::builder().status(503).body(Empty::<Bytes>::new());
            std::future::ready(response.expect("the response is valid"))
        });
        UnavailableScl { server: server.await, ids }
    }

    /// Waits until this many paths have received a request since the last call.
    async fn take_ids(&self, paths: usize) -> Ids {
        eventually(Duration::from_secs(30), async || {
            let mut ids = self.ids.lock();
            if ids.len() < paths { Err(format!("only {ids:?}")) } else { Ok(std::mem::take(&mut *ids)) }
        })
        .await
    }
}
