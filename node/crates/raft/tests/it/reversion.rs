//! A follower whose data directory is replaced by an older copy is reported and repaired.

use std::process;

use banyan_raft::{Config, internal::log_reversions};

use crate::cluster::{Cluster, no_elections, until};
use crate::write_all;

async fn restore_an_older_copy(config: fn(&mut Config), needs_snapshot: bool) {
    let mut cluster = Cluster::of_three(config).await;
    let mut written = write_all(&cluster, 1, 1..10).await;
    let (leader, [restored, other]) = cluster.followers().await;
    cluster.close(restored).await;
    let copy = tempfile::tempdir().unwrap();
    let data = cluster.dirs[&restored].path().join("data");
    assert!(process::Command::new("cp").arg("-a").arg(data).arg(copy.path()).status().unwrap().success());
    cluster.open(restored).await;
    cluster.link_all();
    written.extend(write_all(&cluster, 1, 10..100).await);
    cluster.agree_on(&written).await;
    assert_eq!(log_reversions(&cluster.nodes[&leader].groups), 0, "a restart is no reversion");
    if needs_snapshot {
        let is_purged = || cluster.nodes[&leader].group.status().purged_index > Some(30);
        until("the log to be purged", || async { is_purged().then_some(()) }).await;
    }

    cluster.close(restored).await;
    cluster.dirs.insert(restored, copy);
    cluster.open(restored).await;
    cluster.link_all();
    cluster.agree_on(&written).await;
    assert!(log_reversions(&cluster.nodes[&leader].groups) > 0);
    cluster.close(other).await;
    written.extend(write_all(&cluster, 1, 100..110).await);
    cluster.agree_on(&written).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_copy_catches_up_from_the_log() {
    restore_an_older_copy(no_elections, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_copy_catches_up_from_a_snapshot() {
    let short_log = |config: &mut Config| {
        no_elections(config);
        config.snapshot_after_entries = 20;
        config.log_keep_entries = 10;
    };
    restore_an_older_copy(short_log, true).await;
}
