//! Processes that stop responding for a while and then continue with their old state.

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::fault::Signal;
use tokio::time::{Instant, sleep, sleep_until};

use super::client::{PUBREC, QOS_1, QOS_2, QUIET};
use super::connect::Connect;
use super::setup::{LIMIT, start, stored, two_edges};
use crate::support::waiting;

/// Longer than the timeout of a request from the edge to the node.
const FREEZE: Duration = Duration::from_secs(12);

#[test]
#[ignore = "gate"]
fn a_frozen_edge_cannot_store_a_message_of_a_replaced_connection() {
    waiting(LIMIT, || async {
        let mut cluster = start(two_edges(), "").await;
        // The topics are in several shards, so some are not in the shard of their client's session.
        let mut devices = Vec::new();
        for number in 0..8 {
            let topic = format!("a{number}/v");
            let connect = Connect::new(&format!("plug{number}")).version_3();
            let connect = if number < 6 { connect.persistent() } else { connect.will("a/will", "Offline") };
            let mut old = connect.open(cluster.mqtt(0)).await;
            old.publish(&topic, "first").await;
            devices.push((topic, connect, old));
        }
        cluster.signal_edge(0, Signal::Stop);
        // The signal takes effect asynchronously.
        sleep(QUIET).await;
        let mut connections = Vec::new();
        for (topic, connect, old) in &mut devices {
            old.send_publish(QOS_1, 2, topic, b"on").await;
            let mut new = connect.open(cluster.mqtt(1)).await;
            new.publish(topic, "on").await;
            new.publish(topic, "off").await;
            connections.push(new);
        }
        cluster.signal_edge(0, Signal::Continue);
        let mut topics = Vec::new();
        for (topic, _, old) in devices {
            assert_eq!(old.closed().await, None, "{topic}");
            topics.push(topic);
        }
        sleep(QUIET).await;
        for (topic, new) in topics.iter().zip(&mut connections) {
            assert_eq!(stored(&cluster, topic).await, ["first", "on", "off"], "{topic}");
            new.ping().await;
        }
        assert_eq!(stored(&cluster, "a/will").await, ["Offline", "Offline"]);
    });
}

#[test]
#[ignore = "gate"]
fn a_message_for_a_frozen_node_is_acknowledged_late_and_stored_once() {
    waiting(LIMIT, || async {
        let mut cluster = start(Config::single(), "").await;
        let address = cluster.mqtt(0).to_owned();
        let mut subscriber = Connect::new("dashboard").open(&address).await;
        subscriber.subscribe("a/will").await;
        let with_will = Connect::new("with-will").will("a/will", "Offline").open(&address).await;
        let mut clean = Connect::new("clean").version_3().open(&address).await;
        let mut persistent = Connect::new("persistent").persistent().open(&address).await;
        let mut publishers = [("a/clean", &mut clean), ("a/persistent", &mut persistent)];
        for (topic, publisher) in &mut publishers {
            publisher.publish(topic, "first").await;
        }

        cluster.signal_node(0, Signal::Stop);
        let frozen_at = Instant::now();
        sleep(QUIET).await;
        for (topic, publisher) in &mut publishers {
            publisher.send_publish(QOS_2, 2, topic, b"once").await;
        }
        // The cluster could publish the will of this client, so the edge must not keep serving it.
        with_will.closed().await;
        sleep_until(frozen_at + FREEZE).await;
        for (_, publisher) in &mut publishers {
            // The connection is responsive, and no acknowledgement precedes the PINGRESP.
            publisher.ping().await;
        }

        cluster.signal_node(0, Signal::Continue);
        for (_, publisher) in &mut publishers {
            assert_eq!(publisher.acknowledgement(PUBREC, 2).await, 0);
            publisher.release(2).await;
        }
        subscriber.expect_only(&["a/will Offline"]).await;
        for (topic, _) in publishers {
            assert_eq!(stored(&cluster, topic).await, ["first", "once"], "{topic}");
        }
    });
}
