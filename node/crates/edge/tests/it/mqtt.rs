//! Devices that publish over MQTT 3.1.1: the requests that reach the cluster, and the packets that the devices receive.

mod access;
mod sessions;

use super::{Running, node::Node, start_with, until_ready};
use banyan_model::{Path, StatusCode};
use banyan_testkit::{
    mqtt::{
        clients::read_packet, connect_packet, packet, publish_packet, split_publish, subscribe_packet, text,
    },
    wait::until,
};
use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{sleep, timeout},
};

const ACCEPTED: [u8; 4] = [0x20, 2, 0, 0];
const SOON: Duration = Duration::from_secs(10);

/// A raw client: the test sends and reads every packet.
struct Device {
    stream: TcpStream,
    input: Vec<u8>,
}

impl Device {
    async fn open(address: SocketAddr) -> Device {
        Device { stream: TcpStream::connect(address).await.expect("a listener"), input: Vec::new() }
    }

    /// Sends a CONNECT. `fields`: the client id, then topic and message of a will, or a password after an empty user.
    async fn connect(address: SocketAddr, flags: u8, fields: &[&str]) -> Device {
        Device::connect_with(address, &[4, 2 | flags, 0, 60], fields).await
    }

    async fn connect_with(address: SocketAddr, header: &[u8], fields: &[&str]) -> Device {
        let mut device = Device::open(address).await;
        device.send(&connect_packet(header, fields)).await;
        device
    }

    async fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.expect("a reader");
    }

    async fn publish(&mut self, id: u8, topic: &str, value: &str) {
        self.send(&publish_packet(1, topic, &[0, id], value.as_bytes())).await;
    }

    /// Reads a packet of four bytes; `None` if the connection is closed.
    async fn answer(&mut self) -> Option<[u8; 4]> {
        Some(self.packet().await?.try_into().expect("a packet of four bytes"))
    }
}

async fn start(node: &Node) -> Running {
    start_with(node, |config| config.mqtt.listen = Some(([127, 0, 0, 1], 0).into())).await
}

fn address(edge: &Running) -> SocketAddr {
    edge.mqtt.expect("bound")
}

#[tokio::test]
async fn an_early_client_gets_its_connack_once_the_cluster_is_known() {
    let node = Node::without_map().await;
    let edge = start(&node).await;
    let mut device = Device::connect(address(&edge), 0, &["plug"]).await;
    device.publish(1, "meter/power", "21.5").await;
    assert!(timeout(Duration::from_millis(200), device.answer()).await.is_err());
    node.publish_map();
    assert_eq!(device.answer().await, Some(ACCEPTED));
    assert_eq!(device.answer().await, Some([0x40, 2, 0, 1]));
    assert_eq!(node.requests(), ["Create /applications/meter/containers/power/contentInstances by /m2m"]);
}

#[tokio::test]
async fn the_containers_for_a_first_message_are_created_top_down() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start(&node).await;
    let mut device = Device::connect(address(&edge), 0, &["plug"]).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    node.answer_writes(&[StatusCode::NotFound; 3]);
    device.publish(1, "home/tele/plug", "1").await;
    assert_eq!(device.answer().await, Some([0x40, 2, 0, 1]));
    let instances = "/applications/home/containers/tele/subcontainers/plug/contentInstances";
    let asked: Vec<String> = node.requests();
    let asked: Vec<&str> = asked.iter().filter_map(|line| line.split(' ').nth(1)).collect();
    let [tele, plug] = ["/applications/home/containers", "/applications/home/containers/tele/subcontainers"];
    assert_eq!(asked, [instances, plug, tele, "/applications", tele, plug, instances]);
}

