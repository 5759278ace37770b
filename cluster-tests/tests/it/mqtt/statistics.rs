//! What an edge reports about its broker: the metrics, and the topics below `$SYS`.

use std::collections::BTreeMap;

use banyan_testkit::wait::{TIMEOUT, eventually};
use cluster_tests::cluster::Config;
use cluster_tests::metrics::Metrics;

use super::client::{NOT_AUTHORIZED, RETAIN};
use super::connect::Connect;
use super::setup::{LIMIT, OPERATOR, credentials, start};
use crate::support::waiting;

#[test]
#[ignore = "gate"]
fn an_edge_reports_its_messages_in_metrics_and_below_sys() {
    waiting(LIMIT, || async {
        let cluster = start(Config { tokens: true, ..Config::single() }, &credentials(&["home"])).await;
        let mut home = Connect::new("home").user("home").open(cluster.mqtt(0)).await;
        home.subscribe("#").await;
        home.publish("power", "1").await;
        assert_eq!(home.try_publish(0, "$apps/other/power", b"2").await, NOT_AUTHORIZED);
        home.retain("$SYS/broker/connection/bridge/state", "1").await;
        home.publish("power", "3").await;
        home.expect_only(&["power 1", "power 3"]).await;
        eventually(TIMEOUT, async || {
            let metrics =
                Metrics::read(&cluster.edge_admins()[0]).await.expect("the edge returns its metrics");
            let messages = metrics.by_label("banyan_edge_mqtt_messages_total", "result");
            let deliveries = metrics.by_label("banyan_edge_mqtt_deliveries_total", "result");
            let counts = [messages["stored"], messages["refused"], messages["ignored"], deliveries["sent"]];
            if counts == [2.0, 1.0, 1.0, 2.0] { Ok(()) } else { Err(format!("{messages:?} {deliveries:?}")) }
        })
        .await;

        let mut monitor = Connect::new("monitor").user(OPERATOR).open(cluster.mqtt(0)).await;
        assert_eq!(monitor.try_subscribe(&["$SYS/#"], 0).await, [0]);
        // The retained values come first. The first uptime without the retain flag belongs to a periodic update.
        let mut retained = BTreeMap::new();
        loop {
            let message = monitor.receive().await;
            let name = message.topic.strip_prefix("$SYS/broker/").expect("a topic of the broker").to_owned();
            if message.flags & RETAIN != 0 {
                retained.insert(name, String::from_utf8(message.payload).expect("the value is text"));
            } else if name == "uptime" {
                break;
            }
        }
        let number = |name: &str| -> u64 {
            let value = retained.get(name).and_then(|value| value.split(' ').next()?.parse().ok());
            value.unwrap_or_else(|| panic!("no number for {name} in {retained:?}"))
        };
        assert!(retained["version"].contains(env!("CARGO_PKG_VERSION")), "{retained:?}");
        assert!(number("uptime") < LIMIT.as_secs(), "{retained:?}");
        assert_eq!(number("clients/connected"), 2);
        assert!(number("messages/received") >= 2 && number("messages/sent") >= 2, "{retained:?}");
        assert!(!retained.contains_key("connection/bridge/state"), "a client cannot publish below $SYS");
        // A filter that starts with a wildcard does not match these topics.
        home.expect_nothing().await;
    });
}
