//! The limits on packets, subscriptions and request rates.

use std::time::{Duration, Instant};

use banyan_testkit::wait::{TIMEOUT, eventually};
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::sse::EventStream;
use futures_util::future::join_all;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::access::BAD_LOGIN;
use super::client::{
    IN_FLIGHT_MAX, PACKET_TOO_LARGE, PUBREC, QOS_2, QUOTA_EXCEEDED, RECEIVE_MAXIMUM_EXCEEDED,
};
use super::connect::Connect;
use super::setup::{LIMIT, authorization, container, credentials, run_cases, start, start_with_edges};
use crate::support::beside;

const UNLIMITED: usize = 0;
const THREE_WATCHES: usize = 1;
const IDENTITY_RATE: usize = 2;
const SOURCE_RATE: usize = 3;

#[test]
fn an_edge_enforces_its_limits() {
    beside(LIMIT, || async {
        let users = credentials(&["home", "other", "busy"]);
        let edges = [
            "",
            "identity_watches_max = 3",
            "identity_requests_per_second = 5",
            "source_requests_per_second = 5",
        ]
        .map(|limit| format!("[limits]\n{limit}\n{users}"));
        let config = Config { tokens: true, shards: 2, ..Config::single() };
        let cluster = start_with_edges(config, &edges.each_ref().map(String::as_str)).await;
        run_cases!(
            &cluster,
            [
                a_client_that_exceeds_the_receive_maximum_is_disconnected,
                an_oversized_packet_is_rejected_by_its_header,
                the_subscriptions_of_an_entity_are_limited_across_its_connections,
                each_filter_counts_against_the_rate_limit_and_deliveries_do_not,
                failed_logins_count_against_the_rate_limit_of_their_source,
            ]
        );
    });
}

async fn a_client_that_exceeds_the_receive_maximum_is_disconnected(cluster: &Cluster) {
    let mut client = Connect::new("eager").user("other").open(cluster.mqtt(UNLIMITED)).await;
    let receive_max = u16::try_from(IN_FLIGHT_MAX).expect("a packet identifier");
    for id in 1..=receive_max {
        client.send_publish(QOS_2, id, "unreleased", b"1").await;
    }
    for id in 1..=receive_max {
        assert_eq!(client.acknowledgement(PUBREC, id).await, 0);
    }
    client.send_publish(QOS_2, receive_max + 1, "unreleased", b"1").await;
    assert_eq!(client.closed().await, Some(RECEIVE_MAXIMUM_EXCEEDED));
}

async fn an_oversized_packet_is_rejected_by_its_header(cluster: &Cluster) {
    let mut client = Connect::new("large").user("other").open(cluster.mqtt(UNLIMITED)).await;
    // The header of a PUBLISH of 256 MiB.
    client.send(&[0x30, 0xff, 0xff, 0xff, 0x7f]).await;
    assert_eq!(client.closed().await, Some(PACKET_TOO_LARGE));
}

async fn the_subscriptions_of_an_entity_are_limited_across_its_connections(cluster: &Cluster) {
    let address = cluster.mqtt(THREE_WATCHES);
    let session = Connect::new("first").user("home").persistent();
    let mut first = session.open(address).await;
    let mut second = Connect::new("second").user("home").persistent().open(address).await;
    first.subscribe("a").await;
    // This filter spans subtrees, so it counts once for each of the two shards.
    second.subscribe("$apps/+/b").await;
    assert_eq!(second.try_subscribe(&["c"], 1).await, [QUOTA_EXCEEDED]);
    Connect::new("other").user("other").open(address).await.subscribe("c").await;
    // A subscription that replaces another one does not count again.
    first.subscribe("a").await;
    second.publish("a", "1").await;
    assert_eq!(first.take(1).await, ["a 1"]);

    // A connection that takes over a session gets the permits of the old connection.
    let first = session.open(address).await;
    assert!(first.has_session);
    first.disconnect().await;
    second.subscribe("c").await;
    // A session whose subscriptions exceed the limit is rejected but not deleted, and resumes once there is room.
    assert_eq!(session.try_open(address).await.err(), Some(QUOTA_EXCEEDED));
    second.disconnect().await;
    assert!(session.open(address).await.has_session);
}

async fn each_filter_counts_against_the_rate_limit_and_deliveries_do_not(cluster: &Cluster) {
    let start = Instant::now();
    let mut plug = Connect::new("plug").version_3().user("busy").open(cluster.mqtt(IDENTITY_RATE)).await;
    let filters: Vec<String> = (0..19).map(|number| format!("t{number}")).collect();
    assert_eq!(plug.try_subscribe(&filters, 1).await, [1; 19]);
    // The login and the filters are 20 requests, of which a burst of 10 is accepted immediately.
    assert!(start.elapsed() >= Duration::from_millis(1_800), "{:?}", start.elapsed());
    let messages: Vec<String> = (0..90).map(|number| format!("t0 {number}")).collect();
    Connect::new("publisher")
        .user("busy")
        .open(cluster.mqtt(UNLIMITED))
        .await
        .publish_all(0, &messages)
        .await;
    timeout(Duration::from_secs(10), plug.expect_only(&messages)).await.expect("90 requests would take 18 s");
}

