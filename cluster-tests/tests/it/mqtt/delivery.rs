//! Delivery to subscribers that are slow or fail, and across changes of the shard map.

use std::collections::{BTreeMap, BTreeSet};

use cluster_tests::cluster::{Cluster, Config};

use super::client::{Client, QOS_1, RETAIN};
use super::connect::Connect;
use super::setup::{LIMIT, run_cases, start, start_with_edges, two_edges};
use crate::support::beside;

const DEFAULT: usize = 0;
const LIMITED: usize = 1;
const KEEPS_OVERTAKEN: usize = 2;

#[test]
#[ignore = "gate"]
fn subscribers_get_their_messages_within_their_limits() {
    beside(LIMIT, || async {
        let edges = ["", "subscriptions_max = 2\nin_flight_max = 2", "drop_overtaken = false"];
        let cluster = start_with_edges(two_edges(), &edges).await;
        run_cases!(
            &cluster,
            [
                a_subscriber_gets_new_messages_until_it_unsubscribes,
                a_message_that_is_never_acknowledged_blocks_no_other,
                a_subscriber_that_acknowledges_out_of_order_loses_nothing,
                a_slow_subscriber_gets_everything_in_order,
                a_filter_finds_its_few_retained_messages_among_many,
                a_message_that_a_member_rejects_goes_to_no_other_member,
            ]
        );
    });
}

async fn a_subscriber_gets_new_messages_until_it_unsubscribes(cluster: &Cluster) {
    let mut plug = Connect::new("plug").version_3().open(cluster.mqtt(LIMITED)).await;
    plug.subscribe("home/+").await;
    plug.subscribe("home/last/#").await;
    assert_eq!(plug.try_subscribe(&["third"], 0).await, [0x80], "more than mqtt.subscriptions_max");
    let mut publisher = Connect::new("home").open(cluster.mqtt(DEFAULT)).await;
    publisher.publish("home/power/x", "0").await;
    publisher.retain("home/power", "1").await;
    publisher.publish("home/power", "2").await;
    let message = plug.receive().await;
    assert_eq!(message.to_string(), "home/power 1");
    assert_eq!(message.flags, QOS_1, "a new message has no retain flag");
    plug.acknowledge(&message).await;
    assert_eq!(plug.take(1).await, ["home/power 2"]);

    plug.unsubscribe("home/+").await;
    publisher.publish("home/power", "3").await;
    publisher.publish("home/last/x", "4").await;
    plug.expect_only(&["home/last/x 4"]).await;
    plug.subscribe("third").await;
}

/// MQTT-4.8.2-6.
async fn a_message_that_a_member_rejects_goes_to_no_other_member(cluster: &Cluster) {
    let mut rejecting = Connect::new("rejecting").open(cluster.mqtt(DEFAULT)).await;
    rejecting.subscribe("$share/cooks/orders/#").await;
    let mut publisher = Connect::new("orders").open(cluster.mqtt(DEFAULT)).await;
    publisher.publish("orders/soup", "1").await;
    let message = rejecting.receive().await;
    let mut other = Connect::new("other-cook").open(cluster.mqtt(DEFAULT)).await;
    other.subscribe("$share/cooks/orders/#").await;
    rejecting.reject(&message).await;
    rejecting.disconnect().await;
    publisher.publish("orders/soup", "2").await;
    other.expect_only(&["orders/soup 2"]).await;
}

async fn a_message_that_is_never_acknowledged_blocks_no_other(cluster: &Cluster) {
    let mut small = Connect::new("small").version_3().open(cluster.mqtt(LIMITED)).await;
    small.subscribe("window/large").await;
    small.subscribe("window/power").await;
    let mut publisher = Connect::new("window").open(cluster.mqtt(DEFAULT)).await;
    publisher.publish("window/large", "too large").await;
    assert_eq!(small.receive().await.to_string(), "window/large too large");
    for number in 0..10 {
        publisher.publish("window/power", &number.to_string()).await;
        assert_eq!(small.take(1).await, [format!("window/power {number}")]);
    }
}

async fn a_subscriber_that_acknowledges_out_of_order_loses_nothing(cluster: &Cluster) {
    const WINDOW: usize = 100;
    const ACKNOWLEDGED: usize = 30;
    let session = Connect::new("workers").version_3().persistent();
    let mut workers = session.open(cluster.mqtt(KEEPS_OVERTAKEN)).await;
    workers.subscribe("pool/#").await;
    workers.disconnect().await;
    let mut messages: Vec<String> = (0..300).map(|number| format!("pool/job {number}")).collect();
    Connect::new("pool").open(cluster.mqtt(DEFAULT)).await.publish_all(0, &messages).await;

    let mut workers = session.open(cluster.mqtt(KEEPS_OVERTAKEN)).await;
    for _ in 1..WINDOW {
        workers.receive().await;
    }
    // Each acknowledgement overtakes all other messages, and makes room for one more.
    let acknowledged: Vec<String> = messages.drain(WINDOW - 1..WINDOW - 1 + ACKNOWLEDGED).collect();
    assert_eq!(workers.take(ACKNOWLEDGED).await, acknowledged);
    workers.receive().await;
    workers.disconnect().await;
    session.open(cluster.mqtt(KEEPS_OVERTAKEN)).await.expect_only(&messages).await;
}

