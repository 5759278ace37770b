//! Sparkplug B: metrics as readings, and the birth certificates.

use banyan_testkit::mqtt::variable_integer;
use cluster_tests::cluster::Config;
use serde_json::Value;

use super::client::RETAIN;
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

        let path = container(NDATA) + "/readings?format=json";
        let reply = expect("the readings", 200, cluster.device("/m2m").request("GET", &path, &[], b"").await);
        let readings: Vec<Value> =
            serde_json::from_slice(&reply.body).expect("the readings are a JSON array");
        let show = |reading: &Value| format!("{} {} {}", reading["time"], reading["name"], reading["value"]);
        assert_eq!(
            readings.iter().map(show).collect::<Vec<_>>(),
            [
                r#""2026-01-05T10:00:01Z" "pressure" 1.5"#,
                r#""2026-01-05T10:00:02Z" "speed" 2.5"#,
                r#""2026-01-05T10:00:04Z" "speed" 4.5"#,
            ]
        );

        let mut late = Connect::new("late").open(cluster.mqtt(0)).await;
        late.subscribe("spBv1.0/#").await;
        late.subscribe("$sparkplug/certificates/#").await;
        let certificate = late.receive().await;
        assert_eq!(certificate.topic, format!("$sparkplug/certificates/{NBIRTH}"));
        assert_eq!((certificate.flags & RETAIN, &certificate.payload), (RETAIN, &messages[3].1));
        late.expect_nothing().await;
    });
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
