//! What a subscriber receives does not depend on the history of a topic, or on another member of its group.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::fault::Signal;
use cluster_tests::metrics::Metrics;

use super::connect::Connect;
use super::setup::{LIMIT, container, run_cases, start, stored, two_edges};
use crate::support::beside;

const SETTINGS: &str = r#"
queue_messages_max = 250
[[mqtt.keep]]
topics = "+/camera"
age_seconds_max = 1
bytes_max = 2000000
"#;

fn numbered(topic: &str, numbers: std::ops::Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("{topic} {number}")).collect()
}

async fn offline_subscriber(cluster: &Cluster, client_id: &str, filter: &str) -> Connect {
    let session = Connect::new(client_id).persistent();
    let mut client = session.open(cluster.mqtt(1)).await;
    client.subscribe(filter).await;
    client.disconnect().await;
    session
}

async fn restart(cluster: &mut Cluster) {
    cluster.kill_node(0);
    cluster.start_node(0);
    cluster.wait_node(0).await;
}

#[test]
fn an_offline_subscriber_gets_the_messages_that_the_container_has_evicted() {
    beside(LIMIT, || async {
        let mut cluster = start(two_edges(), SETTINGS).await;
        run_cases!(&cluster, [a_message_outlasts_its_maximum_age, an_overflow_is_counted]);

        let session = offline_subscriber(&cluster, "log", "dev/#").await;
        let messages = numbered("dev/debug", 0..200);
        Connect::new("dev").open(cluster.mqtt(0)).await.publish_all(0, &messages).await;
        assert_eq!(stored(&cluster, "dev/debug").await.len(), 10, "mqtt.ignored_topics limits the history");
        // The second connection resends what the first has not acknowledged.
        let mut first = session.open(cluster.mqtt(1)).await;
        assert_eq!(first.receive().await.to_string(), messages[0]);
        first.disconnect().await;
        restart(&mut cluster).await;
        session.open(cluster.mqtt(0)).await.expect_only(&messages).await;
    });
}

async fn a_message_outlasts_its_maximum_age(cluster: &Cluster) {
    let session = offline_subscriber(cluster, "viewer", "door/+").await;
    Connect::new("door").open(cluster.mqtt(0)).await.publish("door/camera", "image").await;
    banyan_testkit::wait::eventually(LIMIT, async || {
        stored(cluster, "door/camera").await.is_empty().then_some(()).ok_or("the image is still stored")
    })
    .await;
    session.open(cluster.mqtt(1)).await.expect_only(&["door/camera image"]).await;
    let reply =
        cluster.device("/m2m").request("GET", &container("door/camera"), &[], &[]).await.expect("a response");
    assert!(reply.text().contains("2000000"), "{}", reply.text());
}

async fn an_overflow_is_counted(cluster: &Cluster) {
    let session = offline_subscriber(cluster, "late", "pump/debug").await;
    Connect::new("pump").open(cluster.mqtt(0)).await.publish_all(0, &numbered("pump/debug", 0..300)).await;
    session.open(cluster.mqtt(1)).await.expect_only(&numbered("pump/debug", 50..300)).await;
    let metrics = Metrics::read(&cluster.edge_admins()[1]).await.expect("metrics");
    assert_eq!(metrics.sum("banyan_edge_mqtt_queue_overflows_total"), Some(1.0));
}

#[test]
fn a_stuck_member_does_not_make_its_group_repeat_other_messages() {
    beside(LIMIT, || async {
        let mut cluster = start(two_edges(), "").await;
        let mut stuck = Connect::new("stuck").receive_max(1).open(cluster.mqtt(0)).await;
        stuck.subscribe("$share/workers/jobs/#").await;
        let mut publisher = Connect::new("publisher").open(cluster.mqtt(0)).await;
        publisher.publish("jobs/a", "first").await;
        assert_eq!(stuck.receive().await.to_string(), "jobs/a first");
        let mut worker = Connect::new("worker").open(cluster.mqtt(1)).await;
        worker.subscribe("$share/workers/jobs/#").await;
        let jobs = numbered("jobs/a", 0..300);
        publisher.publish_all(0, &jobs).await;
        assert_eq!(worker.take(jobs.len()).await, jobs);
        // The progress is saved once a second, and nothing reports that.
        tokio::time::sleep(Duration::from_secs(4)).await;

        restart(&mut cluster).await;
        drop(stuck);
        publisher.publish("jobs/a", "last").await;
        let mut received = BTreeSet::new();
        while !received.contains("jobs/a first") || !received.contains("jobs/a last") {
            received.extend(worker.take(1).await);
        }
        assert_eq!(received.len(), 2, "{received:?}");
    });
}

#[test]
fn a_ping_behind_waiting_messages_gets_its_response_without_a_quorum() {
    beside(LIMIT, || async {
        let mut cluster = start(Config { edges: 1, ..two_edges() }, "").await;
        let mut client = Connect::new("sensor").open(cluster.mqtt(0)).await;
        client.publish("sensor/t", "0").await;
        cluster.signal_node(0, Signal::Stop);
        for _ in 0..150 {
            client.send_publish(0, 0, "sensor/t", b"1").await;
        }
        client.ping().await;
        cluster.signal_node(0, Signal::Continue);
        client.publish("sensor/t", "2").await;
        assert_eq!(stored(&cluster, "sensor/t").await.len(), 152);
    });
}