async fn a_slow_subscriber_gets_everything_in_order(cluster: &Cluster) {
    // The backlog exceeds the buffer of a subscriber, which holds 10,000 messages.
    let messages: Vec<String> = (0..13_000).map(|number| format!("slow/t{} {number}", number % 3)).collect();
    let (backlog, later) = messages.split_at(12_000);
    let mut slow = Connect::new("slow").receive_max(50).open(cluster.mqtt(DEFAULT)).await;
    slow.subscribe("slow/#").await;
    let mut publisher = Connect::new("fast").open(cluster.mqtt(DEFAULT)).await;
    publisher.publish_all(0, backlog).await;
    // More messages arrive while the subscriber catches up, and after it has.
    tokio::join!(publisher.publish_all(0, later), slow.expect_only(&messages));
    publisher.publish("slow/t0", "last").await;
    slow.expect_only(&["slow/t0 last"]).await;
}

async fn a_filter_finds_its_few_retained_messages_among_many(cluster: &Cluster) {
    let config = |device: u32, entity: u32| format!("discovery/sensor/d{device}/e{entity}/config {entity}");
    let all: Vec<String> = (0..1_000).map(|number| config(number / 10, number % 10)).collect();
    Connect::new("devices").open(cluster.mqtt(DEFAULT)).await.publish_all(RETAIN, &all).await;
    let mut subscriber = Connect::new("discovery").open(cluster.mqtt(DEFAULT)).await;
    subscriber.subscribe("+/+/d7/+/config").await;
    subscriber.expect_unordered(&all[70..80]).await;
    subscriber.subscribe("discovery/#").await;
    subscriber.expect_unordered(&all).await;
}

#[test]
fn the_messages_of_a_lost_member_go_to_another_member_of_its_group() {
    beside(LIMIT, || async {
        let mut cluster = start(two_edges(), "").await;
        let mut members = Vec::new();
        for (name, edge) in [("survivor", 0), ("dropped", 0), ("stranded", 1)] {
            let mut member = Connect::new(name).open(cluster.mqtt(edge)).await;
            member.subscribe("$share/workers/jobs/#").await;
            members.push(member);
        }
        let [mut survivor, mut dropped, mut stranded] = members.try_into().expect("there are three members");
        let jobs: Vec<String> = (0..60).map(|number| format!("jobs/t{number} {number}")).collect();
        let (early, late) = jobs.split_at(30);
        let mut publisher = Connect::new("dispatcher").open(cluster.mqtt(0)).await;
        publisher.publish_all(0, early).await;
        // Both members have a message that they never acknowledge.
        dropped.receive().await;
        stranded.receive().await;
        drop(dropped);
        cluster.kill_edge(1);
        publisher.publish_all(0, late).await;
        expect_at_least_once(&mut survivor, &jobs).await;
    });
}

#[test]
fn sessions_and_groups_miss_nothing_when_shards_are_split_and_merged() {
    beside(LIMIT, || async {
        let cluster = start(Config { shards: 2, ..two_edges() }, "").await;
        let subscribed = async |connect: &Connect, filter: &str| {
            let mut client = connect.open(cluster.mqtt(1)).await;
            client.subscribe(filter).await;
            client
        };
        let [absent, returning, absent_member] =
            ["absent", "returning", "absent-member"].map(|name| Connect::new(name).persistent());
        let mut online = subscribed(&Connect::new("online"), "+/+").await;
        let mut online_member = subscribed(&Connect::new("online-member"), "$share/online/+/+").await;
        subscribed(&absent, "+/+").await.disconnect().await;
        subscribed(&returning, "+/+").await.disconnect().await;
        subscribed(&absent_member, "$share/absent/+/+").await.disconnect().await;

        let mut publisher = Connect::new("publisher").open(cluster.mqtt(0)).await;
        let mut all = Vec::new();
        // The split creates shard 3 between the shards 1 and 2, and shard 2 is then merged into it.
        let changes = [None, Some(["split", "1"]), Some(["merge", "2"]), None];
        for (round, change) in changes.into_iter().enumerate() {
            // Each of 16 applications gets six messages on three topics.
            let message = |number: usize| format!("a{}/t{} {round}-{number}", number % 16, number % 3);
            let messages: Vec<String> = (0..96).map(message).collect();
            let (before, after) = messages.split_at(48);
            publisher.publish_all(0, before).await;
            if let Some([change, shard]) = change {
                let output = cluster.ctl(&["shard", change, shard, "--wait-s", "60"], 0).await;
                output.unwrap_or_else(|why| panic!("failed to {change} shard {shard}: {why}"));
            }
            publisher.publish_all(0, after).await;

            expect_order_per_application(&mut online, &messages).await;
            expect_at_least_once(&mut online_member, &messages).await;
            let mut client = returning.open(cluster.mqtt(round % 2)).await;
            expect_order_per_application(&mut client, &messages).await;
            client.disconnect().await;
            all.extend(messages);
        }
        let mut client = absent.open(cluster.mqtt(0)).await;
        expect_order_per_application(&mut client, &all).await;
        tokio::join!(client.expect_nothing(), online.expect_nothing());
        expect_at_least_once(&mut absent_member.open(cluster.mqtt(0)).await, &all).await;
    });
}

/// Asserts that the next messages are the expected ones, and that those of each application are in order.
async fn expect_order_per_application(client: &mut Client, expected: &[String]) {
    fn by_application(messages: &[String]) -> BTreeMap<&str, Vec<&str>> {
        let mut applications = BTreeMap::<_, Vec<_>>::new();
        for message in messages {
            let (application, rest) = message.split_once('/').expect("the topic has several levels");
            applications.entry(application).or_default().push(rest);
        }
        applications
    }
    assert_eq!(by_application(&client.take(expected.len()).await), by_application(expected));
}

/// Receives until all expected messages have arrived. A shared subscription may repeat and reorder messages.
async fn expect_at_least_once(client: &mut Client, expected: &[String]) {
    let mut missing: BTreeSet<&String> = expected.iter().collect();
    while !missing.is_empty() {
        missing.remove(&client.take(1).await[0]);
    }
}
