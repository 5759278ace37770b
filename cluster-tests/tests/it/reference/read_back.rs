//! The check of an archive in an object store, at the default intervals.

use std::time::Duration;

use banyan_model::Timestamp;
use banyan_testkit::wait::eventually;
use cluster_tests::archive::moment;
use cluster_tests::reference::Installation;
use cluster_tests::s3::S3;

use super::failover::{ctl_json, production};
use super::forwarding::wait_for_readings;
use crate::support::waiting;

/// The promise of docs/disaster-recovery.md.
const REPORTED_WITHIN: Duration = Duration::from_secs(300);
const DATA: &str = "/m2m/applications/meter/containers/http";

/// Waits until the status reports no problem, and a restorable time from now on.
async fn restorable(site: &Installation) -> Timestamp {
    let now = moment().await;
    eventually(REPORTED_WITHIN, async || {
        tokio::time::sleep(Duration::from_secs(3)).await;
        let status = ctl_json(site, "status");
        let until = status["backup"]["restorable_until"].as_str().and_then(Timestamp::parse);
        until
            .filter(|until| *until >= now && status["recovery_problems"][0].is_null())
            .ok_or(status["backup"].clone())
    })
    .await
}

#[test]
#[ignore = "extended: backup"]
fn a_missing_and_a_damaged_object_are_reported_and_replaced() {
    waiting(3 * REPORTED_WITHIN, || async {
        let Some(s3) = S3::start().await else { return };
        let archive = s3.archive();
        let site = production(Some(archive.clone())).await;
        let meter = site.application("meter");
        archive.shipped().await;
        let large = cluster_tests::body::random_text(&mut rand::rng(), 100_000);
        meter.post(&format!("{DATA}/readings"), 1).await.expect(201);
        let instance = cluster_tests::body::content_instance(None, &large);
        meter.post("/m2m/applications/meter/containers/coap/contentInstances", instance).await.expect(201);
        archive.shipped().await;

        let objects = s3.objects("scl").await;
        let largest = |directory: &str| {
            objects.iter().filter(|(path, _)| path.contains(directory)).max_by_key(|(_, size)| *size).unwrap()
        };
        let (segment, (snapshot, size)) = (&largest("/log/").0, largest("/snapshots/"));
        s3.overwrite(segment, None).await;
        s3.overwrite(snapshot, Some(&vec![0; *size as usize / 2])).await;
        meter.post(&format!("{DATA}/readings"), 2).await.expect(201);
        let start = std::time::Instant::now();
        eventually(REPORTED_WITHIN, async || {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let logs: String = site.nodes.iter().map(|node| node.log()).collect();
            let is_named = |path: &str| logs.contains(path.rsplit('/').next().unwrap());
            (is_named(segment) && is_named(snapshot))
                .then_some(())
                .ok_or_else(|| format!("{segment} and {snapshot} are not reported"))
        })
        .await;
        let reported = start.elapsed();
        let until = restorable(&site).await;
        eprintln!("reported after {reported:?}, restorable after {:?}", start.elapsed());

        let settings =
            format!("restore = {:?}\nrestore_until = '{until}'\nrestore_read_only = true", archive.place);
        let mut copy = site.init_copy(&settings).await;
        drop(site);
        copy.start_cluster().await;
        wait_for_readings(&meter.at(&copy.edges[0]), DATA, &[1, 2]).await;
    });
}
