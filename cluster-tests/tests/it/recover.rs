//! Two of three nodes are lost permanently. The remaining node reports what may be lost and continues with all its
//! data, and the two lost nodes cannot return and form their own cluster.

use std::time::{Duration, Instant};

use banyan_testkit::wait::eventually;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::subscriber::contents;

use crate::support::{application, beside, cluster, expect};

const SERVES_WITHIN: Duration = Duration::from_secs(20);
const EXIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Creates applications in several shards, each with an instance; returns the paths of their collections.
async fn populate(cluster: &Cluster) -> Vec<(Device, String)> {
    let mut all = Vec::new();
    for number in 0..8 {
        let (mut device, instances) = application(cluster, &format!("meter{number}")).await;
        expect("a write", 201, device.create(&instances, &body::content_instance(None, "kept")).await);
        all.push((device, instances));
    }
    all
}

/// Returns the newest instance once the collection can be read again.
async fn newest(device: &mut Device, instances: &str) -> String {
    eventually(SERVES_WITHIN, async || match device.retrieve(&format!("{instances}/latest")).await {
        Ok(reply) if reply.status == 200 => Ok(contents(reply.text()).concat()),
        other => Err(format!("{instances} does not answer: {other:?}")),
    })
    .await
}

async fn expect_refusal(cluster: &Cluster, words: &[&str], node: usize, why: &str) {
    let output = cluster.ctl(words, node).await.expect_err("it must be refused");
    assert!(output.contains(why), "{words:?}: {output}");
}

#[test]
#[ignore = "gate"]
fn one_of_three_nodes_recovers_and_the_lost_two_cannot_return() {
    beside(Duration::from_secs(180), || async {
        let config = Config { keys: true, spares: 1, hibernate_after_ms: Some(0), ..Config::default() };
        let mut cluster = cluster(config).await;
        let mut meters = populate(&cluster).await;
        let addresses = [0, 1, 2].map(|node| cluster.node_rpc(node).to_owned());
        let [left, one, other] = &addresses;
        let recover = ["recover", "--lost", one, "--lost", other, "--yes"];
        expect_refusal(&cluster, &recover, 0, "still responds, so it is not lost").await;

        // Writes that the two nodes acknowledge while the third is down exist only there.
        let before = last_entries(&cluster).await;
        cluster.kill_node(0);
        let (device, instances) = &mut meters[0];
        let until = Instant::now() + SERVES_WITHIN;
        let text = body::content_instance(None, "known to the lost");
        while !device.create(instances, &text).await.is_ok_and(|reply| reply.status == 201) {
            assert!(Instant::now() < until, "two of three are a majority");
        }
        cluster.kill_node(1);
        cluster.kill_node(2);
        cluster.start_node(0);
        eventually(SERVES_WITHIN, async || match cluster.status(0).await {
            Ok(status) if status.groups.len() >= before.len() => Ok(()),
            _ => Err("it answers without a majority"),
        })
        .await;

        let output = cluster.ctl(&["recover"], 0).await.expect("a read-only report");
        for expected in ["NO QUORUM", "directory", "shard 1", "keys", left, "any writes acknowledged after"] {
            assert!(output.contains(expected), "{expected} is not in\n{output}");
        }
        expect_refusal(&cluster, &["recover", "--lost", one, "--yes"], 0, "is also unresponsive").await;
        expect_refusal(&cluster, &["recover", "--lost", one, "--lost", other], 0, "pass --yes").await;
        let start = Instant::now();
        let output = cluster.ctl(&recover, 0).await.unwrap_or_else(|why| panic!("not recovered: {why}"));
        eprintln!("recovered in {:?}:\n{output}", start.elapsed());
        let after = last_entries(&cluster).await;
        assert!(after.iter().zip(&before).all(|(now, then)| now > then), "{after:?} after {before:?}");

        for (device, instances) in &mut meters {
            assert_eq!(
                newest(device, instances).await,
                "kept",
                "only writes unique to the lost nodes are missing: {instances}"
            );
            let reply = device.create(instances, &body::content_instance(None, "new")).await;
            expect("a write again", 201, reply);
        }

        // The two lost nodes form the old quorum, and could acknowledge writes that no other node ever sees.
        cluster.start_node(1);
        cluster.start_node(2);
        for node in [1, 2] {
            assert!(!cluster.wait_for_exit(node, EXIT_TIMEOUT).success(), "node-{node} may not come back");
            let log = cluster.node_log(node);
            assert!(log.contains("was removed from the cluster"), "{log}");
        }
        let output = cluster.ctl(&recover, 0).await.expect("recovery is idempotent");
        assert!(output.contains("nothing to recover"), "{output}");

        // A new node gets its share, so that everything has two replicas again.
        cluster.start_node(3);
        cluster.wait_node(3).await;
        eventually(SERVES_WITHIN, async || {
            let state = cluster.directory().await.expect("the cluster is initialized");
            let mut shards = state.shards.iter().chain(&state.keys);
            let replicated = shards.all(|shard| shard.replicas.len() == 2 && !shard.moving);
            replicated.then_some(()).ok_or_else(|| format!("replicas were not recreated: {state:?}"))
        })
        .await;
        for (device, instances) in &mut meters {
            assert_eq!(newest(device, instances).await, "new", "{instances}");
        }
    });
}

/// Returns the last log index of each group on the first node.
async fn last_entries(cluster: &Cluster) -> Vec<u64> {
    let status = cluster.status(0).await.expect("it runs");
    status.groups.iter().map(|group| group.last_log_index).collect()
}
