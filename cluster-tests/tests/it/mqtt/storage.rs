//! Messages as resources: what MQTT stores in the tree, how long it stays, and how HTTP requests affect subscribers.

use banyan_testkit::wait::{TIMEOUT, eventually};
use cluster_tests::body;
use cluster_tests::cluster::Cluster;
use serde_json::{Value, json};

use super::client::{QOS_1, QUOTA_EXCEEDED, RETAIN};
use super::connect::Connect;
use super::setup::{LIMIT, container, run_cases, start, stored, two_edges};
use crate::support::{application, beside, expect};

const KEEP: &str = r#"
[[mqtt.keep]]
topics = "a/#"
instances_max = 2

[[mqtt.keep]]
topics = "logs/#"
readings = false
"#;

#[test]
fn messages_are_stored_as_instances() {
    beside(LIMIT, || async {
        let cluster = start(two_edges(), KEEP).await;
        run_cases!(
            &cluster,
            [
                the_first_message_creates_its_containers_with_the_default_retention,
                a_message_with_qos_0_is_stored_although_its_client_leaves_immediately,
                a_repeated_or_empty_message_is_stored_and_delivered,
                a_topic_of_any_depth_is_stored_and_delivered,
                a_rejected_message_gets_a_reason_code_or_closes_the_connection,
                a_retained_message_outlives_its_eviction_until_its_container_is_deleted,
                deleting_its_instance_removes_a_retained_message,
                a_topic_without_readings_is_stored_and_delivered,
                too_many_readings_are_reported_and_their_message_is_delivered,
                values_stored_over_http_reach_subscribers,
            ]
        );
    });
}

async fn the_first_message_creates_its_containers_with_the_default_retention(cluster: &Cluster) {
    Connect::new("first").version_3().open(cluster.mqtt(0)).await.publish("home/tele/plug", "1").await;
    assert_eq!(stored(cluster, "home/tele/plug").await, ["1"]);
    let reply =
        expect("the container", 200, cluster.device("/m2m").retrieve(&container("home/tele/plug")).await);
    assert_eq!(body::element(reply.text(), "maxInstanceAge"), None);
}

async fn a_message_with_qos_0_is_stored_although_its_client_leaves_immediately(cluster: &Cluster) {
    let mut sensor = Connect::new("sensor").version_3().open(cluster.mqtt(0)).await;
    sensor.send_publish(0, 0, "sensor/power", b"1").await;
    sensor.publish("sensor/power", "2").await;
    sensor.send_publish(0, 0, "sensor/power", b"3").await;
    sensor.send(&[0xe0, 0]).await;
    drop(sensor);
    eventually(TIMEOUT, async || {
        let values = stored(cluster, "sensor/power").await;
        if values == ["1", "2", "3"] { Ok(()) } else { Err(format!("the container has {values:?}")) }
    })
    .await;
}

async fn a_repeated_or_empty_message_is_stored_and_delivered(cluster: &Cluster) {
    const READING: &str = r#"{"ts":1767607200,"v":1}"#;
    let mut subscriber = Connect::new("repeats").open(cluster.mqtt(1)).await;
    subscriber.subscribe("esp/#").await;
    for _ in 0..2 {
        let mut esp = Connect::new("esp").version_3().open(cluster.mqtt(0)).await;
        esp.retain("esp/set", "TOGGLE").await;
        esp.publish("esp/state", READING).await;
        esp.publish("esp/query", "").await;
        esp.disconnect().await;
    }
    let state = format!("esp/state {READING}");
    subscriber.expect_only(&["esp/set TOGGLE", &state, "esp/query "].repeat(2)).await;
    for topic in ["esp/set", "esp/state", "esp/query"] {
        let path = container(topic) + "/contentInstances";
        let reply = expect(topic, 200, cluster.device("/m2m").retrieve(&path).await);
        assert_eq!(body::element(reply.text(), "currentNrOfInstances"), Some("2"), "{topic}");
    }
    assert_eq!(readings(cluster, "esp/state").await, [json!(1)], "a repeated reading counts once");
}

