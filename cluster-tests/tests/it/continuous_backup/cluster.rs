//! Restores of a whole cluster from an archive in a directory.

use std::fs;
use std::time::{Duration, Instant};

use banyan_testkit::wait::eventually;
use cluster_tests::archive::{Archive, moment};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::oracle::{Writer, Writers};
use rand::{SeedableRng, rngs::StdRng};

use super::{LIMIT, QUICK, objects, values, write};
use crate::support::{application, beside, cluster};

#[test]
#[ignore = "extended: backup"]
fn an_interrupted_restore_has_the_tokens_and_values_of_its_time_and_issues_new_names() {
    beside(4 * LIMIT, || async {
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::in_directory(dir.path());
        let config = archive.shipping(QUICK, Config { keys: true, ..Config::single() });
        let old = cluster(config.clone()).await;
        // The epoch of this merge is higher than that of the next one, in the restored cluster.
        for (change, shard) in [("split", "4"), ("merge", "2")] {
            old.ctl(&["shard", change, shard, "--wait-s", "60"], 0).await.unwrap();
        }
        archive.shipped().await;
        let (mut device, collection) = application(&old, "meter").await;
        let mut names = vec![write(&mut device, &collection, "kept").await];
        old.ctl(&["token", "create", "--for", "/m2m/applications/early"], 0).await.unwrap();
        let at = moment().await;
        old.ctl(&["token", "create", "--for", "/m2m/applications/late"], 0).await.unwrap();
        names.push(write(&mut device, &collection, "lost").await);
        archive.shipped().await;
        drop(old);

        // The new cluster ships to the location that it is restored from.
        let mut new =
            Cluster::prepare(binaries::build(), archive.restoring(Some(at), Config { nodes: 3, ..config }));
        new.start_all();
        eventually(LIMIT, async || {
            new.node_log(0).contains("replica loaded").then_some(()).ok_or("nothing is loaded")
        })
        .await;
        new.kill_all();
        new.start_all();
        new.wait_ready().await;
        let tokens = new.ctl(&["token", "list"], 0).await.unwrap();
        assert!(tokens.contains("early") && !tokens.contains("late"), "{tokens}");
        assert!(new.ctl(&["status", "--here"], 0).await.unwrap().contains(&format!("as of {at}")));
        // Merges are rejected until the link index is complete again.
        eventually(LIMIT, async || {
            tokio::time::sleep(Duration::from_secs(1)).await;
            new.ctl(&["shard", "merge", "3", "--wait-s", "60"], 0).await
        })
        .await;
        let mut device = new.device(device.from());
        let name = write(&mut device, &collection, "new").await;
        assert!(names.iter().all(|earlier| *earlier < name), "{name} after {names:?}");
        assert_eq!(values(&mut device, &collection).await, ["kept", "new"]);

        let id = new.directory().await.unwrap().cluster;
        let second = Archive::in_directory(&dir.path().join(format!("{id:016x}")));
        second.shipped().await;
        assert!(archive.verify().await.error.unwrap().contains("archives of several clusters"));
        write(&mut device, &collection, "newer").await;
        second.shipped().await;
        drop(new);
        let third = cluster(second.restoring(None, Config::single())).await;
        assert_eq!(values(&mut third.device(device.from()), &collection).await, ["kept", "new", "newer"]);
    });
}

