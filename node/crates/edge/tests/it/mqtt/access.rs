//! Connections of clients that lose their access or exceed a limit.

use super::{
    ACCEPTED, Device, Node, Running, SOON, address, container, packet, start, start_with, subscribe_packet,
    text, until_observed, until_ready,
};
use banyan_edge::Config;
use banyan_model::StatusCode;
use banyan_program::clock;
use std::time::{Duration, Instant};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{sleep, timeout},
};

const HOME: &str = "/m2m/applications/home";

fn token(letter: char) -> String {
    format!("bny_{}", letter.to_string().repeat(42) + "A")
}

/// Starts an edge that requires credentials, and a node that knows `token('A')` for the application `home`.
async fn start_closed(change: impl FnOnce(&mut Config)) -> (Node, Running) {
    let node = Node::without_map().await;
    node.publish_map();
    node.token(&token('A'), HOME);
    let edge = start_with(&node, |config| {
        config.open = false;
        config.plaintext_credentials = true;
        config.mqtt.listen = Some(([127, 0, 0, 1], 0).into());
        change(config);
    })
    .await;
    until_ready(&edge).await;
    (node, edge)
}

/// Connects with a clean session and a token.
async fn log_in(edge: &Running, client_id: &str, token: &str) -> Device {
    let mut device = Device::connect(address(edge), 0xc0, &[client_id, "any", token]).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    device
}

/// Connects with MQTT 5 and a persistent session. Returns the client, the session-present flag and the reason code.
async fn log_in_with_version_5(edge: &Running, client_id: &str, token: &str) -> (Device, [u8; 2]) {
    let header = [5, 0xc0, 0, 60, 5, 0x11, 0, 0, 1, 0];
    let mut device = Device::connect_with(address(edge), &header, &[client_id, "any", token]).await;
    let connack = device.packet().await.expect("a CONNACK");
    (device, [connack[2], connack[3]])
}

/// Subscribes with MQTT 5 and QoS 1, and returns the reason code.
async fn subscribe_with_version_5(device: &mut Device, filter: &str) -> u8 {
    device.send(&subscribe_packet(&[0, 9, 0], filter, 1)).await;
    let suback = device.packet().await.expect("a SUBACK");
    assert_eq!(suback[0], 0x90);
    suback[suback.len() - 1]
}

#[tokio::test]
async fn a_subscriber_is_disconnected_when_its_token_expires() {
    let (node, edge) = start_closed(|_| {}).await;
    node.expiring_token(&token('B'), HOME, clock::now_ms() + 3_000);
    let mut expiring = log_in(&edge, "expiring", &token('B')).await;
    let mut lasting = log_in(&edge, "lasting", &token('A')).await;
    assert_eq!(expiring.subscribe("#", 1).await, 1);
    assert_eq!(lasting.subscribe("#", 1).await, 1);
    assert_eq!(expiring.packet().await, None);
    until_observed(&node, 1).await;
    node.arrive(&container("applications/home/containers/c"), "secret", false);
    assert_eq!(lasting.message().await.1, "c secret");
}

