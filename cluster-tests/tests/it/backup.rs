//! A backup is taken while the cluster serves requests. A new cluster of a different size is restored from it, even
//! though its initial members are killed while they load the data.
//!
//! `BANYAN_RESTORE_KILLS` sets the number of kills (1, or 4 in the long form).

use std::fs;
use std::path::Path;
use std::process::Output;
use std::time::{Duration, Instant};

use banyan_testkit::wait::eventually;
use cluster_tests::binaries;
use cluster_tests::body;
use cluster_tests::bucket::{BUCKET, Bucket};
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::oracle::{Answer, Write, Writer, Writers, stored_within};
use cluster_tests::repeat::{Seed, value_of};
use cluster_tests::subscriber::Subscriber;
use rand::RngExt;

use crate::support::{application, beside, cluster, expect};

const WRITERS: u64 = 4;
const OWNER: &str = "/m2m/applications/owner";
const LIMIT: Duration = Duration::from_secs(30);

fn ctl(arguments: &[&str]) -> Output {
    let mut command = binaries::banyan();
    command.arg("ctl").args(arguments).output().expect("it can be run")
}

/// Runs a `banyan ctl` command that must succeed, and returns its output.
fn output_of(arguments: &[&str]) -> String {
    let output = ctl(arguments);
    let stdout = String::from_utf8_lossy(&output.stdout);
    let why = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {stdout}{why}");
    stdout.into_owned()
}

fn path(dir: &Path) -> &str {
    dir.to_str().expect("temporary directories have names in UTF-8")
}

/// Creates resources of several types in several shards; returns their paths.
async fn populate(owner: &mut Device, subscriber: &Subscriber) -> Vec<String> {
    let flags = ["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"];
    let own = [body::permission("own", &flags, &[OWNER])];
    let group = format!(
        r#"<m2m:group xmlns:m2m="http://uri.etsi.org/m2m" m2m:id="all"><m2m:memberType>MIXED</m2m:memberType><m2m:members><reference>{OWNER}/containers/c</reference></m2m:members></m2m:group>"#
    );
    let instances = format!("{OWNER}/containers/c/contentInstances");
    let mut resources = vec![
        ("/m2m/applications".to_owned(), body::application("owner", None)),
        (format!("{OWNER}/accessRights"), body::access_right(Some("r"), &own, &own)),
        (
            format!("{OWNER}/containers"),
            body::container("c", Some(&format!("{OWNER}/accessRights/r")), Some(50)),
        ),
        (format!("{OWNER}/groups"), group),
        (format!("{instances}/subscriptions"), body::subscription("s", &subscriber.contact("/owner"))),
    ];
    for number in 0..20 {
        let id = format!("i{number}");
        resources.push((instances.clone(), body::content_instance(Some(&id), &format!("value {number}"))));
    }
    for number in 0..12 {
        resources.push(("/m2m/applications".to_owned(), body::application(&format!("meter{number}"), None)));
    }
    for (at, xml) in resources {
        expect(&at, 201, owner.create(&at, &xml).await);
    }
    let mut paths: Vec<String> =
        ["", "/accessRights/r", "/containers/c", "/groups/all"].map(|below| format!("{OWNER}{below}")).into();
    paths.extend([instances.clone(), format!("{instances}/i7"), format!("{instances}/subscriptions/s")]);
    paths
}

/// Returns the representations without the edges' addresses, which differ between clusters.
async fn representations(cluster: &Cluster, device: &mut Device, paths: &[String]) -> Vec<String> {
    let mut representations = Vec::new();
    for path in paths {
        let reply = expect(path, 200, device.retrieve(path).await);
        let text =
            cluster.edges().iter().fold(reply.text().to_owned(), |text, edge| text.replace(edge, "EDGE"));
        representations.push(text);
    }
    for number in 0..12 {
        let meter = format!("/m2m/applications/meter{number}");
        let mut device = cluster.device(&meter);
        representations.push(expect(&meter, 200, device.retrieve(&meter).await).text().to_owned());
    }
    representations
}

/// Checks that the stored instances are a prefix of each writer's history that includes every write acknowledged before
/// `start`.
fn check(histories: &[Vec<Write>], stored: &[String], start: Instant) {
    for (writer, history) in histories.iter().enumerate() {
        let own = format!("w{writer}-");
        let own_contents: Vec<&String> = stored.iter().filter(|content| content.starts_with(&own)).collect();
        let expected: Vec<&String> =
            history.iter().map(|write| &write.content).take(own_contents.len()).collect();
        assert_eq!(own_contents, expected, "a prefix of writer {writer}'s history");
        let before =
            history.iter().filter(|write| write.answer == Answer::Acknowledged && write.answered_at < start);
        let before = before.count();
        assert!(
            own_contents.len() >= before,
            "writer {writer}: {} of {before} are there",
            own_contents.len()
        );
    }
}

