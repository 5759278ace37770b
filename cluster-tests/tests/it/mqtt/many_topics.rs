//! Searches and deletions in a tree with thousands of topics.

use banyan_testkit::form::size;

use super::connect::Connect;
use super::setup::{LIMIT, container, start, stored, two_edges};
use crate::support::{beside, busy, expect, peak_mib};

#[test]
#[ignore = "gate"]
fn wildcard_subscribers_get_the_messages_of_topics_that_earlier_searches_found_idle() {
    beside(LIMIT, || async {
        let cluster = start(two_edges(), "").await;
        let mut device = Connect::new("device").open(cluster.mqtt(0)).await;
        let replies: Vec<_> = (0..400).map(|number| format!("d/rpc/response/{number} old")).collect();
        device.publish_all(0, &replies).await;
        let sessions =
            ["d/#", "d/rpc/#", "d/rpc/response/+"].map(|filter| (filter, Connect::new(filter).persistent()));
        for (filter, session) in &sessions {
            let mut client = session.open(cluster.mqtt(1)).await;
            client.subscribe(filter).await;
            client.expect_nothing().await;
            client.disconnect().await;
        }
        let mut retained = Vec::new();
        for topic in ["d/rpc/response/200", "d/rpc/response/333new"] {
            device.retain(topic, "new").await;
            retained.push(format!("{topic} new"));
            for (filter, session) in &sessions {
                let mut resumed = session.open(cluster.mqtt(1)).await;
                resumed.expect_only(&[format!("{topic} new")]).await;
                resumed.disconnect().await;
                let mut client = Connect::new("clean").open(cluster.mqtt(1)).await;
                client.subscribe(filter).await;
                client.expect_unordered(&retained).await;
            }
        }
    });
}

#[test]
#[ignore = "extended: large-clusters"]
fn deleting_many_topics_takes_little_memory() {
    busy(4 * LIMIT, || async {
        let cluster = start(two_edges(), "").await;
        let mut bridge = Connect::new("bridge").open(cluster.mqtt(0)).await;
        let topic = |number| format!("home/homeassistant/sensor/dev{}/e{}/config", number / 10, number % 10);
        let messages: Vec<_> = (0..size(5_000, 8_000)).map(|number| topic(number) + " old").collect();
        bridge.publish_all(0, &messages).await;
        let node = cluster.pids()[0];
        let before = peak_mib(node);

        expect("the deletion", 204, cluster.device("/m2m").delete(&container("home/homeassistant")).await);
        // This message waits until all records of the old tree are removed.
        bridge.publish(&topic(0), "new").await;
        assert_eq!(stored(&cluster, &topic(0)).await, ["new"]);
        let peak = peak_mib(node);
        println!("the node has grown from {before} to {peak} MiB");
        assert!(peak <= before + 64);
    });
}