#[tokio::test]
async fn a_failed_write_is_retried_and_a_rejected_message_is_acknowledged() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start(&node).await;
    let mut device = Device::connect(address(&edge), 0, &["plug"]).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    node.answer_writes(&[StatusCode::ServiceUnavailable, StatusCode::Created, StatusCode::Forbidden]);
    // QoS 0, as most devices send before they disconnect.
    device.send(&publish_packet(0, "meter/power", &[], b"1")).await;
    device.publish(2, "meter/power", "2").await;
    assert_eq!(device.answer().await, Some([0x40, 2, 0, 2]));
    assert_eq!(node.requests().len(), 3);
    device.send(&publish_packet(0, "meter/power", &[], b"3")).await;
    device.send(&[0xe0, 0]).await;
    drop(device);
    let stored = async {
        while node.requests().len() < 4 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(SOON, stored).await.expect("the last message is stored");
    let metrics = super::get(edge.admin, "/metrics").await;
    for line in [
        "banyan_edge_mqtt_messages_total{result=\"stored\"} 2\n",
        "banyan_edge_mqtt_messages_total{result=\"refused\"} 1\n",
    ] {
        assert!(metrics.contains(line), "{line} is not in\n{metrics}");
    }
}

#[tokio::test]
async fn a_message_is_not_acknowledged_while_the_cluster_cannot_store_it() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start(&node).await;
    let mut device = Device::connect(address(&edge), 0, &["plug"]).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    // The response of a node to a retained message before the cluster uses the feature that stores the flag.
    node.answer_writes(&[StatusCode::ServiceUnavailable; 2]);
    device.send(&packet(0x33, &[&text("home/switch"), &[0, 1], b"on"])).await;
    device.send(&[0xc0, 0]).await;
    assert_eq!(device.packet().await, Some(vec![0xd0, 0]), "the connection stays responsive");
    assert_eq!(device.answer().await, Some([0x40, 2, 0, 1]));
    assert_eq!(node.requests().iter().filter(|line| line.starts_with("Create")).count(), 3);
}

#[tokio::test]
async fn the_old_will_is_stored_before_the_new_connection_is_accepted() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start(&node).await;
    let mut old = Device::connect(address(&edge), 4, &["plug", "plug/state", "offline"]).await;
    assert_eq!(old.answer().await, Some(ACCEPTED));
    let mut stranger = Device::connect(address(&edge), 0, &["another"]).await;
    assert_eq!(stranger.answer().await, Some(ACCEPTED));
    assert_eq!(node.requests().len(), 0);
    let mut new = Device::connect(address(&edge), 0, &["plug"]).await;
    assert_eq!(new.answer().await, Some(ACCEPTED));
    assert_eq!(node.requests().len(), 1, "the will is stored");
    assert_eq!(old.answer().await, None);
    stranger.publish(1, "meter/power", "1").await;
    assert_eq!(stranger.answer().await, Some([0x40, 2, 0, 1]));

    // A will is not published after a DISCONNECT, but it is when the edge stops.
    let mut polite = Device::connect(address(&edge), 4, &["polite", "polite/state", "offline"]).await;
    assert_eq!(polite.answer().await, Some(ACCEPTED));
    polite.send(&[0xe0, 0]).await;
    assert_eq!(polite.answer().await, None);
    let mut last = Device::connect(address(&edge), 4, &["last", "last/state", "offline"]).await;
    assert_eq!(last.answer().await, Some(ACCEPTED));
    edge.stop.send(()).expect("running");
    timeout(SOON, edge.task).await.expect("it stops").expect("no panic");
    let wills: Vec<String> = node.requests();
    let wills: Vec<&str> = wills.iter().filter_map(|line| line.split('/').nth(2)).collect();
    assert_eq!(wills, ["plug", "meter", "last"]);
}

#[tokio::test]
async fn two_devices_with_the_same_client_id_both_make_progress() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start(&node).await;
    // A script that reconnects for each value is not treated as two devices that compete for one client ID.
    let begin = Instant::now();
    for _ in 0..5 {
        let mut device = Device::connect(address(&edge), 0, &["script"]).await;
        assert_eq!(device.answer().await, Some(ACCEPTED));
        device.send(&publish_packet(0, "meter/power", &[], b"1")).await;
        device.send(&[0xe0, 0]).await;
    }
    assert!(begin.elapsed() < Duration::from_secs(4), "{:?}", begin.elapsed());

    let mut devices = Vec::new();
    for _ in 0..2 {
        let mut device = Device::connect(address(&edge), 0, &["plug"]).await;
        assert_eq!(device.answer().await, Some(ACCEPTED));
        devices.push(device);
    }
    assert_eq!(devices[0].answer().await, None, "the older connection closes");
    let begin = Instant::now();
    let mut third = Device::connect(address(&edge), 0, &["plug"]).await;
    devices[1].publish(1, "meter/power", "1").await;
    assert_eq!(devices[1].answer().await, Some([0x40, 2, 0, 1]));
    assert_eq!(third.answer().await, Some(ACCEPTED));
    assert!(begin.elapsed() >= Duration::from_secs(1), "{:?}", begin.elapsed());
}