/// Checks that the restored cluster has all resources, accepts writes and sends notifications.
async fn check_restored(
    cluster: &Cluster,
    (paths, before): (&[String], &[String]),
    (histories, collection, start): (&[Vec<Write>], &str, Instant),
    subscriber: &Subscriber,
) {
    let mut owner = cluster.device(OWNER);
    assert_eq!(representations(cluster, &mut owner, paths).await, before);
    let mut measured = cluster.device("/m2m/applications/measured");
    let stored = stored_within(&mut measured, collection, LIMIT).await;
    check(histories, &stored, start);
    let tokens = output_of(&["token", "list", "--node", cluster.node_rpc(0)]);
    assert!(tokens.contains("/m2m/applications/measured"), "the key group was restored: {tokens}");

    let text = format!("from {}", cluster.node_rpc(0));
    let instances = format!("{OWNER}/containers/c/contentInstances");
    expect("a write", 201, owner.create(&instances, &body::content_instance(None, &text)).await);
    let result = subscriber
        .wait("/owner", LIMIT, |all| all.iter().any(|notify| notify.contents().contains(&text)))
        .await;
    assert!(result.is_ok(), "the restored subscription is notified of {text}");
    let reply = expect("the new one", 200, owner.retrieve(&format!("{instances}/latest")).await);
    assert_eq!(cluster_tests::subscriber::contents(reply.text()), [text]);
}

#[test]
#[ignore = "gate"]
fn a_backup_taken_during_writes_restores_clusters_of_other_sizes() {
    let seed = Seed::of("backup::a_backup_taken_during_writes_restores_clusters_of_other_sizes");
    let kills = value_of("BANYAN_RESTORE_KILLS", banyan_testkit::form::size(1, 4));
    beside(Duration::from_secs(300 + 10 * kills), || async {
        let mut rng = seed.rng(u64::MAX);
        let dir = tempfile::tempdir().expect("the temporary directory can be written");
        let backup = dir.path().join("backup");
        let subscriber = Subscriber::start().await;
        let mut old = cluster(Config { keys: true, ..Config::default() }).await;
        let (device, collection) = application(&old, "measured").await;
        let mut owner = old.device(OWNER);
        let paths = populate(&mut owner, &subscriber).await;
        output_of(&["token", "create", "--for", device.from(), "--node", old.node_rpc(0)]);
        let notified = subscriber
            .wait("/owner", LIMIT, |all| {
                all.iter().any(|notify| notify.contents().contains(&"value 19".to_owned()))
            })
            .await;
        assert!(notified.is_ok(), "everything was notified");
        let before = representations(&old, &mut owner, &paths).await;
        let old_cluster =
            old.status(0).await.expect("a response").node.expect("the status identifies the node").cluster;

        let writing = (0..WRITERS)
            .map(|number| Writer::new(number, old.device(device.from()), &collection, seed.rng(number)));
        let running = Writers::start(writing, Duration::from_millis(20), Duration::ZERO);
        tokio::time::sleep(Duration::from_millis(700)).await;
        let start = Instant::now();
        let node = old.node_rpc(1).to_owned();
        let name = path(&backup).to_owned();
        let output = tokio::task::spawn_blocking(move || output_of(&["backup", &name, "--node", &node]));
        let output = output.await.expect("it does not panic");
        let end = Instant::now();
        eprintln!("backup under writes took {:?}\n{output}", end - start);
        tokio::time::sleep(Duration::from_millis(300)).await;
        let histories = running.end().await;
        let meanwhile = |write: &&Write| {
            write.answer == Answer::Acknowledged && (start..end).contains(&write.answered_at)
        };
        assert!(histories.iter().flatten().any(|write| meanwhile(&write)), "writes continued");
        let sound = format!("{output}\nThe backup is complete and intact.\n");
        assert_eq!(output_of(&["verify", path(&backup)]), sound);
        let second_backup = ctl(&["backup", path(&backup), "--node", old.node_rpc(0)]);
        assert!(!second_backup.status.success(), "a backup is not overwritten");
        old.kill_all();
        drop(old);

        let restored = Config { keys: true, restore: Some(backup.clone()), ..Config::default() };
        let stored_before = (paths.as_slice(), before.as_slice());
        let writes = (histories.as_slice(), collection.as_str(), start);
        for nodes in [1, 3] {
            let mut new = Cluster::prepare(binaries::build(), Config { nodes, edges: 1, ..restored.clone() });
            for _ in 0..kills {
                // Kill at a random time between opening the backup and loading the last replica. Each initial member
                // may have reached a different point.
                new.start_all();
                tokio::time::sleep(Duration::from_millis(rng.random_range(20..500))).await;
                new.kill_all();
            }
            let begin = Instant::now();
            new.start_all();
            new.wait_ready().await;
            eprintln!("{nodes} nodes restored and ready in {:?}", begin.elapsed());
            let status = new.status(0).await.expect("a response");
            let directory = status.directory.expect("the cluster is initialized");
            assert_ne!(directory.cluster, old_cluster, "the restored cluster has a new ID");
            assert_eq!(directory.restored.map(|from| from.cluster), Some(old_cluster));
            check_restored(&new, stored_before, writes, &subscriber).await;
            let latest = format!("{OWNER}/containers/c/contentInstances/latest");
            let mut owner = new.device(OWNER);
            let last = expect("the last one", 200, owner.retrieve(&latest).await).text().to_owned();
            if nodes == 3 {
                // The next leader has loaded the same data.
                let leader = new.leader(OWNER).await;
                new.kill_node(leader);
                let others: Vec<usize> = (0..nodes).filter(|&node| node != leader).collect();
                new.leader_among(OWNER, &others).await;
            } else {
                new.kill_node(0);
                // The `restore` setting may remain after the backup is deleted.
                fs::rename(&backup, dir.path().join("away")).expect("a directory can be renamed");
                new.start_node(0);
                new.wait_node(0).await;
                fs::rename(dir.path().join("away"), &backup).expect("a directory can be renamed");
            }
            eventually(LIMIT, async || match owner.retrieve(&latest).await {
                Ok(reply) if reply.status == 200 && reply.text() == last => Ok(()),
                _ => Err("the last one is there afterwards, too"),
            })
            .await;
        }
    });
}

