//! Takeovers and wills when clients change edges, and when edges and leaders stop.
//!
//! `BANYAN_MQTT_WILLS` sets the number of clients of the killed edge (200).

use std::time::{Duration, Instant};

use banyan_program::open_files;
use banyan_testkit::wait::until_async;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::fault::Signal;
use cluster_tests::repeat::value_of;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use tokio::net::TcpStream;
use tokio::time::{sleep, sleep_until};

use super::client::{Client, KEEP_ALIVE_TIMEOUT, QUIET, SHUTTING_DOWN, TAKEN_OVER};
use super::connect::Connect;
use super::sessions::SESSIONS;
use super::setup::{LIMIT, run_cases, start, stored, two_edges};
use crate::support::{alone, beside, expect, waiting};

/// A clean session that has `Offline` as its will, on the topic that is also its client ID.
fn device(topic: &str) -> Connect {
    Connect::new(topic).will(topic, "Offline")
}

/// Connects, and publishes `Online` to the topic.
async fn go_online(connect: &Connect, topic: &str, address: &str) -> Client {
    let mut client = connect.open(address).await;
    client.retain(topic, "Online").await;
    client
}

#[test]
#[ignore = "gate"]
fn a_new_connection_takes_over_at_any_edge() {
    alone(LIMIT, || async {
        let cluster = start(two_edges(), "").await;
        run_cases!(
            &cluster,
            [
                the_old_will_precedes_the_messages_of_the_new_connection,
                a_client_without_a_will_or_a_session_is_taken_over,
                a_resumed_session_cancels_a_delayed_will_and_a_clean_start_publishes_it,
                a_disconnect_discards_the_will,
                a_silent_client_is_disconnected_and_its_will_is_published,
                two_devices_with_the_same_client_id_both_make_progress,
            ]
        );
    });
}

async fn the_old_will_precedes_the_messages_of_the_new_connection(cluster: &Cluster) {
    const TOPIC: &str = "tele/plug/LWT";
    let mut subscriber = Connect::new("dashboard").open(cluster.mqtt(1)).await;
    subscriber.subscribe(TOPIC).await;
    let mut stranger = device("tele/stranger/LWT").open(cluster.mqtt(0)).await;
    let mut old = go_online(&device(TOPIC), TOPIC, cluster.mqtt(0)).await;
    let mut expected = vec!["Online"];
    for edge in [0, 1, 0] {
        let mut new = device(TOPIC).open(cluster.mqtt(edge)).await;
        expected.push("Offline");
        assert_eq!(stored(cluster, TOPIC).await, expected, "the will precedes the CONNACK");
        new.retain(TOPIC, "Online").await;
        expected.push("Online");
        assert_eq!(std::mem::replace(&mut old, new).closed().await, Some(TAKEN_OVER));
    }
    let messages: Vec<String> = expected.iter().map(|state| format!("{TOPIC} {state}")).collect();
    subscriber.expect_only(&messages).await;
    stranger.ping().await;
}

async fn a_client_without_a_will_or_a_session_is_taken_over(cluster: &Cluster) {
    let old = Connect::new("plain").open(cluster.mqtt(0)).await;
    // No log entry orders the two connections, so the test keeps them apart in time.
    sleep(QUIET).await;
    let mut new = Connect::new("plain").open(cluster.mqtt(1)).await;
    assert_eq!(old.closed().await, Some(TAKEN_OVER));
    new.expect_nothing().await;
}

async fn a_resumed_session_cancels_a_delayed_will_and_a_clean_start_publishes_it(cluster: &Cluster) {
    const TOPIC: &str = "tele/patient/LWT";
    let patient = device(TOPIC).persistent().will_delay(600);
    let first = go_online(&patient, TOPIC, cluster.mqtt(0)).await;
    let second = go_online(&patient, TOPIC, cluster.mqtt(1)).await;
    assert_eq!(first.closed().await, Some(TAKEN_OVER));
    assert_eq!(stored(cluster, TOPIC).await, ["Online", "Online"]);
    let _third = device(TOPIC).open(cluster.mqtt(0)).await;
    assert_eq!(stored(cluster, TOPIC).await, ["Online", "Online", "Offline"]);
    assert_eq!(second.closed().await, Some(TAKEN_OVER));
}

