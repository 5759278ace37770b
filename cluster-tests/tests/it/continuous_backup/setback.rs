//! Restores after the clocks of all nodes were ahead and have been corrected.

use banyan_model::Timestamp;
use banyan_testkit::wait::eventually;
use cluster_tests::archive::{Archive, moment};
use cluster_tests::cluster::Config;
use cluster_tests::s3::S3;

use super::{LIMIT, QUICK, values, write};
use crate::support::{application, beside, cluster};
use crate::wrong_clock::set_clocks;

async fn restore_after_repair(archive: Archive, ahead_s: i64) {
    let mut old =
        cluster(archive.shipping(QUICK, Config { disks: true, shards: 1, ..Config::default() })).await;
    let (mut device, collection) = application(&old, "meter").await;
    write(&mut device, &collection, "before").await;
    archive.shipped().await;
    set_clocks(&old, ahead_s).await;
    write(&mut device, &collection, "misdated").await;
    let future = Timestamp(moment().await.0 + (ahead_s + 1) * 1_000);
    let future_end =
        async || archive.verify().await.spans.pop().map(|span| span.1).filter(|end| *end > future);
    let misdated =
        eventually(LIMIT, async || future_end().await.ok_or_else(|| format!("{future} is not shipped")))
            .await;
    set_clocks(&old, 0).await;
    old.ctl(&["shard", "repair-time", "1"], 0).await.expect("a repair");
    write(&mut device, &collection, "after").await;
    eventually(LIMIT, async || future_end().await.map_or(Ok(()), |end| Err(format!("{end} is listed"))))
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