async fn a_topic_of_any_depth_is_stored_and_delivered(cluster: &Cluster) {
    let messages = [28, 29, 31, 100].map(|levels| format!("deep{} {levels}", "/x".repeat(levels)));
    let mut subscriber = Connect::new("deep-live").open(cluster.mqtt(1)).await;
    subscriber.subscribe("deep/#").await;
    Connect::new("deep").open(cluster.mqtt(0)).await.publish_all(RETAIN, &messages).await;
    subscriber.expect_only(&messages).await;
    let mut subscriber = Connect::new("deep-later").open(cluster.mqtt(1)).await;
    subscriber.subscribe("deep/#").await;
    subscriber.expect_unordered(&messages).await;
}

async fn a_rejected_message_gets_a_reason_code_or_closes_the_connection(cluster: &Cluster) {
    let (mut device, _) = application(cluster, "small").await;
    let xml = body::container("tiny", None, None)
        .replace("</m2m:container>", "<m2m:maxByteSize>4</m2m:maxByteSize></m2m:container>");
    expect("a container", 201, device.create("/m2m/applications/small/containers", &xml).await);
    let mut client = Connect::new("small-5").open(cluster.mqtt(0)).await;
    assert_eq!(client.try_publish(0, "small/tiny", b"too long").await, QUOTA_EXCEEDED);
    client.publish("small/tiny", "1").await;
    let mut client = Connect::new("small-3").version_3().open(cluster.mqtt(0)).await;
    client.send_publish(QOS_1, 1, "small/tiny", b"too long").await;
    assert_eq!(client.closed().await, None);
    assert_eq!(stored(cluster, "small/tiny").await, ["1"]);
}

async fn a_retained_message_outlives_its_eviction_until_its_container_is_deleted(cluster: &Cluster) {
    let mut publisher = Connect::new("evicting").open(cluster.mqtt(0)).await;
    publisher.retain("a/evicted", "kept").await;
    for value in ["1", "2", "3"] {
        publisher.publish("a/evicted", value).await;
    }
    assert_eq!(stored(cluster, "a/evicted").await, ["2", "3"]);
    expect_retained(cluster, "a/evicted", &["a/evicted kept"]).await;

    expect("the deletion", 204, cluster.device("/m2m").delete(&container("a/evicted")).await);
    expect_retained(cluster, "a/evicted", &[]).await;
    publisher.publish("a/evicted", "4").await;
    assert_eq!(stored(cluster, "a/evicted").await, ["4"]);
    expect_retained(cluster, "a/evicted", &[]).await;
}

async fn deleting_its_instance_removes_a_retained_message(cluster: &Cluster) {
    let mut operator = cluster.device("/m2m");
    let instances = container("a/deleted") + "/contentInstances";
    let mut delete_latest = async || {
        let latest = expect("the instance", 200, operator.retrieve(&format!("{instances}/latest")).await);
        let id = latest.text().split("id=\"").nth(1).and_then(|rest| rest.split('"').next());
        let instance = format!("{instances}/{}", id.expect("an instance has an ID"));
        expect("the deletion", 204, operator.delete(&instance).await);
    };
    let mut publisher = Connect::new("deleting").open(cluster.mqtt(0)).await;
    publisher.retain("a/deleted", "kept").await;
    publisher.publish("a/deleted", "passing").await;
    delete_latest().await;
    expect_retained(cluster, "a/deleted", &["a/deleted kept"]).await;
    delete_latest().await;
    expect_retained(cluster, "a/deleted", &[]).await;
}

