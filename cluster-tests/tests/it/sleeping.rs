//! Idle shards sleep without clients noticing: the first request succeeds, resources expire on time, and a leader that
//! dies while its shard sleeps is replaced.

use std::time::{Duration, Instant};

use banyan_model::Timestamp;
use banyan_testkit::wait::eventually;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::metrics::Metrics;

use crate::support::{application, beside, cluster, create_all, expect};

const SHARDS: u64 = 4;
const WITHIN: Duration = Duration::from_secs(20);

#[test]
#[ignore = "gate"]
fn clients_do_not_notice_that_a_shard_sleeps() {
    beside(Duration::from_secs(150), || async {
        // Periodic checks without subscriptions must not keep shards awake.
        let config = Config {
            shards: SHARDS,
            hibernate_after_ms: Some(600),
            rights_check_ms: Some(200),
            ..Config::default()
        };
        let mut cluster = cluster(config).await;
        let (mut device, collection) = application(&cluster, "sleeper").await;
        cluster.wait_asleep(WITHIN).await;
        let mut took = Vec::new();
        for round in 0..3 {
            device.switch_edge();
            let start = Instant::now();
            expect("write", 201, device.create(&collection, &body::content_instance(None, "1")).await);
            took.push(start.elapsed());
            cluster.wait_asleep(WITHIN).await;
            let reply = expect("read", 200, device.retrieve(&format!("{collection}/latest")).await);
            assert_eq!(
                body::element(reply.text(), "currentNrOfInstances"),
                None,
                "round {round}: an instance"
            );
            cluster.wait_asleep(WITHIN).await;
        }
        eprintln!("the first write into a sleeping shard took {took:?}");

        check_expiry_while_asleep(&cluster, &collection).await;

        cluster.wait_asleep(WITHIN).await;
        let leader = cluster.leader(&collection).await;
        cluster.kill_node(leader);
        let start = Instant::now();
        let mut device = device.with_timeout(WITHIN);
        expect("write", 201, device.create(&collection, &body::content_instance(None, "2")).await);
        eprintln!("{:?} after the kill of a leader that slept", start.elapsed());
        cluster.start_node(leader);
        cluster.wait_node(leader).await;
        cluster.wait_asleep(WITHIN).await;
    });
}

#[test]
#[ignore = "gate"]
fn discoveries_and_lists_wake_only_the_shard_of_scl_base() {
    beside(Duration::from_secs(150), || async {
        const MANY_SHARDS: u64 = 24;
        const APPLICATIONS: usize = 40;
        let config = Config { shards: MANY_SHARDS, hibernate_after_ms: Some(2_000), ..Config::default() };
        let mut cluster = cluster(config).await;
        let names = (0..APPLICATIONS).map(|n| body::application(&format!("meter{n}"), None));
        create_all(&cluster, "/m2m", "/m2m/applications", names).await;
        cluster.wait_asleep(WITHIN).await;

        let mut device = cluster.device("/m2m").with_timeout(WITHIN);
        let mut ask_all_shards = async || {
            let discovery = "/m2m/discovery?searchPrefix=/m2m/applications";
            for target in [discovery, "/m2m/applications"] {
                let reply = expect(target, 200, device.retrieve(target).await);
                assert_eq!(reply.text().matches("/m2m/applications/meter").count(), APPLICATIONS, "{target}");
            }
            expect("an address of no SCL", 404, device.retrieve("/nobody/applications").await);
        };
        ask_all_shards().await;
        let asleep = cluster.asleep().await;
        // The link index lookup wakes one more shard.
        assert!(asleep >= 3 * (MANY_SHARDS - 2), "{asleep} replicas sleep");

        // Kill a node that does not lead sclBase's shard, so that its shards are queried before they have new leaders.
        cluster.wait_asleep(WITHIN).await;
        let other = (cluster.leader("/m2m").await + 1) % 3;
        cluster.kill_node(other);
        ask_all_shards().await;
    });
}

/// A container in the same subtree expires while its shard sleeps, so that an entry is applied without a request.
async fn check_expiry_while_asleep(cluster: &Cluster, collection: &str) {
    let containers = collection.strip_suffix("/data/contentInstances").expect("of the container `data`");
    let owner = containers.strip_suffix("/containers").expect("below an application");
    let mut device = cluster.device(owner);
    let due = Timestamp(banyan_program::clock::now_ms() + 5_000);
    let open = r#"m2m:id="brief">"#;
    let expires = format!("{open}<m2m:expirationTime>{due}</m2m:expirationTime>");
    let brief = body::container("brief", None, None).replace(open, &expires);
    expect("a container that expires", 201, device.create(containers, &brief).await);
    cluster.wait_asleep(WITHIN).await;
    let shard = cluster.shard(collection).await;
    let before = applied(cluster, shard).await;
    eventually(WITHIN, async || {
        (applied(cluster, shard).await != before).then_some(()).ok_or("nothing expires in a sleeping shard")
    })
    .await;
    expect("the expired container", 404, device.retrieve(&format!("{containers}/brief")).await);
}

async fn applied(cluster: &Cluster, shard: u64) -> u64 {
    let mut applied = 0.0f64;
    for admin in cluster.node_admins() {
        let metrics = Metrics::read(&admin).await.expect("the metrics");
        let groups = metrics.by_label("banyan_group_applied_index", "group");
        applied = applied.max(groups[&shard.to_string()]);
    }
    applied as u64
}