#[test]
fn a_damaged_object_is_named_with_the_latest_time_that_can_be_restored() {
    beside(3 * LIMIT, || async {
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::in_directory(dir.path());
        let old = cluster(archive.shipping(QUICK, Config::single())).await;
        let (mut device, collection) = application(&old, "meter").await;
        for value in ["first", &"x".repeat(50_000), "third"] {
            write(&mut device, &collection, value).await;
            archive.shipped().await;
        }
        drop(old);
        let segment =
            objects(dir.path(), "log").into_iter().max_by_key(|path| path.metadata().unwrap().len()).unwrap();
        let mut new = Cluster::prepare(binaries::build(), archive.restoring(None, Config::single()));
        let mut latest = None;
        for victim in [&objects(dir.path(), "snapshots")[0], &segment] {
            let name = victim.file_name().unwrap().to_str().unwrap();
            let whole = fs::read(victim).unwrap();
            let mut altered = whole.clone();
            altered[whole.len() / 2] ^= 1;
            for (content, why) in [
                (Some(&altered[..]), "is corrupt"),
                (Some(&whole[..whole.len() - 1]), "has"),
                (None, "is missing"),
            ] {
                content.map_or_else(|| fs::remove_file(victim), |bytes| fs::write(victim, bytes)).unwrap();
                let fault = format!("{name}: {why}");
                let verdict = archive.verify().await;
                assert!(verdict.error.is_some() && verdict.faults[0].contains(&fault), "{verdict:?}");
                latest = verdict.spans.last().map(|span| span.1);
                let remedy = latest.map_or("no time can be restored".to_owned(), |time| {
                    format!("can be restored is {time}")
                });
                let (status, log) = new.start_node_to_fail(0, LIMIT);
                assert!(status.code() == Some(1) && log.contains(&fault) && log.contains(&remedy), "{log}");
            }
            if *victim != segment {
                fs::write(victim, whole).unwrap();
            }
        }
        let new = cluster(archive.restoring(latest, Config::single())).await;
        assert_eq!(values(&mut new.device(device.from()), &collection).await, ["first"]);
    });
}

#[test]
#[ignore = "extended: backup"]
fn idle_shards_stay_asleep_and_restarts_need_no_new_snapshot() {
    beside(3 * LIMIT, || async {
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::in_directory(dir.path());
        let config = Config { shards: 16, edges: 1, hibernate_after_ms: Some(1_000), ..Config::default() };
        let mut cluster = cluster(archive.shipping("interval_ms = 500", config)).await;
        archive.shipped().await;
        cluster.wait_asleep(LIMIT).await;
        archive.shipped().await;
        let start = Instant::now();
        let before = objects(dir.path(), "log").len();
        tokio::time::sleep(Duration::from_secs(2)).await;
        let idle = objects(dir.path(), "log").split_off(before);
        assert!((1..=3 * (start.elapsed().as_millis() as usize / 500 + 2)).contains(&idle.len()), "{idle:?}");
        let smallest =
            idle.iter().filter_map(|path| Some(path.metadata().ok()?.len())).filter(|size| *size > 0).min();
        assert!(smallest.unwrap() < 200);
        cluster.wait_asleep(LIMIT).await;

        let snapshots = objects(dir.path(), "snapshots");
        let spans = archive.verify().await.spans.len();
        cluster.kill_all();
        cluster.start_all();
        cluster.wait_ready().await;
        archive.shipped().await;
        assert_eq!(
            (objects(dir.path(), "snapshots"), archive.verify().await.spans.len()),
            (snapshots, spans)
        );
    });
}

#[test]
#[ignore = "gate"]
fn a_node_that_takes_over_a_shard_continues_its_archived_log() {
    beside(3 * LIMIT, || async {
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::in_directory(dir.path());
        let config = Config { shards: 1, edges: 1, spares: 1, ..Config::default() };
        let mut old = cluster(archive.shipping("interval_ms = 3000", config)).await;
        let (mut device, collection) = application(&old, "meter").await;
        archive.shipped().await;
        old.start_node(3);
        old.wait_node(3).await;
        let leader = old.leader(device.from()).await;
        let writer = Writer::new(0, old.device(device.from()), &collection, StdRng::seed_from_u64(0));
        let writers = Writers::start([writer], Duration::from_millis(20), Duration::ZERO);
        old.ctl(&["node", "drain", old.node_rpc(leader), "--wait-s", "60"], 3).await.unwrap();
        old.transfer("/m2m/applications/meter", 3).await;
        writers.end().await;
        let stored = values(&mut device, &collection).await;
        archive.shipped().await;
        assert_eq!(archive.verify().await.spans.len(), 1);
        drop(old);
        let new = cluster(archive.restoring(None, Config::single())).await;
        assert_eq!(values(&mut new.device(device.from()), &collection).await, stored);
    });
}
