//! Persistent sessions: resumption at another edge, their containers, their cost, and QoS 2 across a crash.

use banyan_testkit::mqtt::packet;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::metrics::Metrics;

use super::client::{DUP, PUBCOMP, PUBREC, PUBREL, QOS_1, QOS_2};
use super::connect::Connect;
use super::setup::{LIMIT, run_cases, start, stored, two_edges};
use crate::support::{beside, expect};

/// The collection with the sessions of the operator, and of all clients in open mode.
pub(super) const SESSIONS: &str = "/m2m/containers/$mqtt/subcontainers";

#[test]
fn sessions_are_kept_in_the_cluster() {
    beside(LIMIT, || async {
        let cluster = start(two_edges(), "").await;
        run_cases!(
            &cluster,
            [
                a_persistent_session_resumes_at_another_edge_after_the_old_will,
                deleting_its_container_ends_an_offline_session,
                deleting_its_container_ends_a_connected_session,
            ]
        );
    });
}

async fn a_persistent_session_resumes_at_another_edge_after_the_old_will(cluster: &Cluster) {
    let plug = Connect::new("plug").version_3().persistent().will("plug/state", "offline");
    let mut publisher = Connect::new("home").open(cluster.mqtt(0)).await;
    let mut old = plug.open(cluster.mqtt(0)).await;
    assert!(!old.has_session);
    old.subscribe("home/power").await;
    publisher.publish("home/power", "1").await;
    let unacknowledged = old.receive().await;

    let mut new = plug.open(cluster.mqtt(1)).await;
    assert!(new.has_session);
    assert_eq!(stored(cluster, "plug/state").await, ["offline"], "the will precedes the CONNACK");
    assert_eq!(old.closed().await, None);
    publisher.publish("home/power", "2").await;
    let resent = new.receive().await;
    assert_eq!(resent.to_string(), "home/power 1");
    assert_eq!((resent.flags, &resent.id), (QOS_1 | DUP, &unacknowledged.id));
    new.acknowledge(&resent).await;
    assert_eq!(new.take(1).await, ["home/power 2"], "the subscription is part of the session");

    // A clean session inherits nothing from the old one.
    let mut clean = Connect::new("plug").version_3().open(cluster.mqtt(0)).await;
    assert!(!clean.has_session);
    assert_eq!(new.closed().await, None);
    publisher.publish("home/power", "3").await;
    clean.expect_nothing().await;
    assert!(!plug.open(cluster.mqtt(1)).await.has_session);
}

async fn deleting_its_container_ends_an_offline_session(cluster: &Cluster) {
    let display = Connect::new("display").persistent();
    let mut client = display.open(cluster.mqtt(0)).await;
    client.subscribe("news/#").await;
    client.disconnect().await;
    let mut publisher = Connect::new("news").open(cluster.mqtt(0)).await;
    publisher.publish("news/today", "missed").await;

    let mut operator = cluster.device("/m2m");
    let instances = operator.retrieve(&format!("{SESSIONS}/display/contentInstances")).await;
    let instances = expect("the container of the session", 200, instances);
    assert_eq!(body::element(instances.text(), "currentNrOfInstances"), Some("0"), "it has no document");
    expect("the deletion", 204, operator.delete(&format!("{SESSIONS}/display")).await);
    let mut client = display.open(cluster.mqtt(1)).await;
    assert!(!client.has_session);
    publisher.publish("news/today", "new").await;
    client.expect_nothing().await;
}

async fn deleting_its_container_ends_a_connected_session(cluster: &Cluster) {
    let kiosk = Connect::new("kiosk").persistent();
    let mut client = kiosk.open(cluster.mqtt(0)).await;
    client.subscribe("kiosk/#").await;
    expect("the deletion", 204, cluster.device("/m2m").delete(&format!("{SESSIONS}/kiosk")).await);
    client.closed().await;
    assert!(!kiosk.open(cluster.mqtt(1)).await.has_session);
}

#[test]
#[ignore = "gate"]
fn each_change_of_a_large_session_is_small_and_survives_its_edge() {
    beside(LIMIT, || async {
        let mut cluster = start(Config { shards: 1, ..two_edges() }, "").await;
        let display = Connect::new("display").version_3().persistent();
        let mut client = display.open(cluster.mqtt(0)).await;
        let mut bytes_per_hundred = Vec::new();
        for hundred in 1..=4 {
            let before = log_bytes(&cluster).await;
            for number in 0..100 {
                client.subscribe(&format!("home/t{}", 100 * hundred + number)).await;
            }
            bytes_per_hundred.push(log_bytes(&cluster).await - before);
        }
        // If each SUBSCRIBE rewrote the session, the last hundred would write seven times as much as the first.
        assert!(bytes_per_hundred[3] < 2.0 * bytes_per_hundred[0], "log bytes: {bytes_per_hundred:?}");

        client.unsubscribe("home/t100").await;
        client.subscribe("home/new").await;
        cluster.kill_edge(0);
        let mut publisher = Connect::new("publisher").open(cluster.mqtt(1)).await;
        for topic in ["home/t100", "home/new", "home/t499", "home/t101"] {
            publisher.publish(topic, "1").await;
        }
        let mut client = display.open(cluster.mqtt(1)).await;
        assert!(client.has_session);
        client.expect_only(&["home/new 1", "home/t499 1", "home/t101 1"]).await;
    });
}