async fn a_silent_client_is_disconnected_and_its_will_is_published(cluster: &Cluster) {
    const TOPIC: &str = "tele/silent/LWT";
    let mut subscriber = Connect::new("monitor").open(cluster.mqtt(1)).await;
    subscriber.subscribe(TOPIC).await;
    let start = Instant::now();
    let silent = device(TOPIC).keep_alive(2).open(cluster.mqtt(0)).await;
    assert_eq!(silent.closed().await, Some(KEEP_ALIVE_TIMEOUT));
    assert!(start.elapsed() >= Duration::from_secs(3), "{:?}", start.elapsed());
    subscriber.expect_only(&[format!("{TOPIC} Offline")]).await;
}

async fn a_disconnect_discards_the_will(cluster: &Cluster) {
    const TOPIC: &str = "tele/polite/LWT";
    let polite = device(TOPIC).version_3();
    go_online(&polite, TOPIC, cluster.mqtt(0)).await.disconnect().await;
    let _client = go_online(&polite, TOPIC, cluster.mqtt(1)).await;
    assert_eq!(stored(cluster, TOPIC).await, ["Online", "Online"]);
}

async fn two_devices_with_the_same_client_id_both_make_progress(cluster: &Cluster) {
    let address = cluster.mqtt(0);
    // A script that reconnects for each value is not treated as two devices that compete for one client ID.
    let start = Instant::now();
    for _ in 0..5 {
        let mut script = Connect::new("script").version_3().open(address).await;
        script.send_publish(0, 0, "meter/power", b"1").await;
        script.send(&[0xe0, 0]).await;
    }
    assert!(start.elapsed() < Duration::from_secs(4), "{:?}", start.elapsed());

    let twin = Connect::new("twin").version_3();
    let first = twin.open(address).await;
    let mut second = twin.open(address).await;
    assert_eq!(first.closed().await, None);
    let start = Instant::now();
    let third = twin.send(address, b"").await;
    second.publish("meter/power", "1").await;
    third.connack().await.expect("the third connection is accepted");
    assert!(start.elapsed() >= Duration::from_secs(1), "{:?}", start.elapsed());
}

#[test]
fn devices_that_leave_a_stopping_edge_and_reconnect_immediately_stay_online() {
    beside(LIMIT, || async {
        const DELAY_S: u32 = 2;
        let mut cluster = start(two_edges(), "").await;
        let topics: Vec<String> = (0..30).map(|number| format!("site{}/plug{number}", number % 8)).collect();
        let connect = async |topic: &String| go_online(&device(topic), topic, cluster.mqtt(0)).await;
        let clients = join_all(topics.iter().map(connect)).await;
        let _absent = device("absent/prompt").open(cluster.mqtt(0)).await;
        let _delayed = device("absent/delayed").persistent().will_delay(DELAY_S).open(cluster.mqtt(0)).await;
        let mut subscriber = Connect::new("dashboard").open(cluster.mqtt(1)).await;
        subscriber.subscribe("absent/#").await;

        let stopped_at = Instant::now();
        cluster.signal_edge(0, Signal::Terminate);
        let reconnects = clients.into_iter().zip(&topics).map(async |(client, topic)| {
            assert_eq!(client.closed().await, Some(SHUTTING_DOWN));
            go_online(&device(topic), topic, cluster.mqtt(1)).await
        });
        let wills = async {
            assert_eq!(subscriber.take(2).await, ["absent/prompt Offline", "absent/delayed Offline"]);
            assert!(
                stopped_at.elapsed() >= Duration::from_secs(DELAY_S.into()),
                "{:?}",
                stopped_at.elapsed()
            );
        };
        let (_clients, ()) = tokio::join!(join_all(reconnects), wills);
        let admin = &cluster.edge_admins()[0];
        until_async("the edge has stopped", async || TcpStream::connect(admin).await.is_err()).await;
        subscriber.expect_nothing().await;
        for topic in &topics {
            assert_eq!(stored(&cluster, topic).await, ["Online", "Offline", "Online"], "{topic}");
        }
    });
}

