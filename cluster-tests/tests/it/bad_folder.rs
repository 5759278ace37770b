//! If the data directory is corrupt, newer than the binary, or in use, the node fails to start and reports the reason.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};

use crate::support::{application, beside, cluster, expect};

const WITHIN: Duration = Duration::from_secs(20);

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(dir).expect("a data directory can be read") {
        let path = entry.expect("an entry can be read").path();
        if path.is_dir() { paths.extend(files(&path)) } else { paths.push(path) }
    }
    paths
}

/// Checks that the node exits with an error before the timeout, and logs one of `words`.
fn assert_start_fails(cluster: &mut Cluster, what: &str, words: &[&str]) {
    let (status, log) = cluster.start_node_to_fail(0, WITHIN);
    assert!(!status.success(), "{what}: the node must fail");
    assert_ne!(status.code(), None, "{what}: the node must exit, not die from a signal:\n{log}");
    assert_ne!(status.code(), Some(101), "{what}: it must not panic:\n{log}");
    let lower = log.to_lowercase();
    assert!(
        words.iter().any(|word| lower.contains(word)),
        "{what}: the log must hold one of {words:?}:\n{log}"
    );
}

#[test]
#[ignore = "gate"]
fn an_unusable_data_directory_stops_the_node_with_a_reason() {
    beside(Duration::from_secs(150), || async {
        let mut cluster = cluster(Config { edges: 1, ..Config::default() }).await;
        let (mut device, instances) = application(&cluster, "keeper").await;
        for i in 0..50 {
            let xml = cluster_tests::body::content_instance(None, &format!("value {i}"));
            expect("a write", 201, device.create(&instances, &xml).await);
        }
        cluster.stop_node(0, Duration::from_secs(20));
        let data = cluster.data(0);
        let keep = cluster.folder().join("keep");
        copy(&data, &keep);

        // A newer format. Only the storage crate knows the formats; it documents which file has the format number.
        let header = files(&data)
            .into_iter()
            .find(|path| {
                path.file_name().is_some_and(|name| name.to_string_lossy().to_uppercase().contains("FORMAT"))
            })
            .expect("the data directory has a format file");
        let text = fs::read_to_string(&header).expect("the format file is text");
        let newer: String = text.chars().map(|c| if c.is_ascii_digit() { '9' } else { c }).collect();
        assert_ne!(text, newer, "the format file holds a number");
        fs::write(&header, newer).expect("the format file can be written");
        assert_start_fails(&mut cluster, "a newer directory", &["newer", "format"]);

        for (what, victim) in [("a corrupt state", "db"), ("a corrupt log", ".raftlog")] {
            restore(&keep, &data);
            let damaged = files(&data)
                .into_iter()
                .filter(|path| path.to_string_lossy().ends_with(victim))
                .max_by_key(|path| fs::metadata(path).map_or(0, |data| data.len()))
                .unwrap_or_else(|| panic!("the data directory has a file that ends in {victim}"));
            let mut bytes = fs::read(&damaged).expect("the file can be read");
            // Corrupt only the start of the file, as a disk with a bad track would.
            let end = bytes.len().min(4096);
            for byte in &mut bytes[..end] {
                *byte ^= 0x5a;
            }
            fs::write(&damaged, bytes).expect("the file can be written");
            assert_start_fails(&mut cluster, what, &["corrupt", "cannot read", "checksum"]);
        }

        restore(&keep, &data);
        cluster.start_node(0);
        cluster.wait_node(0).await;
        // Start a second process on the same directory.
        let second = second_process(&cluster);
        assert!(
            ["in use", "locked", "another process"].iter().any(|word| second.to_lowercase().contains(word)),
            "a directory in use: {second}"
        );
        // The first process continues.
        let reply = expect("still served", 200, device.retrieve(&format!("{instances}/latest")).await);
        assert_eq!(cluster_tests::subscriber::contents(reply.text()), ["value 49"]);
    });
}

/// Starts a second node with the first node's configuration, except for the ports, and returns its log after it exits.
fn second_process(cluster: &Cluster) -> String {
    let config =
        fs::read_to_string(cluster.folder().join("node-0.toml")).expect("the configuration is there");
    let ports = cluster_tests::cluster::free_ports(2);
    let mut ports = ports.iter();
    let config: String = config
        .lines()
        .map(|line| match line.split_once(" = ") {
            Some((key @ ("listen" | "admin"), _)) => {
                format!("{key} = \"127.0.0.1:{}\"\n", ports.next().expect("two ports for two keys"))
            }
            _ => format!("{line}\n"),
        })
        .collect();
    let file = cluster.folder().join("second.toml");
    fs::write(&file, config).expect("the directory can be written");
    let mut command = binaries::banyan();
    command.args(["node", "--config"]).arg(&file);
    let mut process = cluster_tests::process::Process::start("second", command, cluster.folder())
        .expect("it can be started");
    let status = process.wait(WITHIN).expect("a node exits if its directory is in use");
    assert!(!status.success() && status.code() != Some(101), "the node exits with an error: {status}");
    process.log()
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("the directory can be made");
    for entry in fs::read_dir(from).expect("the directory can be read") {
        let entry = entry.expect("an entry can be read");
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("the file can be copied");
        }
    }
}

fn restore(keep: &Path, data: &Path) {
    fs::remove_dir_all(data).expect("the directory can be emptied");
    copy(keep, data);
}
