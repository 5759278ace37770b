//! Restores after the clocks of all nodes were ahead and have been corrected.

use banyan_model::Timestamp;
use banyan_testkit::wait::eventually;
use cluster_tests::archive::{Archive, moment};
use cluster_tests::binaries::{self, Binaries};
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::s3::S3;

use super::{LIMIT, QUICK, values, write};
use crate::support::{application, beside, cluster};
use crate::wrong_clock::set_clocks;

async fn restore_after_repair(archive: Archive, ahead_s: i64) {
    let mut old =
        cluster(archive.shipping(QUICK, Config { disks: true, shards: 1, ..Config::default() })).await;
    let (mut device, collection) = application(&old, "meter").await;
    write(&mut device, &collection, "before").await;
    let start = archive.shipped().await;
    set_clocks(&old, ahead_s).await;
    write(&mut device, &collection, "misdated").await;
    let future = Timestamp(moment().await.0 + (ahead_s + 1) * 1_000);
    let misdated = verified_until(&archive, future, false).await;
    set_clocks(&old, 0).await;
    old.ctl(&["shard", "repair-time", "1"], 0).await.expect("a repair");
    write(&mut device, &collection, "after").await;
    let limit = Timestamp(start.0 + (ahead_s - 60) * 1_000);
    eventually(LIMIT, async || match archive.verify().await.spans.pop() {
        Some((_, end)) if end > limit => Err(format!("{end} is listed")),
        _ => Ok(()),
    })
    .await;
    archive.shipped().await;
    let restore = ["restore", "/m2m/applications/meter", "--at", &misdated.to_string(), "--dry-run"];
    let error = old.ctl(&restore, 0).await.expect_err("the time is ambiguous");
    let (_, location) = error.split_once("use the location ").expect(&error);
    let earlier = Archive { place: location.trim().into(), ..archive.clone() };
    old.kill_all();

    let new = cluster(archive.restoring(None, Config::single())).await;
    assert_eq!(values(&mut new.device(device.from()), &collection).await, ["before", "misdated", "after"]);
    assert_eq!(earlier.verify().await.error, None);
    let new = cluster(earlier.restoring(Some(misdated), Config::single())).await;
    assert_eq!(values(&mut new.device(device.from()), &collection).await, ["before", "misdated"]);
}

#[test]
#[ignore = "extended: backup"]
fn a_directory_has_the_writes_from_after_the_repair() {
    beside(4 * LIMIT, || async {
        let dir = tempfile::tempdir().unwrap();
        restore_after_repair(Archive::in_directory(dir.path()), 86_400).await;
    });
}

#[test]
#[ignore = "extended: backup"]
fn a_bucket_has_the_writes_from_after_the_repair() {
    beside(4 * LIMIT, || async {
        let Some(s3) = S3::start().await else { return };
        // S3 rejects the requests of a clock that is wrong by more than 15 minutes.
        restore_after_repair(s3.archive(), 600).await;
    });
}

/// Waits until an archive can be restored to a time, and has or lacks faults. Returns its latest time.
async fn verified_until(archive: &Archive, time: Timestamp, has_faults: bool) -> Timestamp {
    eventually(LIMIT, async || {
        let verdict = archive.verify().await;
        let end = verdict.spans.last().map(|span| span.1);
        end.filter(|end| *end > time && verdict.faults.is_empty() != has_faults)
            .ok_or_else(|| format!("{verdict:?}"))
    })
    .await
}

async fn restore_without_record(previous: &Binaries, restarts: bool) {
    const AHEAD_S: i64 = 600;
    let dir = tempfile::tempdir().expect("a directory");
    let archive = Archive::in_directory(dir.path());
    let config = archive.shipping(QUICK, Config { disks: true, shards: 1, ..Config::single() });
    let mut old = Cluster::start(previous, config).await;
    let (mut device, collection) = application(&old, "meter").await;
    write(&mut device, &collection, "before").await;
    let start = archive.shipped().await;
    old.disk(0).set_clock_ahead(AHEAD_S);
    let ahead = verified_until(&archive, Timestamp(start.0 + AHEAD_S * 1_000), false).await;
    write(&mut device, &collection, "misdated").await;
    verified_until(&archive, ahead, false).await;
    if restarts {
        old.kill_node(0);
    }
    old.disk(0).set_clock_ahead(0);
    if restarts {
        old.start_node(0);
        old.wait_ready().await;
    }
    write(&mut device, &collection, "after").await;
    let shipped = verified_until(&archive, moment().await, true).await;
    let end = verified_until(&archive, shipped, true).await;
    old.kill_all();

    let mut stale = Cluster::prepare(binaries::build(), archive.restoring(None, Config::single()));
    let (_, error) = stale.start_node_to_fail(0, LIMIT);
    assert!(error.contains("was set back; name a time up to"), "{error}");
    let new = cluster(archive.restoring(Some(end), Config::single())).await;
    assert_eq!(values(&mut new.device(device.from()), &collection).await, ["before", "misdated", "after"]);
}

#[test]
#[ignore = "extended: previous-release"]
fn a_setback_under_release_0_4_0_is_reported_with_a_time_that_has_all_writes() {
    let Some(previous) = binaries::released("0.4.0") else { return };
    beside(4 * LIMIT, || async {
        restore_without_record(&previous, true).await;
        restore_without_record(&previous, false).await;
    });
}