async fn a_topic_without_readings_is_stored_and_delivered(cluster: &Cluster) {
    let mut subscriber = Connect::new("log-reader").open(cluster.mqtt(1)).await;
    subscriber.subscribe("logs/#").await;
    let mut publisher = Connect::new("logger").open(cluster.mqtt(0)).await;
    publisher.publish("logs/level", "3").await;
    publisher.publish("tank/level", "3").await;
    subscriber.expect_only(&["logs/level 3"]).await;
    assert_eq!(stored(cluster, "logs/level").await, ["3"]);
    assert_eq!(readings(cluster, "logs/level").await, [Value::Null; 0]);
    assert_eq!(readings(cluster, "tank/level").await, [json!(3)]);
}

async fn too_many_readings_are_reported_and_their_message_is_delivered(cluster: &Cluster) {
    let samples = format!("[{}]", ["0"; 10_001].join(","));
    let mut subscriber = Connect::new("analyzer").open(cluster.mqtt(1)).await;
    subscriber.subscribe("pump/#").await;
    let mut bridge = Connect::new("pump").version_3().will("pump/last", &samples).open(cluster.mqtt(0)).await;
    bridge.publish("pump/vibration", &samples).await;
    bridge.publish("pump/vibration", "1").await;
    drop(bridge);
    let messages =
        [format!("pump/vibration {samples}"), "pump/vibration 1".to_owned(), format!("pump/last {samples}")];
    subscriber.expect_only(&messages).await;
    assert_eq!(stored(cluster, "pump/vibration").await, [&samples, "1"]);
    assert_eq!(readings(cluster, "pump/vibration").await, [json!(1)]);
    eventually(TIMEOUT * 2, async || {
        let report = cluster.ctl(&["edges"], 0).await?;
        let lists =
            |topic| report.lines().any(|line| line.contains(topic) && line.ends_with("in [[mqtt.keep]]"));
        if lists("pump/vibration") && lists("pump/last") { Ok(()) } else { Err(report) }
    })
    .await;
}

async fn values_stored_over_http_reach_subscribers(cluster: &Cluster) {
    let (mut owner, instances) = application(cluster, "web").await;
    let mut online = Connect::new("web-online").open(cluster.mqtt(1)).await;
    online.subscribe("web/#").await;
    let session = Connect::new("web-offline").persistent();
    let mut offline = session.open(cluster.mqtt(0)).await;
    offline.subscribe("web/#").await;
    offline.disconnect().await;

    let mut operator = cluster.device("/m2m");
    expect("a command", 201, operator.create(&instances, &body::content_instance(None, "command")).await);
    // Only the values of the container's own application are retained.
    expect_retained(cluster, "web/data", &[]).await;
    expect("a value", 201, owner.create(&instances, &body::content_instance(None, "state")).await);
    expect_retained(cluster, "web/data", &["web/data state"]).await;
    let values = ["web/data command", "web/data state"];
    online.expect_only(&values).await;
    session.open(cluster.mqtt(1)).await.expect_only(&values).await;
}

/// Asserts that a new subscriber to the topic gets exactly these messages, with the retain flag.
async fn expect_retained(cluster: &Cluster, topic: &str, expected: &[&str]) {
    let mut subscriber = Connect::new(topic).open(cluster.mqtt(1)).await;
    subscriber.subscribe(topic).await;
    for expected in expected {
        let message = subscriber.receive().await;
        assert_eq!((message.to_string().as_str(), message.flags), (*expected, QOS_1 | RETAIN));
    }
    subscriber.expect_nothing().await;
    subscriber.disconnect().await;
}

/// Returns the values of a topic's readings.
async fn readings(cluster: &Cluster, topic: &str) -> Vec<Value> {
    let path = container(topic) + "/readings?format=json";
    let reply = expect("the readings", 200, cluster.device("/m2m").request("GET", &path, &[], b"").await);
    let readings: Vec<Value> = serde_json::from_slice(&reply.body).expect("the readings are a JSON array");
    readings.iter().map(|reading| reading["value"].clone()).collect()
}