#[test]
#[ignore = "gate"]
fn the_will_of_every_client_of_a_killed_edge_is_published_once() {
    const APPLICATIONS: u64 = 8;
    let count = value_of("BANYAN_MQTT_WILLS", 200);
    waiting(LIMIT + Duration::from_millis(30 * count), || async {
        open_files::raise();
        let limits = "[limits]\nconnections_max = 15000\nsource_connections_max = 0\nsource_half_open_max = 0\nhandshakes_per_second = 0";
        let mut cluster = start(two_edges(), limits).await;
        let topic = |number: u64| format!("fleet{}/wills", number % APPLICATIONS);
        let connect = async |number: u64| {
            let connect = Connect::new(&format!("d{number}")).will(&topic(number), &number.to_string());
            let connect = if number.is_multiple_of(3) { connect.persistent() } else { connect };
            connect.open(cluster.mqtt(0)).await
        };
        let _clients: Vec<Client> = stream::iter(0..count).map(connect).buffered(50).collect().await;
        let _old = go_online(&device("tele/returning"), "tele/returning", cluster.mqtt(0)).await;
        let mut bystander = go_online(&device("tele/bystander"), "tele/bystander", cluster.mqtt(1)).await;
        let mut subscriber = Connect::new("dashboard").open(cluster.mqtt(1)).await;
        subscriber.subscribe("+/wills").await;

        cluster.kill_edge(0);
        let mut returning = go_online(&device("tele/returning"), "tele/returning", cluster.mqtt(1)).await;
        let wills: Vec<String> = (0..count).map(|number| format!("{} {number}", topic(number))).collect();
        subscriber.expect_unordered(&wills).await;

        cluster.start_all();
        cluster.wait_ready().await;
        subscriber.expect_nothing().await;
        let mut total = 0;
        for application in 0..APPLICATIONS.min(count) {
            total += stored(&cluster, &topic(application)).await.len();
        }
        assert_eq!(total, wills.len());
        assert_eq!(stored(&cluster, "tele/returning").await, ["Online", "Offline", "Online"]);
        assert_eq!(stored(&cluster, "tele/bystander").await, ["Online"]);
        tokio::join!(returning.ping(), bystander.ping());
    });
}

#[test]
fn a_will_delay_and_a_session_expiry_survive_a_killed_leader() {
    beside(LIMIT, || async {
        const DELAY_S: u32 = 5;
        let delay = Duration::from_secs(DELAY_S.into());
        // With one shard, the killed node leads the shard of every session.
        let mut cluster = start(Config { shards: 1, edges: 1, ..Config::default() }, "").await;
        let address = cluster.mqtt(0).to_owned();
        let mut subscriber = Connect::new("dashboard").open(&address).await;
        subscriber.subscribe("tele/#").await;
        let expiring = Connect::new("expiring").session_expiry(DELAY_S);
        let lasting = device("tele/lasting").persistent().will_delay(DELAY_S);
        expiring.open(&address).await.disconnect().await;
        let client = lasting.open(&address).await;
        let leader = cluster.leader(SESSIONS).await;
        let dropped_at = Instant::now();
        drop(client);
        // This gives the leader time to record the disconnects.
        subscriber.expect_nothing().await;
        cluster.kill_node(leader);

        assert_eq!(subscriber.take(1).await, ["tele/lasting Offline"]);
        assert!(dropped_at.elapsed() >= delay, "{:?}", dropped_at.elapsed());
        sleep_until((dropped_at + delay + QUIET).into()).await;
        let mut operator = cluster.device("/m2m");
        let container = format!("{SESSIONS}/expiring");
        let is_gone = async || operator.retrieve(&container).await.is_ok_and(|reply| reply.status == 404);
        until_async("the expired session is deleted", is_gone).await;
        assert!(!expiring.open(&address).await.has_session);
        expect("the new session", 200, operator.retrieve(&container).await);
        let client = lasting.open(&address).await;
        assert!(client.has_session);
        assert_eq!(stored(&cluster, "tele/lasting").await, ["Offline"]);
    });
}
