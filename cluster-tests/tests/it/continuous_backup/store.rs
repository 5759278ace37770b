//! Shipping to a real S3 server. `BANYAN_DISASTER_SECONDS` sets the time with faults before the cluster is destroyed.

use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::archive::moment;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::metrics::Metrics;
use cluster_tests::repeat::{Seed, value_of};
use cluster_tests::s3::{Condition, S3};
use cluster_tests::{binaries, chaos};

use super::{LIMIT, QUICK, values, write};
use crate::support::{alone, application, beside, cluster};

fn disaster(name: &'static str, condition: Condition) {
    let seed = Seed::of(name);
    let duration = Duration::from_secs(value_of("BANYAN_DISASTER_SECONDS", 35));
    alone(5 * LIMIT + duration, || async {
        let Some(s3) = S3::start().await else { return };
        s3.set(condition);
        chaos::destroy_and_restore(binaries::build(), &s3.archive(), duration, &seed).await;
    });
}

#[test]
#[ignore = "extended: backup"]
fn a_destroyed_cluster_is_restored() {
    disaster("continuous_backup::store::a_destroyed_cluster_is_restored", Condition::Healthy);
}

#[test]
#[ignore = "extended: backup"]
fn a_store_that_fails_a_third_of_its_requests_is_enough() {
    disaster(
        "continuous_backup::store::a_store_that_fails_a_third_of_its_requests_is_enough",
        Condition::Flaky,
    );
}

async fn metric(cluster: &Cluster, name: &str) -> f64 {
    let read = async || Metrics::read(&cluster.node_admins()[0]).await.map_err(|error| error.to_string());
    eventually(LIMIT, read).await.sum(&format!("banyan_backup_{name}")).expect("the metric exists")
}

async fn purged(cluster: &Cluster) -> u64 {
    let status = cluster.status(0).await.expect("the node responds");
    status.groups.iter().find(|group| group.group == 1).expect("the only shard").purged_index
}

#[test]
#[ignore = "extended: backup"]
fn an_unavailable_store_blocks_no_write_and_shipping_recovers() {
    beside(4 * LIMIT, || async {
        let Some(s3) = S3::start().await else { return };
        let archive = s3.archive();
        let short_log = Config {
            shards: 1,
            snapshot_after_entries: Some(10),
            log_keep_entries: Some(10),
            ..Config::single()
        };
        let old =
            cluster(archive.shipping(&format!("{QUICK}\nbacklog_bytes_max = 1000000"), short_log)).await;
        let (mut device, collection) = application(&old, "meter").await;
        archive.shipped().await;

        s3.set(Condition::Hanging);
        let mut during_outage = moment().await;
        for number in 1..=100 {
            write(&mut device, &collection, &number.to_string()).await;
            if number == 60 {
                during_outage = moment().await;
            }
        }
        eventually(LIMIT, async || (metric(&old, "lag_seconds").await > 3.0).then_some(()).ok_or("no lag"))
            .await;
        assert!(purged(&old).await < 10, "the unshipped entries are kept");
        s3.set(Condition::Healthy);
        archive.shipped().await;
        assert_eq!(archive.verify().await.spans.len(), 1, "the outage has left no gap");

        s3.set(Condition::Full);
        for _ in 0..100 {
            write(&mut device, &collection, &"x".repeat(20_000)).await;
        }
        eventually(LIMIT, async || (purged(&old).await > 150).then_some(()).ok_or("the backlog is kept"))
            .await;
        s3.set(Condition::Healthy);
        archive.shipped().await;
        assert_eq!(archive.verify().await.spans.len(), 2, "a new snapshot follows the dropped entries");
        assert!(metric(&old, "failures_total").await >= 2.0 && metric(&old, "gaps_total").await >= 1.0);
        drop(old);

        for (until, count) in [(Some(during_outage), 60), (None, 200)] {
            let new = cluster(archive.restoring(until, Config::single())).await;
            assert_eq!(values(&mut new.device(device.from()), &collection).await.len(), count);
        }
    });
}

#[test]
#[ignore = "extended: backup"]
fn a_pruned_archive_restores_its_oldest_time() {
    beside(3 * LIMIT, || async {
        let Some(s3) = S3::start().await else { return };
        let archive = s3.archive();
        let settings = format!("{QUICK}\nsnapshot_after_ms = 1000\nretention_ms = 3000");
        let old = cluster(archive.shipping(&settings, Config::single())).await;
        let (mut device, collection) = application(&old, "meter").await;
        let first = archive.shipped().await;
        let mut acknowledged = Vec::new();
        while old
            .node_log(0)
            .lines()
            .filter(|line| line.contains("archive pruned") && !line.ends_with("=0"))
            .count()
            < 3
        {
            write(&mut device, &collection, "value").await;
            acknowledged.push(moment().await);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        drop(old);
        let verdict = archive.verify().await;
        let [(from, until)] = verdict.spans[..] else { panic!("{verdict:?}") };
        assert!(verdict.error.is_none() && from > first && until.0 - from.0 >= 3_000, "{verdict:?}");
        let position = acknowledged.partition_point(|time| *time < from);
        let new = cluster(archive.restoring(Some(acknowledged[position]), Config::single())).await;
        assert_eq!(values(&mut new.device(device.from()), &collection).await.len(), position + 1);
    });
}
