//! A client cannot use another client's identity, and plaintext at a TLS port is not processed
//! (docs/standard/security.md 8, test 10).

use std::time::{Duration, Instant};

use banyan_testkit::{certificates::Factory, wait::eventually};
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use rand::RngExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::LIMIT;
use super::cluster_with_keys;
use super::peer::{self, hex};
use super::provisioned::{Node, connect, import};
use crate::support::{beside, cluster, expect};

const REGISTER: &str = "POST /m2m/scls HTTP/1.1\nContent-Type: application/xml";
/// Half-open connections are closed after 10 s.
const CLOSED_WITHIN: Duration = Duration::from_secs(20);

#[test]
#[ignore = "gate"]
fn impersonating_the_scl_of_another_node_is_denied_and_audited() {
    if !peer::are_installed() {
        return;
    }
    beside(LIMIT, || async {
        let cluster = cluster_with_keys().await;
        let nodes = [Node::new("gw"), Node::new("other")];
        import(&cluster, &nodes).await;
        let address = &cluster.mid(0).psk;
        let mut other = nodes[1].kmr.s_client(&cluster.mid(1).psk, &[]);
        connect("other", &mut other, &nodes[1].kmr);
        let scl = |id: &str| body::scl(id, &format!("http://{id}.example.com/m2m"));
        assert_eq!(other.ask(REGISTER, &scl("other")).expect("a response").0, 201);

        for version in ["-tls1_2", "-tls1_3"] {
            let mut gw = nodes[0].kmr.s_client(address, &[version]);
            connect(version, &mut gw, &nodes[0].kmr);
            for id in ["other", "nobody"] {
                let (status, response) = gw.ask(REGISTER, &scl(id)).expect("a response");
                assert_eq!(status, 401, "{version} {id}: {response}");
                assert_eq!(
                    body::element(&response, "statusCode"),
                    Some("STATUS_PERMISSION_DENIED"),
                    "{response}"
                );
            }
            for (head, from) in [
                ("GET /m2m/scls/other HTTP/1.1", "/m2m/scls/other"),
                ("DELETE /m2m/scls/other HTTP/1.1", "/m2m/scls/other"),
                ("GET /m2m HTTP/1.1", "/m2m"),
                ("GET /m2m HTTP/1.1", "http://other.example.com/m2m/applications/a"),
            ] {
                let result = gw.ask(&format!("{head}\nFrom: {from}"), "");
                let (status, response) = result.expect("a response");
                assert_eq!(status, 403, "{version} {head} from {from}: {response}");
            }
        }
        let mut device = cluster.device("/m2m");
        let reply = expect("other", 200, device.retrieve("/m2m/scls/other").await);
        assert_eq!(body::element(reply.text(), "link"), Some("http://other.example.com/m2m"));
        expect("nobody", 404, device.retrieve("/m2m/scls/nobody").await);

        let id = hex(&nodes[0].id);
        for (what, count) in [("registration", 4), ("requestingEntity", 8)] {
            audited(&cluster, what, &id, count).await;
        }
    });
}

/// Waits until the leader's audit log has `count` rejections for an M2M node.
async fn audited(cluster: &Cluster, what: &str, node: &str, count: usize) {
    let attempt = async || {
        let log = cluster.audit(cluster.leader_of_keys().await);
        let parts = [format!("\"what\":\"{what}\""), "\"result\":\"refused\"".to_owned(), node.to_owned()];
        let actual = log.lines().filter(|line| parts.iter().all(|part| line.contains(part))).count();
        if actual == count {
            return Ok(());
        }
        Err(format!("{actual} of {count} refusals ({what}) of {node} in\n{log}"))
    };
    eventually(Duration::from_secs(10), attempt).await;
}

#[test]
fn plaintext_at_a_tls_port_is_rejected_and_not_logged() {
    beside(LIMIT, || async {
        let factory = Factory::new();
        let config = Config {
            keys: true,
            devices: Some(factory.folder()),
            log: "info,banyan_edge=trace,banyan_binding=trace,hyper=debug,rustls=debug".to_owned(),
            ..Config::default()
        };
        let cluster = cluster(config).await;
        let secret: u64 = rand::rng().random();
        let marker = format!("marker-{secret:016x}");
        for edge in 0..2 {
            let mid = cluster.mid(edge);
            for (what, address) in
                [("psk", &mid.psk), ("bootstrap", &mid.bootstrap), ("tls", &mid.tls), ("https", &mid.https)]
            {
                let scl = body::scl(&marker, &format!("http://{marker}.example.com/m2m"));
                let head = REGISTER.replace('\n', "\r\n");
                let request = format!(
                    "{head}\r\nHost: nscl\r\nFrom: {marker}\r\nContent-Length: {}\r\n\r\n{scl}",
                    scl.len()
                );
                let mut socket = TcpStream::connect(address).await.expect("it listens");
                socket.write_all(request.as_bytes()).await.expect("it is taken");
                let began = Instant::now();
                let mut response = Vec::new();
                // A reset is also acceptable: the data was not read.
                let ended = tokio::time::timeout(CLOSED_WITHIN, socket.read_to_end(&mut response)).await;
                assert!(ended.is_ok(), "{what} of edge {edge} stays open");
                // The only response is an error message, unless the reset discards it.
                let response = String::from_utf8_lossy(&response);
                let is_told =
                    response.starts_with("HTTP/1.1 400 ") && response.contains("this port expects TLS");
                assert!(response.is_empty() || is_told, "{what} of edge {edge}: {response}");
                println!("{what} of edge {edge} closed after {:?}", began.elapsed());
            }
        }
        // A log line from a later step shows that the logs include the earlier events.
        for edge in 0..2 {
            let log = cluster.edge_log(edge);
            assert!(log.contains("connected to the cluster"), "{log}");
            assert!(!log.contains(&marker), "edge {edge} logged a body");
        }
        for node in 0..cluster.len() {
            assert!(!cluster.node_log(node).contains(&marker), "node {node} logged a body");
        }
    });
}
