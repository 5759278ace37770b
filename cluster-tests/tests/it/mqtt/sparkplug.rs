//! Sparkplug B: metrics as readings, and the birth certificates.

use banyan_testkit::mqtt::variable_integer;
use banyan_testkit::wait::until_async;
use cluster_tests::cluster::{Cluster, Config};
use serde_json::{Value, json};

use super::client::{QOS_1, QUOTA_EXCEEDED, RETAIN};
use super::connect::Connect;
use super::setup::{LIMIT, container, start};
use crate::support::{beside, expect};

const NBIRTH: &str = "spBv1.0/plant/NBIRTH/press";
const NDATA: &str = "spBv1.0/plant/NDATA/press";
/// 2026-01-05T10:00:00Z.
const START_MS: usize = 1_767_607_200_000;
/// The Sparkplug data type of a 64-bit floating-point number.
const DOUBLE: usize = 10;

#[test]
fn sparkplug_metrics_are_named_readings_and_births_are_retained_as_certificates() {
    beside(LIMIT, || async {
        let cluster = start(Config::single(), "").await;
        let mut host = Connect::new("host").open(cluster.mqtt(0)).await;
        host.subscribe("spBv1.0/#").await;
        // The second birth swaps the aliases, which must not rename the earlier readings.
        let messages = [
            (NBIRTH, payload(0, 0, &[(Some("pressure"), 1, 0.5), (Some("speed"), 2, 0.5)])),
            (NDATA, payload(1, 1, &[(None, 1, 1.5)])),
            (NDATA, payload(2, 2, &[(None, 2, 2.5)])),
            (NBIRTH, payload(3, 0, &[(Some("pressure"), 2, 0.5), (Some("speed"), 1, 0.5)])),
            (NDATA, payload(4, 1, &[(None, 1, 4.5)])),
        ];
        let mut press = Connect::new("press").version_3().open(cluster.mqtt(0)).await;
        for (topic, payload) in &messages {
            press.send_publish(0, 0, topic, payload).await;
        }
        for (topic, payload) in &messages {
            let message = host.receive().await;
            assert_eq!((message.topic.as_str(), &message.payload), (*topic, payload));
        }

        assert_eq!(
            readings(&cluster, NDATA, "").await,
            [
                r#""2026-01-05T10:00:01Z" "pressure" 1.5"#,
                r#""2026-01-05T10:00:02Z" "speed" 2.5"#,
                r#""2026-01-05T10:00:04Z" "speed" 4.5"#,
            ]
        );

        // An acknowledgement follows the certificates of all earlier messages.
        press.publish("press/state", "running").await;
        let mut late = Connect::new("late").open(cluster.mqtt(0)).await;
        late.subscribe("spBv1.0/#").await;
        late.subscribe("$sparkplug/certificates/#").await;
        let certificate = late.receive().await;
        assert_eq!(certificate.topic, format!("$sparkplug/certificates/{NBIRTH}"));
        assert_eq!((certificate.flags & RETAIN, &certificate.payload), (RETAIN, &messages[3].1));
        late.expect_nothing().await;
    });
}