async fn failed_logins_count_against_the_rate_limit_of_their_source(cluster: &Cluster) {
    let start = Instant::now();
    for number in 0..20 {
        let guess = Connect::new("plug").version_3().login("user", &format!("guess{number}"));
        assert_eq!(guess.try_open(cluster.mqtt(SOURCE_RATE)).await.err(), Some(BAD_LOGIN));
    }
    // A burst of 10 is accepted immediately.
    assert!(start.elapsed() >= Duration::from_millis(1_800), "{:?}", start.elapsed());
}

#[test]
#[ignore = "gate"]
fn the_subscriptions_of_one_tenant_do_not_exhaust_the_watches_of_a_node() {
    beside(LIMIT, || async {
        const FILTERS: usize = 100;
        const UNITS: usize = 1_500;
        let settings =
            format!("[limits]\nidentity_watches_max = {UNITS}\n{}", credentials(&["alice", "bob"]));
        let config = Config { tokens: true, request: "observers_max = 4", ..Config::single() };
        let cluster = start(config, &settings).await;
        let address = cluster.mqtt(0);
        let filters: Vec<String> = (0..FILTERS).map(|number| format!("$apps/+/t{number}")).collect();
        let mut connections = Vec::new();
        let mut codes = Vec::new();
        for number in 0..5 {
            let mut bob = Connect::new(&format!("bob{number}")).user("bob").open(address).await;
            codes.extend(bob.try_subscribe(&filters, 1).await);
            connections.push(bob);
        }
        let granted = UNITS / cluster.shards() as usize;
        assert_eq!(codes, [vec![1; granted], vec![QUOTA_EXCEEDED; 5 * FILTERS - granted]].concat());

        // More sessions resume than the node has watches, so their reads wait for each other.
        let sessions: Vec<Connect> = (0..12)
            .map(|number| Connect::new(&format!("alice{number}")).user("alice").persistent())
            .collect();
        for session in &sessions {
            let mut client = session.open(address).await;
            client.subscribe("t1").await;
            client.disconnect().await;
        }
        let mut alice = Connect::new("alice").user("alice").open(address).await;
        alice.publish("t1", "1").await;
        let resume = async |session: &Connect| {
            let mut client = session.open(address).await;
            client.expect_only(&["t1 1"]).await;
            client
        };
        connections.extend(join_all(sessions.iter().map(resume)).await);

        // No subscription holds a watch after it has caught up, so a live stream gets one.
        let request = format!(
            "GET {}/readings HTTP/1.1\r\nHost: nscl\r\nAuthorization: {}\r\nAccept: text/event-stream\r\n\r\n",
            container("alice/live"),
            authorization("alice")
        );
        alice.publish("live", "1").await;
        let mut stream = eventually(TIMEOUT, async || {
            let socket = TcpStream::connect(&cluster.edges()[0]).await.expect("the edge listens");
            let stream = EventStream::open(socket, request.as_bytes()).await.expect("the edge responds");
            if stream.status == 200 { Ok(stream) } else { Err(stream.head) }
        })
        .await;
        alice.publish("live", "21.5").await;
        let event = async {
            while !stream.next().await.expect("an event").expect("an event").data.concat().contains(":21.5") {
            }
        };
        timeout(TIMEOUT, event).await.expect("the live stream delivers the value");
        join_all(connections.iter_mut().map(|client| client.expect_nothing())).await;
    });
}

#[test]
#[ignore = "gate"]
fn the_only_member_of_a_group_misses_nothing_while_its_tenant_has_no_memory() {
    beside(LIMIT, || async {
        let edges = ["", "[limits]\nbodies_bytes_max = 8388608"];
        let cluster = start_with_edges(Config { shards: 2, ..Config::single() }, &edges).await;
        let mut members = Vec::new();
        for group in 0..24 {
            let mut member =
                Connect::new(&format!("worker{group}")).receive_max(1).open(cluster.mqtt(1)).await;
            member.subscribe(&format!("$share/g{group}/jobs/#")).await;
            member.subscribe("start/now").await;
            members.push(member);
        }
        let mut publisher = Connect::new("dispatcher").open(cluster.mqtt(0)).await;
        // This message fills each window, so the jobs wait at the edge, where they would need twice the budget.
        publisher.publish("start/now", "1").await;
        let starts = join_all(members.iter_mut().map(|member| member.receive())).await;
        let jobs =
            ["a".repeat(700_000), "b".to_owned(), "c".repeat(100_000)].map(|job| format!("jobs/x {job}"));
        publisher.publish_all(0, &jobs).await;
        join_all(members.iter_mut().zip(&starts).map(async |(member, start)| {
            member.expect_nothing().await;
            member.acknowledge(start).await;
            assert!(member.take(3).await == jobs);
            member.expect_nothing().await;
        }))
        .await;
    });
}
