//! Sessions and retained messages on a data directory of 0.3.0, before and after the feature `mqtt-broker` is enabled.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use banyan_program::clock;
use banyan_testkit::wait::{TIMEOUT, eventually};
use cluster_tests::binaries;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use serde_json::json;
use tokio::time::sleep;

use super::client::Client;
use super::connect::Connect;
use super::sessions::SESSIONS;
use super::setup::{LIMIT, prepare};
use crate::support::{alone, expect};

const FEATURE: &str = "mqtt-broker";
/// The address of the only node, which is stored in the archived data directory.
const NODE: &str = "127.31.0.1:7000";

#[test]
#[ignore = "gate"]
fn sessions_and_retained_messages_of_0_3_0_work_before_and_after_the_upgrade() {
    // The test `released_data` uses the same address.
    alone(LIMIT, || async {
        let cluster = start_with_released_data().await;
        let address = cluster.mqtt(0);
        // The feature is listed once the metadata group has recorded the release of the node.
        let feature = eventually(TIMEOUT, async || {
            let features = ctl(&["feature", "list"]).await;
            features.lines().find(|line| line.starts_with(FEATURE)).map(str::to_owned).ok_or(features)
        })
        .await;
        assert!(!feature.ends_with("in use"), "{feature}");

        let mut home = Connect::new("home").open(address).await;
        home.retain("home/state", "on").await;
        home.publish("home/cmd", "before the subscription").await;
        // The first session also creates the container `$mqtt`, whose name is not valid over HTTP.
        let mut created = session("created").open(address).await;
        created.subscribe("home/cmd").await;
        created.disconnect().await;
        // A position is a time in milliseconds.
        sleep(Duration::from_millis(10)).await;
        let mut operator = cluster.device("/m2m");
        write_sessions(&mut operator, &["active", "dormant"]).await;
        home.publish("home/cmd", "1").await;
        resume(address, "active", &["1"]).await.disconnect().await;
        home.publish("home/cmd", "2").await;
        resume(address, "active", &["2"]).await.disconnect().await;
        let mut connected = session("connected").open(address).await;
        connected.subscribe("home/cmd").await;
        assert!(has_document(&mut operator, "connected").await, "an edge of 0.3.0 can read the session");
        expect_retained(address).await;
        home.publish("home/cmd", "3").await;
        connected.expect_only(&["home/cmd 3"]).await;
        connected.disconnect().await;

        ctl(&["feature", "enable", FEATURE]).await;
        // The edge uses the feature once new sessions have no document.
        eventually(TIMEOUT, async || {
            let name = format!("probe{}", rand::random::<u32>());
            let mut probe = session(&name).open(address).await;
            probe.subscribe("probe").await;
            if has_document(&mut operator, &name).await { Err("a session has a document") } else { Ok(()) }
        })
        .await;
        let mut home = Connect::new("home-again").open(address).await;
        home.publish("home/cmd", "4").await;
        let missed: [(&str, &[&str]); 4] = [
            ("active", &["3", "4"]),
            ("dormant", &["1", "2", "3", "4"]),
            ("created", &["1", "2", "3", "4"]),
            ("connected", &["4"]),
        ];
        for (name, missed) in missed {
            resume(address, name, missed).await.disconnect().await;
        }
        home.publish("home/cmd", "5").await;
        for (name, _) in missed {
            resume(address, name, &["5"]).await.disconnect().await;
        }
        expect_retained(address).await;
        home.publish("home/state", "passing").await;
        expect_retained(address).await;
    });
}

/// Starts a node on the archived data directory, and an edge. The cluster enables no feature automatically.
async fn start_with_released_data() -> Cluster {
    let mut cluster = prepare(Config { shards: 2, features_after_ms: Some(0), ..Config::single() }, &[""]);
    let directory = cluster.folder();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/released_data/0.3.0.tar.gz");
    let status = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(directory).status();
    assert!(status.expect("tar can be run").success());
    std::fs::rename(directory.join("data"), cluster.data(0)).expect("the archive has a data directory");
    for file in ["node-0.toml", "edge-0.toml"].map(|name| directory.join(name)) {
        let settings = std::fs::read_to_string(&file).expect("the settings have been written");
        std::fs::write(file, settings.replace(cluster.rpc(0), NODE)).expect("the directory is writable");
    }
    cluster.start_all();
    cluster.wait_ready().await;
    cluster
}

async fn ctl(words: &[&str]) -> String {
    let mut command = tokio::process::Command::from(binaries::banyan());
    command.arg("ctl").args(words).args(["--node", NODE]);
    let output = command.output().await.expect("the binary can be run");
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Stores offline sessions as 0.3.0 did. They are subscribed to `home/cmd`, and have missed nothing so far.
async fn write_sessions(operator: &mut Device, names: &[&str]) {
    let source = json!({
        "scope": "/applications/home/containers/cmd",
        "times_ms": [[u64::MAX, clock::now_ms()]],
        "seen": [],
        "sent_until_ms": null,
    });
    let subscription = json!({
        "filter": "home/cmd",
        "qos": 1,
        "leaves_out_own": false,
        "keeps_retain_flag": false,
        "identifier": null,
        "sources": [source],
    });
    let document =
        json!({"connection": 7, "is_connected": false, "subscriptions": [subscription]}).to_string();
    for name in names {
        expect("a session", 201, operator.create(SESSIONS, &body::container(name, None, Some(1))).await);
        let instances = format!("{SESSIONS}/{name}/contentInstances");
        let headers = [("content-type", "application/json")];
        let instance = json!({"contentInstance": {"content": {"contentType": "application/json", "textContent": document}}});
        expect(
            "a document",
            201,
            operator.request("POST", &instances, &headers, instance.to_string().as_bytes()).await,
        );
    }
}

async fn has_document(operator: &mut Device, name: &str) -> bool {
    let reply = expect(name, 200, operator.retrieve(&format!("{SESSIONS}/{name}/contentInstances")).await);
    body::element(reply.text(), "currentNrOfInstances") != Some("0")
}

fn session(name: &str) -> Connect {
    Connect::new(name).version_3().persistent()
}

/// Resumes a session, and asserts that it has missed exactly these commands.
async fn resume(address: &str, name: &str, missed: &[&str]) -> Client {
    let mut client = session(name).open(address).await;
    assert!(client.has_session, "{name}");
    client.expect_only(&missed.iter().map(|command| format!("home/cmd {command}")).collect::<Vec<_>>()).await;
    client
}

async fn expect_retained(address: &str) {
    let mut client = Connect::new("display").open(address).await;
    client.subscribe("home/+").await;
    client.expect_only(&["home/state on"]).await;
    client.disconnect().await;
}
