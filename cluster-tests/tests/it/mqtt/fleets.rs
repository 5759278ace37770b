//! The habits of fleets that come from other brokers, and the registry in a space.

use std::fs;
use std::time::Duration;

use banyan_testkit::mqtt::{CONNACK, packet};
use banyan_testkit::wait::{TIMEOUT, eventually};
use cluster_tests::cluster::{Cluster, Config};
use serde_json::{Value, json};

use super::access::create_token;
use super::client::{NOT_AUTHORIZED, PUBCOMP};
use super::connect::{Connect, PASSWORD};
use super::setup::{LIMIT, OPERATOR, container, credentials, request, run_cases, start, two_edges};
use crate::support::beside;

const PROTOCOL_ERROR: u8 = 0x82;
const FILTER_INVALID: u8 = 0x8f;
const TOPIC_INVALID: u8 = 0x90;

#[test]
fn the_settings_for_other_brokers_take_effect() {
    beside(LIMIT, || async {
        let cluster = start(two_edges(), "emqx_topics = true\nsession_days_max = 30").await;
        run_cases!(
            &cluster,
            [queue_is_a_shared_subscription, other_features_are_rejected, a_session_can_last_longer]
        );
    });
}

async fn queue_is_a_shared_subscription(cluster: &Cluster) {
    let mut first = Connect::new("first").open(cluster.mqtt(0)).await;
    let mut second = Connect::new("").version_3().open(cluster.mqtt(1)).await;
    first.subscribe("$queue/jobs/+").await;
    second.subscribe("$queue/jobs/+").await;
    let mut publisher = Connect::new("jobs").open(cluster.mqtt(0)).await;
    for job in ["1", "2"] {
        publisher.publish("jobs/print", job).await;
    }
    let mut received = [first.take(1).await, second.take(1).await].concat();
    received.sort();
    assert_eq!(received, ["jobs/print 1", "jobs/print 2"]);
    tokio::join!(first.expect_nothing(), second.expect_nothing());
}

async fn other_features_are_rejected(cluster: &Cluster) {
    let mut client = Connect::new("features").open(cluster.mqtt(0)).await;
    let filters = ["$SYS/brokers/+/clients/+/+", "$exclusive/a", "$share/g/$events/#", "$SYS/broker/none"];
    assert_eq!(client.try_subscribe(&filters, 0).await, [FILTER_INVALID, FILTER_INVALID, FILTER_INVALID, 0]);
    for topic in ["$delayed/15/a/b", "$queue/jobs/print"] {
        assert_eq!(client.try_publish(0, topic, b"1").await, TOPIC_INVALID, "{topic}");
    }
}

async fn a_session_can_last_longer(cluster: &Cluster) {
    let mut client = Connect::new("lasting").session_expiry(u32::MAX).send(cluster.mqtt(0), &[]).await;
    let granted = [&[0x11][..], &(30 * 86_400_u32).to_be_bytes()].concat();
    assert!(client.expect(CONNACK).await.windows(granted.len()).any(|property| property == granted));
}

#[test]
fn the_habits_of_devices_need_no_setting() {
    beside(LIMIT, || async {
        let cluster = start(Config { tokens: true, ..two_edges() }, &credentials(&["home"])).await;
        run_cases!(
            &cluster,
            [
                an_expired_token_publishes_the_will,
                a_wrong_acknowledgement_closes_the_connection,
                owntracks_has_a_time
            ]
        );
    });
}

async fn an_expired_token_publishes_the_will(cluster: &Cluster) {
    let mut watcher = Connect::new("watcher").user("home").open(cluster.mqtt(0)).await;
    watcher.subscribe("plug/LWT").await;
    let token = create_token(cluster, "home", Some(Duration::from_secs(8))).await;
    let plug =
        Connect::new("plug").login("any", &token).will("plug/LWT", "Offline").open(cluster.mqtt(1)).await;
    assert_eq!(plug.closed().await, Some(NOT_AUTHORIZED));
    watcher.expect_only(&["plug/LWT Offline"]).await;
}

async fn a_wrong_acknowledgement_closes_the_connection(cluster: &Cluster) {
    let session = Connect::new("confused").user("home").persistent();
    let mut client = session.open(cluster.mqtt(0)).await;
    client.subscribe("lamp").await;
    client.publish("lamp", "on").await;
    let message = client.receive().await;
    client.send(&packet(PUBCOMP, &[&message.id])).await;
    assert_eq!(client.closed().await, Some(PROTOCOL_ERROR));
    session.open(cluster.mqtt(0)).await.expect_only(&["lamp on"]).await;
}