#[tokio::test]
async fn a_token_is_a_password_until_it_is_revoked() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start_with(&node, |config| {
        config.open = false;
        config.plaintext_credentials = true;
        config.mqtt.listen = Some(([127, 0, 0, 1], 0).into());
    })
    .await;
    until_ready(&edge).await;
    let token = format!("bny_{}", "A".repeat(43));
    node.token(&token, "/m2m/applications/home");
    let mut device = Device::connect(address(&edge), 0xc0, &["plug", "any", &token]).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    device.publish(1, "tele/plug", "1").await;
    assert_eq!(device.answer().await, Some([0x40, 2, 0, 1]));
    let stored = "Create /applications/home/containers/tele/subcontainers/plug/contentInstances by /m2m/applications/home";
    assert_eq!(node.requests().last().map(String::as_str), Some(stored));
    let following = async {
        while !node.is_followed() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(SOON, following).await.expect("the edge polls for revocations");
    node.revoke_token(&token);
    assert_eq!(device.answer().await, None, "the connection ends");
    let mut device = Device::connect(address(&edge), 0xc0, &["plug", "any", &token]).await;
    assert_eq!(device.answer().await, Some([0x20, 2, 0, 4]));
}

#[tokio::test]
async fn a_load_balancer_may_use_the_proxy_protocol() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start_with(&node, |config| {
        config.mqtt.listen = Some(([127, 0, 0, 1], 0).into());
        config.mqtt.proxy_protocol = true;
        config.limits.source_connections_max = 1;
    })
    .await;
    let mut devices = Vec::new();
    for number in 0..3 {
        let mut device = Device::open(address(&edge)).await;
        device.send(format!("PROXY TCP4 192.0.2.{number} 10.0.0.1 12345 1883\r\n").as_bytes()).await;
        device.send(&connect_packet(&[4, 2, 0, 60], &[&number.to_string()])).await;
        assert_eq!(device.answer().await, Some(ACCEPTED));
        devices.push(device);
    }
}

#[tokio::test]
async fn an_ingress_may_use_the_plain_listener_without_a_proxy_header() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start_with(&node, |config| {
        config.mqtt.listen = Some(([127, 0, 0, 1], 0).into());
        config.mqtt.proxy_protocol = true;
        config.mqtt.proxy_protocol_tls_only = true;
    })
    .await;
    let mut device = Device::connect(address(&edge), 0, &["page"]).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
}

impl Device {
    /// Subscribes with this QoS, and waits for the SUBACK.
    async fn subscribe(&mut self, filter: &str, qos: u8) -> u8 {
        self.send(&subscribe_packet(&[0, 9], filter, qos)).await;
        let response = self.packet().await.expect("a SUBACK");
        assert_eq!(response[..4], [0x90, 3, 0, 9]);
        response[4]
    }

    /// Reads the next packet; `None` if the connection is closed.
    async fn packet(&mut self) -> Option<Vec<u8>> {
        let read = timeout(SOON, read_packet(&mut self.stream, &mut self.input)).await;
        let (first, body) = read.expect("a packet in time").ok()?;
        Some(packet(first, &[&body]))
    }

    /// Reads the next message with QoS 1 or 2: its first byte, its topic and content, and its id.
    async fn message(&mut self) -> (u8, String, [u8; 2]) {
        let packet = self.packet().await.expect("a message");
        assert_eq!(packet[0] & 0xf0, 0x30, "{packet:?}");
        let [topic, id, payload] = split_publish(packet[0], &packet[2..]).expect("a short PUBLISH");
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
        (packet[0], format!("{} {}", text(topic), text(payload)), id.try_into().expect("QoS 1 or 2"))
    }

