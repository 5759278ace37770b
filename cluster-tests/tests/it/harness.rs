//! Tests of the test harness itself, most of them with fake binaries.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use cluster_tests::binaries::Binaries;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config, is_ready};
use cluster_tests::oracle::stored;
use cluster_tests::process::cpu_time;

use crate::support::{alone, application, beside, cluster, expect};

/// Creates a fake binary that listens on the `admin` address in its configuration and responds to every request with 200.
fn fake_binaries(dir: &Path) -> Binaries {
    let load = env!("CARGO_BIN_EXE_load");
    script(
        dir,
        &format!(
            "for argument in \"$@\"; do file=$argument; done\n\
             exec '{load}' do-nothing --listen \"$(sed -n 's/^admin = \"\\(.*\\)\"/\\1/p' \"$file\")\"\n"
        ),
    )
}

fn script(dir: &Path, text: &str) -> Binaries {
    let path = dir.join("program");
    fs::write(&path, format!("#!/bin/sh\n{text}")).expect("the directory can be written");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("the script is ours");
    Binaries { node: path.clone(), edge: path }
}

#[test]
fn processes_are_awaited_killed_restarted_and_cleaned_up() {
    beside(Duration::from_secs(60), || async {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut cluster = Cluster::start(&fake_binaries(dir.path()), Config::default()).await;
        let admins = cluster.node_admins();
        assert_eq!(cluster.pids().len(), 5);
        assert!(is_ready(&admins[1]).await);

        let before = cluster.node_pids();
        cluster.kill_node(1);
        assert!(!is_ready(&admins[1]).await);
        assert_eq!(cluster.node_pids().len(), 2);
        cluster.start_node(1);
        cluster.wait_node(1).await;
        assert!(is_ready(&admins[1]).await, "under the same address");
        assert_ne!(cluster.node_pids()[1], before[1]);

        cluster.kill_all();
        for admin in &admins {
            assert!(!is_ready(admin).await);
        }
        cluster.start_all();
        cluster.wait_ready().await;
        let pids = cluster.pids();
        let data = cluster.folder().to_owned();
        drop(cluster);
        assert!(pids.iter().all(|&pid| cpu_time(pid).is_err()), "a dropped cluster leaves no process");
        assert!(!data.exists(), "and no file");
    });
}

#[test]
#[should_panic(expected = "disk on fire")]
fn a_process_that_exits_early_fails_the_test_with_its_log() {
    beside(Duration::from_secs(60), || async {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let data = tempfile::tempdir().expect("a temporary directory");
        let config = Config { folder: Some(data.path().to_owned()), ..Config::default() };
        Cluster::start(&script(dir.path(), "echo disk on fire; exit 3\n"), config).await;
    });
}

#[test]
#[ignore = "extended: large-clusters"]
fn instances_are_read_in_parts_if_they_exceed_one_response() {
    // An unoptimized leader parses each value for up to half a second. Beside other tests, it would lose its lease.
    alone(Duration::from_secs(60), || async {
        let cluster = cluster(Config::default()).await;
        let (mut device, collection) = application(&cluster, "measured").await;
        // A response is limited to 16 MiB.
        let contents: Vec<String> = (0..20).map(|n| format!("{n:02}").repeat(500_000)).collect();
        for content in &contents {
            let instance = body::content_instance(None, content);
            expect("an instance", 201, device.create(&collection, &instance).await);
        }
        expect("all in one answer", 403, device.retrieve(&collection).await);
        let result = stored(&mut device, &collection).await;
        assert!(result.as_ref() == Ok(&contents), "{:?}", result.map(|result| result.len()));
    });
}
