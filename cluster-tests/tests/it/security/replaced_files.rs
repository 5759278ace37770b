//! Certificates, keys and revocation lists are replaced while the edges run (docs/standard/security.md 8, test 8).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use banyan_net::tls::ClientConfig;
use banyan_testkit::{certificates::Factory, wait::eventually};
use cluster_tests::certificates::{openssl_options, tls_client};
use cluster_tests::cluster::{Cluster, Config};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::peer::{self, Peer};
use super::provisioned::{BOOTSTRAP, CONNECT, CONNECTION_LABEL, Node, import};
use super::{LIMIT, certificates::CERTIFICATE_REVOKED};
use crate::support::{beside, cluster};

/// Serial numbers of a certificate that stays valid, and of one that is revoked during the test.
const GOOD: u64 = 4;
const REVOKED: u64 = 5;
const ROUNDS: u64 = 5;

#[test]
#[ignore = "gate"]
fn replaced_files_apply_to_the_next_handshake_without_rejecting_valid_clients() {
    if !peer::are_installed() {
        return;
    }
    beside(LIMIT, || async {
        let factory = Factory::new();
        let nodes = [Node::new("good"), Node::new("revoked")];
        factory.issue_device("good", GOOD, &nodes[0].id);
        factory.issue_device("revoked", REVOKED, &nodes[1].id);
        let devices = Some(factory.folder());
        let cluster = cluster(Config { keys: true, devices, ..Config::default() }).await;
        import(&cluster, &nodes).await;
        let before = cluster.pids();
        let first = shown(&factory, &cluster.mid(0).https);

        let mut standing: Vec<(&str, &str, Peer)> = Vec::new();
        for (what, address) in listeners(&cluster) {
            let head = if what == "bootstrap" { BOOTSTRAP } else { CONNECT };
            for name in ["good", "revoked"] {
                let mut peer = open(&factory, address, name);
                assert!(peer.ask(head, "").is_ok(), "{what}\n{}", peer.output());
                standing.push((what, name, peer));
            }
        }

        // A client connects continuously.
        let stop = Arc::new(AtomicBool::new(false));
        let connections = Arc::new(AtomicUsize::new(0));
        let client = tls_client(&factory, "good", &factory);
        let coming: Vec<_> = listeners(&cluster)
            .into_iter()
            .map(|(what, address)| {
                let client = Arc::clone(&client);
                let address = address.to_owned();
                let stop = Arc::clone(&stop);
                let connections = Arc::clone(&connections);
                tokio::spawn(async move {
                    while !stop.load(Ordering::Relaxed) {
                        let came = connects(Arc::clone(&client), &address).await;
                        came.unwrap_or_else(|failure| panic!("{what}: {failure}"));
                        connections.fetch_add(1, Ordering::Relaxed);
                    }
                })
            })
            .collect();

        for round in 0..ROUNDS {
            factory.issue_edge(100 + round);
            factory.revoke(if round % 2 == 0 { &[REVOKED] } else { &[] });
            let so_far = connections.load(Ordering::Relaxed);
            let attempt = async || {
                let is_done = connections.load(Ordering::Relaxed) >= so_far + 12
                    || coming.iter().any(|one| one.is_finished());
                is_done.then_some(()).ok_or("no new connection succeeds")
            };
            eventually(Duration::from_secs(20), attempt).await;
        }
        stop.store(true, Ordering::Relaxed);
        for one in coming {
            one.await.expect("no connection was refused");
        }
        println!(
            "{} connections while the files were replaced {ROUNDS} times",
            connections.load(Ordering::Relaxed)
        );

        let file = std::fs::read_to_string(factory.path("edge.pem")).expect("it was just written");
        for (what, address) in listeners(&cluster) {
            let now = shown(&factory, address);
            assert_eq!(now.trim(), file.trim(), "{what} shows the new certificate");
            assert_ne!(now, first);
            let result = open(&factory, address, "revoked").ask("GET /m2m HTTP/1.1", "");
            let output = result.expect_err("the certificate is revoked now");
            assert_eq!(peer::alert(&output), Some(CERTIFICATE_REVOKED), "{what}\n{output}");
        }
        for (what, name, peer) in &mut standing {
            let result = peer.ask("GET /m2m/connection HTTP/1.1", "");
            assert_eq!(result.is_ok(), *name == "good", "{what}: the open session of {name}\n{result:?}");
        }
        assert_eq!(cluster.pids(), before, "nothing was started again");
    });
}

/// Returns listeners that watch files, from both edges.
fn listeners(cluster: &Cluster) -> [(&'static str, &str); 4] {
    [
        ("bootstrap", &cluster.mid(0).bootstrap),
        ("tls", &cluster.mid(0).tls),
        ("https", &cluster.mid(0).https),
        ("tls of the other edge", &cluster.mid(1).tls),
    ]
}

fn open(factory: &Factory, address: &str, name: &str) -> Peer {
    let shows = openssl_options(factory, name);
    let more: Vec<&str> = shows.iter().map(String::as_str).collect();
    Peer::s_client(address, CONNECTION_LABEL, &more)
}

/// Returns the certificate that a listener presents, as PEM.
fn shown(factory: &Factory, address: &str) -> String {
    let shows = openssl_options(factory, "good");
    let output = peer::probe(address, &shows.each_ref().map(String::as_str));
    let begin = output.find("-----BEGIN CERTIFICATE-----");
    let end = output.find("-----END CERTIFICATE-----");
    match (begin, end) {
        (Some(begin), Some(end)) => format!("{}-----END CERTIFICATE-----\n", &output[begin..end]),
        _ => panic!("no certificate in\n{output}"),
    }
}

/// Opens a new connection and waits for any response, because TLS 1.3 reveals a rejection only then.
async fn connects(client: Arc<ClientConfig>, address: &str) -> std::io::Result<()> {
    let socket = TcpStream::connect(address).await?;
    let name = "nscl".try_into().expect("a name");
    let mut stream = TlsConnector::from(client).connect(name, socket).await?;
    stream.write_all(b"GET /m2m HTTP/1.1\r\nHost: nscl\r\nFrom: /m2m\r\n\r\n").await?;
    let mut response = [0; 12];
    stream.read_exact(&mut response).await?;
    if response.starts_with(b"HTTP/1.1 ") {
        Ok(())
    } else {
        Err(std::io::Error::other(String::from_utf8_lossy(&response).into_owned()))
    }
}