    async fn acknowledge(&mut self, id: [u8; 2]) {
        self.send(&[0x40, 2, id[0], id[1]]).await;
    }
}

fn container(text: &str) -> Path {
    Path::parse(text).expect("a path")
}

/// Waits until the node has this number of watches.
async fn until_observed(node: &Node, count: usize) {
    until(&format!("the node has {count} observers"), || node.observers() == count).await;
}

#[tokio::test]
async fn a_subscriber_gets_new_messages_until_it_unsubscribes() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start_with(&node, |config| {
        config.mqtt.listen = Some(([127, 0, 0, 1], 0).into());
        config.mqtt.subscriptions_max = 2;
    })
    .await;
    let mut device = Device::connect(address(&edge), 0, &["plug"]).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    assert_eq!(device.subscribe("home/+", 1).await, 1);
    assert_eq!(device.subscribe("$SYS/#", 0).await, 0);
    assert_eq!(device.subscribe("third", 0).await, 0x80, "more than the limit");
    assert_eq!(node.observers(), 1);
    let power = container("applications/home/containers/power");
    node.arrive(&power.child("subcontainers").child("x"), "0", false);
    node.arrive(&power, "1", true);
    node.arrive(&power, "2", false);
    let (first, message, id) = device.message().await;
    assert_eq!((first, message.as_str()), (0x32, "home/power 1"), "new, so without the retain flag");
    assert_eq!(device.message().await.1, "home/power 2");
    device.acknowledge(id).await;
    device.send(&packet(0xa2, &[&[0, 10], &text("home/+")])).await;
    assert_eq!(device.answer().await, Some([0xb0, 2, 0, 10]));
    until_observed(&node, 0).await;
    let refusals = super::get(edge.admin, "/metrics").await;
    assert!(refusals.contains("banyan_edge_mqtt_deliveries_total{result=\"sent\"} 2\n"), "{refusals}");
}

#[tokio::test]
async fn a_message_that_is_never_acknowledged_blocks_no_other() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start_with(&node, |config| {
        config.mqtt.listen = Some(([127, 0, 0, 1], 0).into());
        config.mqtt.in_flight_max = 2.try_into().expect("more than 0");
    })
    .await;
    let mut device = Device::connect(address(&edge), 0, &["small"]).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    assert_eq!(device.subscribe("home/large", 1).await, 1);
    assert_eq!(device.subscribe("home/power", 1).await, 1);
    node.arrive(&container("applications/home/containers/large"), "too large for it", false);
    assert_eq!(device.message().await.1, "home/large too large for it");
    for number in 0..10 {
        node.arrive(&container("applications/home/containers/power"), &number.to_string(), false);
        let (_, message, id) = device.message().await;
        assert_eq!(message, format!("home/power {number}"));
        device.acknowledge(id).await;
    }
}

#[tokio::test]
async fn a_persistent_session_resumes_at_another_edge_after_the_old_will() {
    let node = Node::without_map().await;
    node.publish_map();
    let (first, second) = (start(&node).await, start(&node).await);
    let kept = |edge: &Running| {
        Device::connect_with(address(edge), &[4, 4, 0, 60], &["plug", "plug/state", "offline"])
    };
    let mut old = kept(&first).await;
    assert_eq!(old.answer().await, Some(ACCEPTED), "no session yet");
    assert_eq!(old.subscribe("home/power", 1).await, 1);
    let power = container("applications/home/containers/power");
    node.arrive(&power, "1", false);
    assert_eq!(old.message().await.1, "home/power 1");

    let mut new = kept(&second).await;
    assert_eq!(new.answer().await, Some([0x20, 2, 1, 0]), "the session is present");
    let wills = ["Create /applications/plug/containers/state/contentInstances by /m2m"];
    assert_eq!(node.requests(), wills, "stored before the CONNACK");
    assert_eq!(old.packet().await, None);
    node.arrive(&power, "2", false);
    let (first_octet, message, id) = new.message().await;
    assert_eq!((first_octet, message.as_str()), (0x3a, "home/power 1"), "again: it was not acknowledged");
    new.acknowledge(id).await;
    assert_eq!(new.message().await.1, "home/power 2", "it has not subscribed again");

    // A clean session inherits nothing from the old one.
    let mut clean = Device::connect(address(&first), 0, &["plug"]).await;
    assert_eq!(clean.answer().await, Some(ACCEPTED));
    assert_eq!(new.packet().await, None);
    let mut last = kept(&second).await;
    assert_eq!(last.answer().await, Some(ACCEPTED));
}