async fn owntracks_has_a_time(cluster: &Cluster) {
    let mut phone = Connect::new("phone").user("home").open(cluster.mqtt(0)).await;
    phone.publish("owntracks/phone", r#"{"_type":"location","lat":48.7,"tst":1578218400}"#).await;
    phone.publish("owntracks/other", r#"{"tst":1578218400}"#).await;
    let readings = async |topic: &str| {
        let path = container(&format!("home/owntracks/{topic}")) + "/readings?format=csv";
        request(cluster, OPERATOR, "GET", &path, "").await.text().to_owned()
    };
    let located = readings("phone").await;
    assert!(located.contains("2020-01-05T10:00:00") && !located.contains("tst"), "{located}");
    let other = readings("other").await;
    assert!(other.contains("tst") && !other.contains("2020-01-05"), "{other}");
}

#[test]
fn the_registry_and_a_changed_acl_apply_to_the_members_of_a_space() {
    beside(LIMIT, || async {
        let directory = tempfile::tempdir().unwrap();
        let acl = directory.path().join("acl");
        let rules = "pattern read cmnd/%u/#\npattern write tele/%u/#\nuser fleet\ntopic readwrite #\n";
        fs::write(&acl, rules).unwrap();
        let settings = format!(
            "[[mqtt.spaces]]\nroot = 'fleet'\nmembers = ['plug*']\nacl_file = {acl:?}\n{}",
            credentials(&["fleet", "plug3", "alice"])
        );
        let cluster = start(Config { keys: true, tokens: true, ..two_edges() }, &settings).await;
        run_cases!(
            &cluster,
            [
                a_member_has_its_own_registry_topics,
                a_resold_device_inherits_no_session,
                an_import_lists_existing_applications
            ]
        );

        let mut root = Connect::new("root").user("fleet").open(cluster.mqtt(0)).await;
        root.subscribe("tele/plug3/#").await;
        let mut plug =
            Connect::new("3").user("plug3").will("tele/plug3/LWT", "Offline").open(cluster.mqtt(0)).await;
        plug.subscribe("cmnd/plug3/#").await;
        let mut member = Connect::new("4").user("plug3").open(cluster.mqtt(0)).await;
        member.subscribe("$share/g/cmnd/plug3/#").await;
        fs::write(&acl, "pattern write stat/%u\nuser fleet\ntopic readwrite #\n").unwrap();
        eventually(TIMEOUT, async || {
            let code = Connect::new("3b")
                .user("plug3")
                .open(cluster.mqtt(0))
                .await
                .try_publish(0, "stat/plug3", b"1")
                .await;
            (code == 0).then_some(()).ok_or("the old ACL applies")
        })
        .await;
        plug.publish("stat/plug3", "the open connection has the new ACL").await;
        assert_eq!(plug.try_publish(0, "tele/plug3/t", b"1").await, NOT_AUTHORIZED);
        root.publish("cmnd/plug3/power", "on").await;
        assert_eq!(member.closed().await, Some(NOT_AUTHORIZED));
        plug.expect_nothing().await;
        drop(plug);
        root.expect_nothing().await;
    });
}

async fn ctl(cluster: &Cluster, line: &str) -> Value {
    let words: Vec<&str> = line.split(' ').chain(["-o", "json"]).collect();
    serde_json::from_str(&cluster.ctl(&words, 0).await.expect("the command succeeds")).expect("JSON")
}

async fn import(cluster: &Cluster, name: &str, password: &str, options: &str) -> Value {
    let file = cluster.folder().join(format!("{name}.csv"));
    fs::write(&file, format!("name,protocol,password\n{name},mqtt,{password}\n"))
        .expect("the file is writable");
    ctl(cluster, &format!("device import {}{options}", file.display())).await
}

async fn a_member_has_its_own_registry_topics(cluster: &Cluster) {
    import(cluster, "plug1", PASSWORD, "").await;
    let mut root = Connect::new("everything").user("fleet").open(cluster.mqtt(0)).await;
    root.subscribe("+").await;
    let mut plug = Connect::new("1").user("plug1").open(cluster.mqtt(1)).await;
    plug.subscribe("desired").await;
    root.retain("desired", "the root's own").await;
    ctl(cluster, "device set plug1 interval=60").await;
    plug.expect_only(&[r#"desired {"interval":60}"#]).await;
    plug.publish("reported", r#"{"interval": 60, "firmware": "1.3"}"#).await;
    eventually(TIMEOUT, async || {
        let device = ctl(cluster, "device show plug1").await.to_string();
        (device.contains("in-sync") && device.contains("1.3")).then_some(()).ok_or(device)
    })
    .await;
    root.expect_nothing().await;
}

async fn a_resold_device_inherits_no_session(cluster: &Cluster) {
    import(cluster, "plug2", "first-owner", "").await;
    let session = |password| Connect::new("2").login("plug2", password).persistent();
    let mut first = session("first-owner").open(cluster.mqtt(0)).await;
    first.subscribe("cmnd/plug2/#").await;
    first.disconnect().await;
    Connect::new("owner").user("fleet").open(cluster.mqtt(0)).await.publish("cmnd/plug2/door", "open").await;
    // An edge reports its spaces in the background.
    eventually(TIMEOUT, async || {
        let edges = cluster.ctl(&["edges", "-o", "json"], 0).await?;
        edges.contains(env!("CARGO_PKG_VERSION")).then_some(()).ok_or(edges)
    })
    .await;
    let deleted = ctl(cluster, "device delete plug2").await;

    import(cluster, "plug2", "second-owner", "").await;
    let mut second = session("second-owner").open(cluster.mqtt(0)).await;
    assert!(!second.has_session);
    second.expect_nothing().await;
    second.disconnect().await;
    assert!(session("second-owner").open(cluster.mqtt(1)).await.has_session);
    assert_eq!(deleted["unchanged_spaces"], json!(["fleet"]));
}

async fn an_import_lists_existing_applications(cluster: &Cluster) {
    Connect::new("alice").user("alice").open(cluster.mqtt(0)).await.publish("diary", "1").await;
    for options in [" --dry-run", ""] {
        let summary = import(cluster, "alice", "another", options).await;
        assert_eq!(summary["existing"], json!(["alice"]), "{summary}");
        assert!(summary["notes"].to_string().contains("take over"), "{summary}");
        assert_eq!(import(cluster, "bob", "another", options).await["existing"], json!([]));
    }
}