async fn log_bytes(cluster: &Cluster) -> f64 {
    let metrics = Metrics::read(&cluster.node_admins()[0]).await.expect("the node returns its metrics");
    metrics.sum("banyan_log_entry_bytes_total").expect("the node counts the bytes of its log")
}

#[test]
fn qos_2_is_exactly_once_in_both_directions_across_a_killed_edge() {
    beside(LIMIT, || async {
        const TOPIC: &str = "bank/transfers";
        let mut cluster = start(two_edges(), "").await;
        let [sender, receiver] = ["sender", "receiver"].map(|name| Connect::new(name).persistent());
        let mut subscriber = receiver.open(cluster.mqtt(0)).await;
        assert_eq!(subscriber.try_subscribe(&[TOPIC], 2).await, [2]);
        let mut publisher = sender.open(cluster.mqtt(0)).await;
        for (id, payload) in [(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e")] {
            publisher.send_publish(QOS_2, id, TOPIC, payload.as_bytes()).await;
            assert_eq!(publisher.acknowledgement(PUBREC, id).await, 0);
        }
        // When the edge is killed, each direction has complete, half-complete and unacknowledged exchanges.
        for id in 1..=3 {
            publisher.release(id).await;
        }
        assert_eq!(subscriber.take(1).await, ["bank/transfers a"]);
        let released = subscriber.receive().await;
        subscriber.send(&packet(PUBREC, &[&released.id])).await;
        assert_eq!(subscriber.expect(PUBREL).await[..2], released.id);
        let unacknowledged = subscriber.receive().await;
        publisher.send_publish(QOS_2, 6, TOPIC, b"f").await;
        cluster.kill_edge(0);

        // The publisher acts as if the PUBREC of "e" had been lost, and has none for "f".
        let mut publisher = sender.open(cluster.mqtt(1)).await;
        assert!(publisher.has_session);
        publisher.release(4).await;
        // The released packet IDs are free for new messages.
        for (flags, id, payload) in [(DUP, 5, "e"), (DUP, 6, "f"), (0, 3, "g"), (0, 4, "h")] {
            publisher.send_publish(QOS_2 | flags, id, TOPIC, payload.as_bytes()).await;
            assert_eq!(publisher.acknowledgement(PUBREC, id).await, 0);
            publisher.release(id).await;
        }
        assert_eq!(stored(&cluster, TOPIC).await, ["a", "b", "c", "d", "e", "f", "g", "h"]);

        let mut subscriber = receiver.open(cluster.mqtt(1)).await;
        assert!(subscriber.has_session);
        // The cluster may not know about the PUBCOMP of "a", so its PUBREL may also be resent.
        loop {
            let id = subscriber.expect(PUBREL).await[..2].to_vec();
            subscriber.send(&packet(PUBCOMP, &[&id])).await;
            if id == released.id {
                break;
            }
        }
        let resent = subscriber.receive().await;
        assert_eq!(resent.to_string(), "bank/transfers c");
        assert_eq!((resent.flags, &resent.id), (QOS_2 | DUP, &unacknowledged.id));
        subscriber.acknowledge(&resent).await;
        subscriber.expect_only(&["d", "e", "f", "g", "h"].map(|payload| format!("{TOPIC} {payload}"))).await;
    });
}

#[test]
#[ignore = "gate"]
fn a_deletion_in_steps_ends_sessions_and_loses_no_later_message() {
    beside(LIMIT, || async {
        let cluster = start(two_edges(), "").await;
        let kiosk = Connect::new("kiosk").persistent();
        let mut client = kiosk.open(cluster.mqtt(0)).await;
        client.publish("large/topic", "old").await;
        let mut operator = cluster.device("/m2m");
        let topic = super::setup::container("large/topic");
        // Both trees exceed the bytes that one log entry deletes.
        let instance = body::content_instance(None, &"x".repeat(200_000));
        for root in ["/m2m/containers/$mqtt", topic.as_str()] {
            for _ in 0..25 {
                expect(
                    "an instance",
                    201,
                    operator.create(&format!("{root}/contentInstances"), &instance).await,
                );
            }
        }
        expect("the deletion of the topic", 204, operator.delete(&topic).await);
        client.publish("large/topic", "new").await;
        assert_eq!(stored(&cluster, "large/topic").await, ["new"]);

        expect("the deletion of the sessions", 204, operator.delete("/m2m/containers/$mqtt").await);
        client.closed().await;
        assert!(!kiosk.open(cluster.mqtt(1)).await.has_session);
    });
}