#[tokio::test]
async fn a_retained_value_that_is_resent_on_connect_is_not_stored_again() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start(&node).await;
    node.arrive(&container("applications/home/containers/power"), "21.5", true);
    let mut device = Device::connect(address(&edge), 0, &["esp"]).await;
    assert_eq!(device.answer().await, Some(ACCEPTED));
    let retained = async |device: &mut Device, id: u8, value: &str| {
        device.send(&packet(0x33, &[&text("home/power"), &[0, id], value.as_bytes()])).await;
        assert_eq!(device.answer().await, Some([0x40, 2, 0, id]));
        node.requests().iter().filter(|line| line.starts_with("Create")).count()
    };
    assert_eq!(retained(&mut device, 1, "21.5").await, 0, "the container has it");
    assert_eq!(retained(&mut device, 2, "21.5").await, 1, "measured again");
    assert_eq!(retained(&mut device, 3, "").await, 2, "subscribers must learn that the value is cleared");
    // No container is created for an empty message.
    node.answer_writes(&[StatusCode::NotFound]);
    device.publish(4, "home/cmnd", "").await;
    assert_eq!(device.answer().await, Some([0x40, 2, 0, 4]));
    assert_eq!(node.requests().iter().filter(|line| line.starts_with("Create")).count(), 3);
}

#[tokio::test]
async fn a_browser_connects_through_a_websocket_at_the_same_port() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start(&node).await;
    let request = |page: &str| {
        format!(
            "GET /mqtt HTTP/1.1\r\nHost: {}\r\nOrigin: {page}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\
             Sec-WebSocket-Protocol: mqttv3.1\r\n\r\n",
            address(&edge)
        )
    };
    let mut browser = Device::open(address(&edge)).await;
    browser.send(request(&format!("http://{}", address(&edge))).as_bytes()).await;
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") {
        response.push(browser.stream.read_u8().await.expect("a response"));
    }
    let response = String::from_utf8(response).expect("text");
    assert!(
        response.starts_with("HTTP/1.1 101 ") && response.contains("Protocol: mqttv3.1\r\n"),
        "{response}"
    );
    // Two packets in one frame, with a mask that changes nothing.
    let connect = connect_packet(&[4, 2, 0, 60], &["page"]);
    let publish = publish_packet(1, "meter/power", &[0, 1], b"21.5");
    let length = u8::try_from(connect.len() + publish.len()).expect("short");
    browser.send(&[&[0x82, 0x80 | length, 0, 0, 0, 0], &connect[..], &publish].concat()).await;
    let mut responses = [0; 12];
    browser.stream.read_exact(&mut responses).await.expect("two packets");
    assert_eq!(responses, [0x82, 4, 0x20, 2, 0, 0, 0x82, 4, 0x40, 2, 0, 1]);
    assert_eq!(node.requests(), ["Create /applications/meter/containers/power/contentInstances by /m2m"]);

    let mut stranger = Device::open(address(&edge)).await;
    stranger.send(request("https://other.example.com").as_bytes()).await;
    let head =
        timeout(SOON, stranger.stream.read_u32()).await.expect("a response in time").expect("a response");
    assert_eq!(head.to_be_bytes(), *b"HTTP");
    stranger.stream.shutdown().await.expect("open");
    let mut rest = String::new();
    stranger.stream.read_to_string(&mut rest).await.expect("text");
    assert!(rest.contains("403") && rest.contains("https://other.example.com"), "{rest}");
}