/// Checks that the node fails to start and logs all of `words`.
fn assert_start_fails(cluster: &mut Cluster, what: &str, words: &[&str]) {
    let (status, log) = cluster.start_node_to_fail(0, LIMIT);
    assert_eq!(status.code(), Some(1), "{what}: the node must exit with code 1:\n{log}");
    for word in words {
        assert!(log.contains(word), "{what}: the log must contain {word:?}:\n{log}");
    }
}

#[test]
fn an_invalid_restore_is_rejected_before_anything_is_written() {
    beside(Duration::from_secs(180), || async {
        let dir = tempfile::tempdir().expect("the temporary directory can be written");
        let backup = dir.path().join("backup");
        let mut one = cluster(Config { shards: 2, ..Config::single() }).await;
        application(&one, "kept").await;
        output_of(&["backup", path(&backup), "--node", one.node_rpc(0)]);
        one.stop_node(0, LIMIT);

        // Restore into a node that already has a cluster.
        let file = one.folder().join("node-0.toml");
        let text = fs::read_to_string(&file).expect("the configuration is there");
        fs::write(&file, format!("restore = {:?}\n{text}", path(&backup))).expect("it can be written");
        let words = ["belongs to cluster", "empty data directory"];
        assert_start_fails(&mut one, "a node with a cluster", &words);
        fs::write(&file, text).expect("it can be written");
        one.start_node(0);
        one.wait_node(0).await;
        one.kill_all();

        let config = Config { shards: 2, restore: Some(backup.clone()), ..Config::single() };
        let mut new = Cluster::prepare(binaries::build(), config);
        let victim = backup.join("shard-2.snapshot");
        let whole = fs::read(&victim).expect("the backup is there");
        let mut damaged = whole.clone();
        damaged[whole.len() / 2] ^= 1;
        for (what, bytes, word) in [
            ("a flipped bit", Some(damaged.as_slice()), "is corrupt"),
            ("a short file", Some(&whole[..whole.len() - 1]), "bytes, but the manifest lists"),
            ("a missing file", None, "is missing"),
        ] {
            match bytes {
                Some(bytes) => fs::write(&victim, bytes).expect("the backup can be written"),
                None => fs::remove_file(&victim).expect("it is there"),
            }
            assert_start_fails(&mut new, what, &["shard-2.snapshot", word]);
            let verified = ctl(&["verify", path(&backup)]);
            let stdout = String::from_utf8_lossy(&verified.stdout);
            assert!(
                !verified.status.success() && stdout.contains("shard-2.snapshot") && stdout.contains(word),
                "{stdout}"
            );
        }
        fs::write(&victim, &whole).expect("the backup can be written");
        let manifest = backup.join("manifest.jsonl");
        let text = fs::read_to_string(&manifest).expect("the backup is there");
        fs::write(&manifest, text.replace("\"format\":1", "\"format\":2"))
            .expect("the backup can be written");
        let too_new = "in format 2, but this release supports formats up to 1";
        assert_start_fails(&mut new, "a newer backup", &[too_new]);
        fs::remove_file(&manifest).expect("it is there");
        assert_start_fails(&mut new, "an interrupted backup", &["interrupted"]);
        fs::write(&manifest, text).expect("the backup can be written");

        // The failed attempts do not prevent a valid restore.
        new.start_all();
        new.wait_ready().await;
        let mut device = new.device("/m2m/applications/kept");
        expect("what was kept", 200, device.retrieve("/m2m/applications/kept").await);
    });
}