#[test]
fn forwarded_messages_have_the_readings_of_their_source() {
    beside(LIMIT, || async {
        let cluster =
            start(Config::single(), "[[mqtt.keep]]\ntopics = \"plant/log\"\nreadings = false").await;
        // The definitions of this many metrics are longer than a content type or a searchString may be.
        let names: Vec<String> = (0..300).map(|number| format!("{number} pressure")).collect();
        let birth: Vec<_> =
            names.iter().enumerate().map(|(alias, name)| (Some(name.as_str()), alias, 0.5)).collect();
        let data: Vec<_> = (0..names.len()).map(|alias| (None, alias, 1.5)).collect();
        let mut press = Connect::new("press").open(cluster.mqtt(0)).await;
        assert_eq!(press.try_publish(QOS_1, NBIRTH, &payload(0, 0, &birth)).await, 0);

        // A subscription's first notification refers to stored instances, and the later ones contain copies.
        for (second, is_subscribed) in [(1, false), (2, true)] {
            assert_eq!(press.try_publish(QOS_1, NDATA, &payload(second, second, &data)).await, 0);
            press.publish("plant/log", "42").await;
            if !is_subscribed {
                forward(&cluster, NDATA, "data").await;
                forward(&cluster, "plant/log", "log").await;
            }
            for copy in ["copy/data", "copy/log"] {
                until_async("the copy arrives", async || instance_count(&cluster, copy).await == second)
                    .await;
            }
        }

        let source = readings(&cluster, NDATA, "").await;
        assert_eq!(source.len(), 2 * names.len());
        assert_eq!(readings(&cluster, "copy/data", "").await, source);
        let newest = readings(&cluster, "copy/data", "&newest=1&within=1h&name=7%20pressure").await;
        assert_eq!(newest, [r#""2026-01-05T10:00:02Z" "7 pressure" 1.5"#]);
        assert_eq!(readings(&cluster, "copy/log", "").await, [""; 0]);
    });
}

#[test]
fn a_rejected_birth_message_gets_no_certificate() {
    beside(LIMIT, || async {
        let cluster = start(Config::single(), "").await;
        let accepted = payload(0, 0, &[(Some("pressure"), 1, 0.5)]);
        let mut press = Connect::new("press").open(cluster.mqtt(0)).await;
        assert_eq!(press.try_publish(QOS_1, NBIRTH, &accepted).await, 0);
        let limit = json!({"maxByteSize": accepted.len()});
        send(&cluster, "PUT", &(container(NBIRTH) + "/maxByteSize"), limit, 200).await;
        let rejected = payload(1, 0, &[(Some("pressure"), 1, 0.5), (Some("speed"), 2, 0.5)]);
        assert_eq!(press.try_publish(QOS_1, NBIRTH, &rejected).await, QUOTA_EXCEEDED);

        press.subscribe("$sparkplug/certificates/#").await;
        assert_eq!(press.receive().await.payload, accepted);
        press.expect_nothing().await;
    });
}

/// Returns the time, name and value of a topic's readings. `parameters` continues the query.
async fn readings(cluster: &Cluster, topic: &str, parameters: &str) -> Vec<String> {
    let path = format!("{}/readings?format=json{parameters}", container(topic));
    let reply = expect("the readings", 200, cluster.device("/m2m").request("GET", &path, &[], b"").await);
    let readings: Vec<Value> = serde_json::from_slice(&reply.body).expect("the readings are a JSON array");
    let show = |reading: &Value| format!("{} {} {}", reading["time"], reading["name"], reading["value"]);
    readings.iter().map(show).collect()
}

async fn instance_count(cluster: &Cluster, topic: &str) -> usize {
    let path = container(topic) + "/contentInstances/currentNrOfInstances";
    let headers = [("accept", "application/json")];
    let reply = expect(&path, 200, cluster.device("/m2m").request("GET", &path, &headers, b"").await);
    let count: Value = serde_json::from_slice(&reply.body).expect("the attribute is JSON");
    serde_json::from_value(count["currentNrOfInstances"].clone()).expect("the count is a number")
}

/// Copies the messages of a topic to a new container of the application `copy`.
async fn forward(cluster: &Cluster, topic: &str, name: &str) {
    let destination = format!("copy/{name}");
    Connect::new("setup").open(cluster.mqtt(0)).await.publish("copy/setup", "").await;
    send(cluster, "POST", "/m2m/applications/copy/containers", json!({"container": {"id": name}}), 201).await;
    let subscription = json!({"subscription": {"contact": container(&destination) + "/contentInstances"}});
    send(cluster, "POST", &(container(topic) + "/contentInstances/subscriptions"), subscription, 201).await;
}

async fn send(cluster: &Cluster, method: &str, path: &str, body: Value, status: u16) {
    let headers = [("content-type", "application/json")];
    let reply = cluster.device("/m2m").request(method, path, &headers, body.to_string().as_bytes()).await;
    expect(path, status, reply);
}

/// Encodes a payload at this second after [`START_MS`]. A metric has an optional name, an alias and a value.
fn payload(second: usize, sequence: usize, metrics: &[(Option<&str>, usize, f64)]) -> Vec<u8> {
    let time_ms = START_MS + 1_000 * second;
    let mut payload = integer_field(1, time_ms);
    for (name, alias, value) in metrics {
        let mut metric = name.map(|name| bytes_field(1, name.as_bytes())).unwrap_or_default();
        metric.extend([integer_field(2, *alias), integer_field(3, time_ms)].concat());
        // As the specification recommends, only a birth message has the data type.
        metric.extend(name.map(|_| integer_field(4, DOUBLE)).unwrap_or_default());
        metric.push((13 << 3) | 1);
        metric.extend(value.to_le_bytes());
        payload.extend(bytes_field(2, &metric));
    }
    [payload, integer_field(3, sequence)].concat()
}

/// Protocol Buffers encode an integer like the variable byte integer of MQTT.
fn integer_field(number: u8, value: usize) -> Vec<u8> {
    [vec![number << 3], variable_integer(value)].concat()
}

fn bytes_field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[(number << 3) | 2][..], &variable_integer(bytes.len()), bytes].concat()
}
