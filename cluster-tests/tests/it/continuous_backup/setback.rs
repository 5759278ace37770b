//! Restores after the clocks of all nodes were ahead and have been corrected.

use banyan_testkit::wait::eventually;
use cluster_tests::archive::Archive;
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
    let start = archive.shipped().await;
    set_clocks(&old, ahead_s).await;
    write(&mut device, &collection, "misdated").await;
    let lists_future = async |is_expected: bool| {
        let spans = archive.verify().await.spans;
        let is_listed = spans.iter().any(|(_, until)| until.0 > start.0 + (ahead_s - 60) * 1_000);
        if is_listed == is_expected { Ok(()) } else { Err(format!("{spans:?}")) }
    };
    eventually(LIMIT, async || lists_future(true).await).await;
    set_clocks(&old, 0).await;
    old.ctl(&["shard", "repair-time", "1"], 0).await.expect("a repair");
    write(&mut device, &collection, "after").await;
    eventually(LIMIT, async || lists_future(false).await).await;
    archive.shipped().await;
    old.kill_all();

    let new = cluster(archive.restoring(None, Config::single())).await;
    assert_eq!(values(&mut new.device(device.from()), &collection).await, ["before", "misdated", "after"]);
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