#[tokio::test]
async fn a_subscriber_is_disconnected_when_the_edge_missed_the_revocation_of_its_token() {
    let (node, edge) = start_closed(|_| {}).await;
    let mut device = log_in(&edge, "plug", &token('A')).await;
    assert_eq!(device.subscribe("#", 1).await, 1);
    let following = async {
        while !node.is_followed() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(SOON, following).await.expect("the edge follows revocations");
    node.revoke_token_and_forget(&token('A'));
    assert_eq!(device.packet().await, None);
}

#[tokio::test]
async fn the_watches_of_an_entity_are_limited_across_its_connections() {
    let (node, edge) = start_closed(|config| config.limits.identity_watches_max = 2).await;
    node.token(&token('B'), "/m2m/applications/other");
    let (mut first, _) = log_in_with_version_5(&edge, "first", &token('A')).await;
    let (mut second, _) = log_in_with_version_5(&edge, "second", &token('A')).await;
    assert_eq!(subscribe_with_version_5(&mut first, "a").await, 1);
    assert_eq!(subscribe_with_version_5(&mut second, "$apps/+/b").await, 1);
    assert_eq!(subscribe_with_version_5(&mut second, "c").await, 0x97);
    assert_eq!(log_in(&edge, "other", &token('B')).await.subscribe("c", 1).await, 1);
    // Subscribing again needs a second watch for the retained messages. Its rejection leaves the subscription in place.
    assert_eq!(subscribe_with_version_5(&mut first, "a").await, 0x97);
    node.arrive(&container("applications/home/containers/a"), "1", false);
    assert_eq!(first.packet().await.expect("a message")[0], 0x32);

    // A connection that takes over a session gets the permits of the old connection.
    let (mut first, connack) = log_in_with_version_5(&edge, "first", &token('A')).await;
    assert_eq!(connack, [1, 0]);
    first.send(&[0xe0, 0]).await;
    while first.packet().await.is_some() {}
    assert_eq!(subscribe_with_version_5(&mut second, "c").await, 1);
    // A session whose subscriptions exceed the watch limit is rejected but not deleted, and resumes once there is room.
    assert_eq!(log_in_with_version_5(&edge, "first", &token('A')).await.1, [0, 0x97]);
    second.send(&[0xe0, 0]).await;
    assert_eq!(second.packet().await, None);
    assert_eq!(log_in_with_version_5(&edge, "first", &token('A')).await.1, [1, 0]);
}

#[tokio::test]
async fn each_filter_counts_against_the_rate_limit_and_deliveries_do_not() {
    let (node, edge) = start_closed(|config| config.limits.identity_requests_per_second = 5).await;
    let started = Instant::now();
    let mut device = log_in(&edge, "plug", &token('A')).await;
    let filters: Vec<u8> =
        (0..19).flat_map(|number| [text(&format!("t{number}")), vec![1]].concat()).collect();
    device.send(&packet(0x82, &[&[0, 9], &filters])).await;
    assert_eq!(device.packet().await.expect("a SUBACK")[4..], [1; 19]);
    // The login and the filters are 20 requests, of which a burst of 10 is accepted immediately.
    assert!(started.elapsed() >= Duration::from_millis(1_800), "{:?}", started.elapsed());
    let receiving = async {
        for number in 0..90 {
            node.arrive(&container("applications/home/containers/t0"), &number.to_string(), false);
            assert_eq!(device.message().await.1, format!("t0 {number}"));
        }
    };
    timeout(SOON, receiving).await.expect("90 requests would take 18 s");
}

#[tokio::test]
async fn failed_logins_count_against_the_rate_limit_of_their_source() {
    let (_node, edge) = start_closed(|config| config.limits.source_requests_per_second = 5).await;
    let started = Instant::now();
    for number in 0..20 {
        let mut device =
            Device::connect(address(&edge), 0xc0, &["plug", "user", &format!("guess{number}")]).await;
        assert_eq!(device.answer().await, Some([0x20, 2, 0, 4]));
    }
    // A burst of 10 is accepted immediately.
    assert!(started.elapsed() >= Duration::from_millis(1_800), "{:?}", started.elapsed());
}

#[tokio::test]
async fn a_websocket_to_a_foreign_host_name_is_rejected_in_open_mode() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start(&node).await;
    until_ready(&edge).await;
    for (host, expected) in [("other.test:1883", "403 "), ("localhost:1883", "101 "), ("h:1883", "101 ")] {
        let mut socket = TcpStream::connect(address(&edge)).await.expect("a listener");
        let request = format!(
            "GET /mqtt HTTP/1.1\r\nHost: {host}\r\nOrigin: http://{host}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        );
        socket.write_all(request.as_bytes()).await.expect("a reader");
        let mut status = [0; 13];
        socket.read_exact(&mut status).await.expect("a response");
        assert_eq!(String::from_utf8_lossy(&status), format!("HTTP/1.1 {expected}"), "{host}");
    }
}

#[tokio::test]
async fn a_deleted_application_is_not_recreated_by_its_open_connection() {
    let (node, edge) = start_closed(|_| {}).await;
    let registrations =
        || node.requests().iter().filter(|line| line.starts_with("Create /applications ")).count();
    let fields = ["plug", "state", "offline", "any", &token('A')];
    let mut device = Device::connect(address(&edge), 0xc4, &fields).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    // The application does not exist yet, so creating the first message's instance fails, and so does creating its
    // container.
    node.answer_writes(&[StatusCode::NotFound; 2]);
    device.publish(1, "power", "1").await;
    assert_eq!(device.answer().await, Some([0x40, 2, 0, 1]));
    assert_eq!(registrations(), 1);
    // If only the container is missing, it is created.
    node.answer_writes(&[StatusCode::NotFound]);
    device.publish(2, "energy", "1").await;
    assert_eq!(device.answer().await, Some([0x40, 2, 0, 2]));

    node.answer_writes(&[StatusCode::NotFound; 2]);
    device.publish(3, "power", "2").await;
    assert_eq!(device.answer().await, None, "the connection closes without an acknowledgement");
    // A new connection with the same ID is accepted only after the will of the old one.
    let mut device = Device::connect(address(&edge), 0xc0, &["plug", "any", &token('A')]).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    assert_eq!(registrations(), 1);
    assert!(!node.requests().iter().any(|line| line.contains("/state/")), "the will is not published");
}