#[test]
#[ignore = "gate"]
fn an_object_store_backup_is_atomic_and_restores_a_cluster() {
    beside(Duration::from_secs(120), || async {
        let bucket = Bucket::start().await;
        let place = format!("s3://{BUCKET}/of/monday");
        let mut old = cluster(Config { shards: 2, ..Config::single() }).await;
        application(&old, "kept").await;
        let link = "http://gw.example/m2m";
        let mut gateway = old.device("/m2m/scls/gw");
        expect("register", 201, gateway.create("/m2m/scls", &body::scl("gw", link)).await);
        let node = old.node_rpc(0).to_owned();
        let ctl = |arguments: &[&str], secret: Option<&str>| {
            let mut command = binaries::banyan();
            command.arg("ctl").args(arguments).envs(bucket.environment());
            if let Some(secret) = secret {
                command.env("AWS_SECRET_ACCESS_KEY", secret);
            }
            let output = command.output().expect("it can be run");
            let outputs =
                [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
            (output.status.success(), outputs)
        };
        let back_up = ["backup", place.as_str(), "--node", node.as_str()];

        let (success, [_, why]) = ctl(&back_up, Some("guessed"));
        assert!(!success && why.contains("403 Forbidden"), "{why}");
        bucket.limit_parts(1);
        let (success, [_, why]) = ctl(&back_up, None);
        assert!(!success && why.contains(&format!("failed to write {place}/shard-2.snapshot")), "{why}");
        assert_eq!((bucket.names().len(), bucket.open_uploads()), (1, 0), "no partial object remains");
        let (success, [_, why]) = ctl(&["verify", &place], None);
        assert!(!success && why.contains("has no manifest.jsonl"), "{why}");

        bucket.limit_parts(0);
        let (success, [output, why]) = ctl(&back_up, None);
        assert!(success && bucket.open_uploads() == 0, "{why}");
        let sound = output + "\nThe backup is complete and intact.\n";
        assert_eq!(ctl(&["verify", &place], None), (true, [sound, "verifying the backup\n".to_owned()]));
        let (success, [_, why]) = ctl(&back_up, None);
        assert!(!success && why.contains("already contains a backup"), "{why}");
        let part = "of/monday/shard-1.snapshot";
        bucket.damage(part);
        let (sound, [output, _]) = ctl(&["verify", &place], None);
        assert!(!sound && output.contains("shard-1.snapshot: is corrupt"), "{output}");
        bucket.damage(part);
        old.kill_all();

        let environment = bucket.environment().into();
        let restore = Some(place.into());
        let config = Config { shards: 2, restore, environment, ..Config::single() };
        let new = cluster(config).await;
        let mut device = new.device("/m2m/applications/kept");
        expect("what was kept", 200, device.retrieve("/m2m/applications/kept").await);
        let count = fs::read_dir(new.data(0).join("snapshots")).expect("a node has such a directory").count();
        assert_eq!(count, 0, "downloaded snapshots are deleted after loading");

        // Until the link index is complete, SCLs are looked up in all shards.
        let mut thief = new.device("/m2m/scls/thief");
        let below = body::scl("thief", &format!("{link}/below"));
        expect("a link below another one", 409, thief.create("/m2m/scls", &below).await);
        let begin = Instant::now();
        let is_complete = |list: &str| {
            list.lines().any(|line| line.starts_with("link-index-complete") && line.ends_with("in use"))
        };
        while !is_complete(&new.ctl(&["feature", "list"], 0).await.expect("a response")) {
            assert!(begin.elapsed() < Duration::from_secs(60));
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        expect("the same with the index", 409, thief.create("/m2m/scls", &below).await);
    });
}
