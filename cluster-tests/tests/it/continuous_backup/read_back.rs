//! The cluster notices what its archive lacks, and repairs it.

use std::fs;

use banyan_model::Timestamp;
use banyan_testkit::wait::eventually;
use cluster_tests::archive::{Archive, moment};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::metrics::Metrics;

use super::{LIMIT, QUICK, objects, status, values, write};
use crate::support::{application, beside, cluster, waiting};

/// Waits until the status reports no problem, and a restorable time from now on.
async fn restorable(cluster: &Cluster) -> Timestamp {
    let now = moment().await;
    eventually(LIMIT, async || {
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        let status = status(cluster).await;
        let until = status["backup"]["restorable_until"].as_str().and_then(Timestamp::parse);
        until
            .filter(|until| *until >= now && status["recovery_problems"][0].is_null())
            .ok_or(status["backup"].clone())
    })
    .await
}

async fn metric(cluster: &Cluster, node: usize, name: &str) -> f64 {
    let metrics = Metrics::read(&cluster.node_admins()[node]).await.expect("the node responds");
    metrics.sum(&format!("banyan_backup_{name}")).expect("the metric exists")
}

#[test]
#[ignore = "gate"]
fn a_lost_segment_and_a_damaged_snapshot_are_reported_and_repaired() {
    beside(4 * LIMIT, || async {
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::in_directory(dir.path());
        let old = cluster(archive.shipping(QUICK, Config { shards: 2, edges: 1, ..Config::default() })).await;
        let (mut device, collection) = application(&old, "meter").await;
        restorable(&old).await;
        let large = "x".repeat(50_000);
        write(&mut device, &collection, &large).await;
        restorable(&old).await;

        let size = |path: &std::path::PathBuf| path.metadata().map_or(0, |file| file.len());
        let segment = objects(dir.path(), "log").into_iter().max_by_key(size).unwrap();
        fs::remove_file(&segment).unwrap();
        write(&mut device, &collection, "second").await;
        let reported = async |path: &std::path::Path, why: &str| {
            let fault = format!("{}: {why}", path.file_name().unwrap().to_str().unwrap());
            let is_logged = || (0..3).any(|node| old.node_log(node).contains(&fault));
            eventually(LIMIT, async || is_logged().then_some(()).ok_or(&fault)).await;
        };
        reported(&segment, "is missing").await;
        restorable(&old).await;

        let snapshot = objects(dir.path(), "snapshots").pop().unwrap();
        let mut bytes = fs::read(&snapshot).unwrap();
        bytes[20] ^= 1;
        fs::write(&snapshot, bytes).unwrap();
        reported(&snapshot, "is corrupt").await;
        let until = restorable(&old).await;
        let gaps = futures_util::future::join_all((0..3).map(|node| metric(&old, node, "gaps_total"))).await;
        assert!(gaps.iter().sum::<f64>() >= 2.0, "{gaps:?}");
        drop(old);
        let new = cluster(archive.restoring(Some(until), Config::single())).await;
        assert_eq!(values(&mut new.device(device.from()), &collection).await, [&large, "second"]);
    });
}

#[test]
#[ignore = "extended: backup"]
fn a_directory_that_the_nodes_do_not_share_is_reported() {
    waiting(3 * LIMIT, || async {
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::in_directory(&dir.path().join("mount"));
        let config = archive.shipping(QUICK, Config { shards: 6, edges: 0, ..Config::default() });
        let mut cluster = Cluster::prepare(binaries::build(), config);
        for node in 0..3 {
            let file = cluster.folder().join(format!("node-{node}.toml"));
            fs::write(&file, fs::read_to_string(&file).unwrap().replace("/mount", &format!("/disk-{node}")))
                .unwrap();
        }
        cluster.start_all();
        cluster.wait_ready().await;
        for node in 0..3 {
            eventually(LIMIT, async || {
                (metric(&cluster, node, "problems").await > 0.0).then_some(()).ok_or("none")
            })
            .await;
        }
        let text = cluster.ctl(&["status"], 0).await.unwrap();
        assert!(text.contains("attention backup: the archive receives nothing from shard"), "{text}");
    });
}
