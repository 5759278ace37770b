//! A NAF hands over a root key, and the gateway connects with its B-TID.

use std::time::Duration;

use banyan_net::mid::{ConnectorConfig, PskConnector};
use banyan_testkit::certificates::Factory;
use cluster_tests::certificates::tls_client;
use cluster_tests::cluster::{Cluster, Config};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::peer::hex;
use super::provisioned::{Node, Psk};
use super::{LIMIT, handshake};
use crate::support::{beside, cluster};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// Longer than an edge caches an unknown identity.
const KNOWN_WITHIN: Duration = Duration::from_secs(15);

/// Posts `body` with a client certificate from the factory `of`. Returns the status and the response.
async fn post(address: &str, of: &Factory, trusts: &Factory, body: &str) -> std::io::Result<(u16, String)> {
    let client = tls_client(of, "naf", trusts);
    let asking = async {
        let socket = TcpStream::connect(address).await?;
        let name = "localhost".try_into().expect("a name");
        let mut stream = TlsConnector::from(client).connect(name, socket).await?;
        let head =
            format!("POST /keys HTTP/1.1\r\nhost: n\r\nconnection: close\r\ncontent-length: {}", body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        let status = response.get(9..12).and_then(|status| status.parse().ok());
        Ok((status.ok_or_else(|| std::io::Error::other(response.clone()))?, response))
    };
    tokio::time::timeout(RESPONSE_TIMEOUT, asking).await.expect("an answer, or a refusal")
}

fn body(node: &Node, psk: &Psk, index: u32) -> String {
    serde_json::json!({
        "node_id": hex(&node.id), "index": index, "kmr": hex(&psk.key), "identity": psk.identity,
        "scl_id": node.scl, "lifetime_s": 3_600,
    })
    .to_string()
}

/// Retries a handshake until the edge no longer caches the identity as unknown.
async fn connects(cluster: &Cluster, edge: usize, psk: &Psk) {
    let connector = PskConnector::new(&ConnectorConfig::default()).expect("OpenSSL can be set up");
    let address = cluster.mid(edge).psk.clone();
    let coming = async {
        while handshake(&connector, &address, psk).await.is_err() {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    let came = tokio::time::timeout(KNOWN_WITHIN, coming).await;
    came.unwrap_or_else(|_| panic!("{} is not accepted at edge {edge}", psk.identity));
}

#[test]
#[ignore = "gate"]
fn a_key_that_is_handed_over_opens_a_channel_under_its_b_tid() {
    beside(LIMIT, || async {
        let factory = Factory::new();
        let stranger = Factory::with_name("stranger");
        let issue = |of: &Factory| of.issue("naf", 7, |_| {});
        issue(&factory);
        issue(&stranger);
        let config = Config { keys: true, handover: Some(factory.folder()), ..Config::default() };
        let cluster = cluster(config).await;
        let node = Node::new("gw");
        let first = Psk { identity: "Zmlyc3Q=@bsf.operator.example.com".to_owned(), ..node.kmr.clone() };
        let second = Psk { identity: "c2Vjb25k@bsf.operator.example.com".to_owned(), key: [9; 32] };
        let leader = cluster.leader_of_keys().await;
        let follower = (leader + 1) % cluster.len();

        let connector = PskConnector::new(&ConnectorConfig::default()).expect("OpenSSL can be set up");
        let early = handshake(&connector, &cluster.mid(0).psk, &first).await;
        assert!(early.is_err(), "the key is not known yet");

        // The request of a client with a certificate from another CA is not even read.
        let other = post(cluster.handover(leader), &stranger, &factory, &body(&node, &first, 1)).await;
        assert!(other.is_err(), "{other:?}");

        for (attribute, from, to) in [
            ("index", "\"index\":1", "\"index\":0"),
            ("kmr", &hex(&first.key)[..], "2a"),
            ("node_id", &hex(&node.id)[..], "node"),
        ] {
            let bad = body(&node, &first, 1).replace(from, to);
            let (status, response) =
                post(cluster.handover(follower), &factory, &factory, &bad).await.expect(to);
            assert_eq!(status, 400, "{attribute}: {response}");
            assert!(response.contains(&format!("\"attribute\":\"{attribute}\"")), "{response}");
        }

        // Send the key to a follower, then again to the leader.
        for at in [follower, leader] {
            let answered = post(cluster.handover(at), &factory, &factory, &body(&node, &first, 1)).await;
            let (status, response) = answered.expect("its certificate is good");
            assert_eq!(status, 201, "{response}");
        }
        for edge in 0..2 {
            connects(&cluster, edge, &first).await;
        }
        let duplicate = body(&node, &second, 1);
        let (status, response) =
            post(cluster.handover(leader), &factory, &factory, &duplicate).await.expect("good");
        assert_eq!(status, 409, "another key has this index: {response}");

        // The next GBA run produces a new key with a new B-TID.
        let next = body(&node, &second, 2);
        let (status, response) =
            post(cluster.handover(follower), &factory, &factory, &next).await.expect("good");
        assert_eq!(status, 201, "{response}");
        connects(&cluster, 0, &second).await;

        let lines = cluster.audit(cluster.leader_of_keys().await);
        for result in ["accepted", "refused"] {
            let is_logged = lines.lines().any(|line| {
                [
                    "\"what\":\"import\"",
                    &format!("\"result\":\"{result}\""),
                    "\"source\":\"handover naf\"",
                    &hex(&node.id),
                ]
                .iter()
                .all(|part| line.contains(part))
            });
            assert!(is_logged, "{result}: {lines}");
        }
        let logs: String = (0..cluster.len()).map(|node| cluster.node_log(node)).collect();
        for key in [&first.key, &second.key] {
            assert!(!logs.contains(&hex(key)) && !lines.contains(&hex(key)), "a key was logged");
        }
        assert!(logs.contains("imported a root key from the handover port"), "{logs}");
    });
}
