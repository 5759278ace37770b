//! How clients reach an edge: before the cluster is up, through a proxy, and over a WebSocket.

use banyan_testkit::mqtt::{PUBACK, publish_packet};
use banyan_testkit::wait::{TIMEOUT, until_async};
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::fault::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::client::QOS_1;
use super::connect::Connect;
use super::setup::{LIMIT, prepare, run_cases, start_with_edges, stored};
use crate::support::beside;

const PLAIN: usize = 0;
const PROXIED: usize = 1;
const PROXIED_ONLY_WITH_TLS: usize = 2;

#[test]
fn an_early_client_gets_its_connack_once_the_cluster_is_known() {
    beside(LIMIT, || async {
        let mut cluster = prepare(Config::single(), &[""]);
        cluster.start_all();
        cluster.signal_node(0, Signal::Stop);
        until_async("the edge listens", async || TcpStream::connect(cluster.mqtt(0)).await.is_ok()).await;
        let mut plug = Connect::new("plug").version_3().send(cluster.mqtt(0), b"").await;
        plug.send_publish(QOS_1, 1, "meter/power", b"21.5").await;
        plug.expect_nothing().await;
        cluster.signal_node(0, Signal::Continue);
        let mut plug = plug.connack().await.expect("the client is accepted");
        plug.acknowledgement(PUBACK, 1).await;
        assert_eq!(stored(&cluster, "meter/power").await, ["21.5"]);
    });
}

#[test]
fn clients_connect_through_proxies_and_websockets() {
    beside(LIMIT, || async {
        let edges = [
            "",
            "proxy_protocol = true\n[limits]\nsource_connections_max = 1",
            "proxy_protocol = true\nproxy_protocol_tls_only = true",
        ];
        let cluster = start_with_edges(Config::single(), &edges).await;
        run_cases!(
            &cluster,
            [
                a_load_balancer_may_use_the_proxy_protocol,
                an_ingress_may_use_the_plain_listener_without_a_proxy_header,
                a_browser_connects_through_a_websocket_at_the_same_port,
                a_websocket_from_a_foreign_origin_is_rejected,
                a_websocket_to_a_foreign_host_name_is_rejected_in_open_mode,
            ]
        );
    });
}

async fn a_load_balancer_may_use_the_proxy_protocol(cluster: &Cluster) {
    let mut clients = Vec::new();
    for number in 0..3 {
        let header = format!("PROXY TCP4 192.0.2.{number} 10.0.0.1 12345 1883\r\n");
        let connect = Connect::new(&format!("balanced{number}")).version_3();
        let client = connect.send(cluster.mqtt(PROXIED), header.as_bytes()).await;
        clients.push(client.connack().await.expect("each source has its own limit"));
    }
}

async fn an_ingress_may_use_the_plain_listener_without_a_proxy_header(cluster: &Cluster) {
    Connect::new("ingress").version_3().open(cluster.mqtt(PROXIED_ONLY_WITH_TLS)).await;
}

async fn a_browser_connects_through_a_websocket_at_the_same_port(cluster: &Cluster) {
    let address = cluster.mqtt(PLAIN);
    let (mut browser, head) = upgrade(address, address, &format!("http://{address}")).await;
    assert!(head.starts_with("HTTP/1.1 101 ") && head.contains("Protocol: mqttv3.1\r\n"), "{head}");
    // Two packets in one frame, with a mask that changes nothing.
    let connect = Connect::new("page").version_3().to_packet();
    let publish = publish_packet(1, "meter/power", &[0, 1], b"21.5");
    let length = u8::try_from(connect.len() + publish.len()).expect("the packets are short");
    let frame = [&[0x82, 0x80 | length, 0, 0, 0, 0], &connect[..], &publish].concat();
    browser.write_all(&frame).await.expect("the connection is open");
    let mut responses = [0; 12];
    timeout(TIMEOUT, browser.read_exact(&mut responses)).await.expect("a response").expect("two packets");
    assert_eq!(responses, [0x82, 4, 0x20, 2, 0, 0, 0x82, 4, 0x40, 2, 0, 1]);
    assert_eq!(stored(cluster, "meter/power").await, ["21.5"]);
}

async fn a_websocket_from_a_foreign_origin_is_rejected(cluster: &Cluster) {
    let address = cluster.mqtt(PLAIN);
    let (mut stranger, head) = upgrade(address, address, "https://other.example.com").await;
    stranger.shutdown().await.expect("the connection is open");
    let mut body = String::new();
    stranger.read_to_string(&mut body).await.expect("the body is text");
    assert!(head.starts_with("HTTP/1.1 403 ") && body.contains("https://other.example.com"), "{head}{body}");
}

async fn a_websocket_to_a_foreign_host_name_is_rejected_in_open_mode(cluster: &Cluster) {
    for (host, status) in [("other.test:1883", 403), ("localhost:1883", 101), ("nscl:1883", 101)] {
        let (_, head) = upgrade(cluster.mqtt(PLAIN), host, &format!("http://{host}")).await;
        assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{host}: {head}");
    }
}

/// Sends a WebSocket handshake, and returns the connection and the head of the response.
async fn upgrade(address: &str, host: &str, origin: &str) -> (TcpStream, String) {
    let mut stream = TcpStream::connect(address).await.expect("the edge listens");
    let request = format!(
        "GET /mqtt HTTP/1.1\r\nHost: {host}\r\nOrigin: {origin}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\
         Sec-WebSocket-Protocol: mqttv3.1\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.expect("the connection is open");
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(timeout(TIMEOUT, stream.read_u8()).await.expect("a response").expect("a complete head"));
    }
    (stream, String::from_utf8(head).expect("the head is text"))
}
