//! mId security (TS 102 690 clause 8), tested with third-party TLS clients against a full cluster.

mod peer;
mod provisioned;
mod tokens;

mod bootstrap;
mod certificates;
mod handover;
mod inventory;
mod leader_killed;
mod leaks;
mod names;
mod outages;
mod refusals;
mod replaced_files;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use banyan_net::{
    mid::{ConnectorConfig, PskConnector},
    session::Key,
};
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::repeat::value_of;

use tokio::net::TcpStream;

use self::provisioned::{Node, Psk, ServiceConnection, connect, import};
use crate::support::{alone, beside, cluster};

const LIMIT: Duration = Duration::from_secs(120);
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// Number of handshakes of each kind with third-party clients.
const THIRD_PARTY_TRIES: usize = 5;
/// Number of handshakes with our own client, unless `BANYAN_REFUSALS` is set.
const TRIES: u64 = 50;
/// Minimum time before a failed handshake is reported to the client.
const REJECTION_DELAY_MIN: Duration = Duration::from_millis(50);
/// Alert for a wrong key in TLS 1.2 (RFC 5246 7.2).
const BAD_RECORD_MAC: u8 = 20;
/// Alerts for a wrong key in TLS 1.3: illegal_parameter from OpenSSL 3.0, decrypt_error from later releases.
const WRONG_KEY_ALERTS_TLS_1_3: [u8; 2] = [47, 51];

/// Starts a cluster that stores keys.
async fn cluster_with_keys() -> Cluster {
    cluster(Config { keys: true, ..Config::default() }).await
}

/// Cipher suites that OpenSSL's client offers.
const OPENSSL_SUITES: &[&[&str]] = &[
    &["-tls1_2", "-cipher", "PSK-AES128-CBC-SHA256:@SECLEVEL=0"],
    &["-tls1_2", "-cipher", "PSK-AES128-GCM-SHA256:@SECLEVEL=0"],
    &["-tls1_2", "-cipher", "PSK-AES128-CCM:@SECLEVEL=0"],
    &["-tls1_2", "-cipher", "PSK-AES128-CCM8:@SECLEVEL=0"],
    &["-tls1_2", "-cipher", "ECDHE-PSK-CHACHA20-POLY1305:@SECLEVEL=0"],
    &["-tls1_2", "-cipher", "ECDHE-PSK-AES128-CBC-SHA256:@SECLEVEL=0"],
    &["-tls1_3"],
];
/// Cipher suites that GnuTLS's client offers. ECDHE-PSK in TLS 1.2 is missing, because it crashes release 3.7.9 with
/// any server.
const GNUTLS_SUITES: &[&str] =
    &["NORMAL:-VERS-ALL:+VERS-TLS1.2:-KX-ALL:+PSK", "NORMAL:-VERS-ALL:+VERS-TLS1.3:-KX-ALL:+ECDHE-PSK:+PSK"];

/// Reads the SCL's own registration over an mId channel that uses Kmc.
fn uses_kmc(what: &str, peer: &mut peer::Peer, scl: &str) {
    let result = peer.ask(&format!("GET /m2m/scls/{scl} HTTP/1.1"), "");
    let (status, response) = result.unwrap_or_else(|output| panic!("{what}: no answer by Kmc\n{output}"));
    assert_eq!(
        (status, body::element(&response, "link")),
        (200, Some("http://gw.example.com/m2m")),
        "{what}"
    );
}

#[test]
#[ignore = "gate"]
fn third_party_clients_agree_on_kmc_with_every_cipher_suite() {
    if !peer::are_installed() {
        return;
    }
    beside(LIMIT, || async {
        let cluster = cluster_with_keys().await;
        let node = Node::new("gw");
        import(&cluster, std::slice::from_ref(&node)).await;
        let one = cluster.mid(0).psk.clone();
        let other = cluster.mid(1).psk.clone();

        let mut first = node.kmr.s_client(&one, &[]);
        assert_eq!(connect("the first", &mut first, &node.kmr).scl, "gw");
        let scl = body::scl("gw", "http://gw.example.com/m2m");
        let registered = first.ask("POST /m2m/scls HTTP/1.1\nContent-Type: application/xml", &scl);
        let (status, response) = registered.unwrap_or_else(|output| panic!("not registered\n{output}"));
        assert_eq!(status, 201, "{response}");

        for offers in OPENSSL_SUITES {
            let what = offers.join(" ");
            let mut peer = node.kmr.s_client(&one, offers);
            let ServiceConnection { scl, kmc } = connect(&what, &mut peer, &node.kmr);
            assert_eq!(scl, "gw", "{what}");
            assert_eq!(peer.exported(), kmc.key, "{what}: both ends have the same Kmc");
            uses_kmc(&what, &mut peer, "gw");
            uses_kmc(&what, &mut kmc.s_client(&other, offers), "gw");
        }
        for offers in GNUTLS_SUITES {
            let mut peer = node.kmr.gnutls(&one, offers);
            let ServiceConnection { scl, kmc } = connect(offers, &mut peer, &node.kmr);
            assert_eq!(scl, "gw", "{offers}");
            uses_kmc(offers, &mut kmc.gnutls(&other, offers), "gw");
        }
        let stranger = Psk { key: [7; 32], ..node.kmr.clone() };
        let refused = stranger.s_client(&one, &[]).ask(provisioned::CONNECT, "");
        assert!(refused.is_err(), "{refused:?}");
    });
}

#[test]
#[ignore = "gate"]
fn a_wrong_key_and_an_unknown_identity_look_the_same() {
    if !peer::are_installed() {
        return;
    }
    let tries = value_of("BANYAN_REFUSALS", TRIES);
    let limit = LIMIT + 8 * REJECTION_DELAY_MIN * u32::try_from(tries).expect("a number of tries");
    alone(limit, || async {
        let cluster = cluster_with_keys().await;
        let node = Node::new("gw");
        import(&cluster, std::slice::from_ref(&node)).await;
        let address = cluster.mid(0).psk.clone();
        let wrong = Psk { key: [7; 32], ..node.kmr.clone() };
        // Use a new identity each time, because edges cache unknown identities as well as known ones.
        let unknown = || Node::new("nobody").kmr;
        connect("the right key", &mut node.kmr.s_client(&address, &[]), &node.kmr);

        let mut alerts = BTreeMap::new();
        for version in ["-tls1_2", "-tls1_3"] {
            for psk in (0..THIRD_PARTY_TRIES).flat_map(|_| [wrong.clone(), unknown()]) {
                let key = peer::hex(&psk.key);
                let output = peer::probe(&address, &[version, "-psk_identity", &psk.identity, "-psk", &key]);
                let expected =
                    if version == "-tls1_2" { [BAD_RECORD_MAC; 2] } else { WRONG_KEY_ALERTS_TLS_1_3 };
                let alert = peer::alert(&output).expect("it is refused by an alert");
                assert!(expected.contains(&alert), "{version} {}: {alert}\n{output}", psk.identity);
                assert_eq!(*alerts.entry(version).or_insert(alert), alert, "{version} {}", psk.identity);
            }
        }
        for tls_1_3 in [false, true] {
            let config = ConnectorConfig { tls_1_3, ..ConnectorConfig::default() };
            let connector = PskConnector::new(&config).expect("OpenSSL can be set up");
            let mut of_wrong = Vec::new();
            let mut of_unknown = Vec::new();
            for _ in 0..tries {
                of_wrong.push(refused(&connector, &address, &wrong).await);
                of_unknown.push(refused(&connector, &address, &unknown()).await);
            }
            let version = if tls_1_3 { "TLS 1.3" } else { "TLS 1.2" };
            let medians = (median(&mut of_wrong), median(&mut of_unknown));
            println!(
                "{version}: refused after, median of {tries}: wrong key {:?}, unknown identity {:?}; quickest {:?}, {:?}",
                medians.0, medians.1, of_wrong[0], of_unknown[0]
            );
            // The edge has cached one identity and must look up the other. Neither may be rejected earlier than
            // `REJECTION_DELAY_MIN`.
            assert!(
                of_wrong[0].min(of_unknown[0]) >= REJECTION_DELAY_MIN,
                "{:?} {:?}",
                of_wrong[0],
                of_unknown[0]
            );
            let apart = medians.0.abs_diff(medians.1);
            assert!(apart < REJECTION_DELAY_MIN / 2, "{apart:?} apart");
        }
    });
}

/// Returns the duration of a rejected handshake.
async fn refused(connector: &PskConnector, address: &str, psk: &Psk) -> Duration {
    let start = Instant::now();
    assert!(handshake(connector, address, psk).await.is_err(), "{} was accepted", psk.identity);
    start.elapsed()
}

async fn handshake(connector: &PskConnector, address: &str, psk: &Psk) -> std::io::Result<()> {
    let making = async {
        let socket = TcpStream::connect(address).await?;
        connector.connect(socket, psk.identity.as_bytes(), &Key::new(psk.key)).await
    };
    let result = tokio::time::timeout(HANDSHAKE_WITHIN, making).await;
    result.unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into())).map(drop)
}

fn median(times: &mut [Duration]) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

#[test]
#[ignore = "gate"]
fn revoking_a_key_closes_its_sessions_at_every_edge() {
    if !peer::are_installed() {
        return;
    }
    alone(LIMIT, || async {
        let cluster = cluster_with_keys().await;
        let nodes = [Node::new("gw"), Node::new("other")];
        import(&cluster, &nodes).await;
        let [node, untouched] = &nodes;
        let one = cluster.mid(0).psk.clone();
        let other = cluster.mid(1).psk.clone();
        let mut by_kmr = node.kmr.s_client(&one, &["-tls1_3"]);
        let ServiceConnection { kmc, .. } = connect("by Kmr", &mut by_kmr, &node.kmr);
        let mut by_kmc = kmc.s_client(&other, &["-tls1_2"]);
        let result = by_kmc.ask("GET /m2m HTTP/1.1", "");
        assert!(result.is_ok(), "{result:?}");
        let mut stays = untouched.kmr.s_client(&other, &[]);
        connect("the other node", &mut stays, &untouched.kmr);

        let start = Instant::now();
        provisioned::revoke(&cluster, node).await;
        let revoked = start.elapsed();
        for (what, peer) in [("by Kmr", &mut by_kmr), ("by Kmc", &mut by_kmc)] {
            assert!(peer.wait_end(Duration::from_secs(5)).is_some(), "{what}: still open\n{}", peer.output());
            println!(
                "session {what} closed {:?} after the revocation was asked for (answered after {revoked:?})",
                start.elapsed()
            );
        }
        assert!(start.elapsed() < revoked + Duration::from_secs(1), "{:?}", start.elapsed());
        for (psk, address) in [(&node.kmr, &one), (&node.kmr, &other), (&kmc, &one), (&kmc, &other)] {
            let result = psk.s_client(address, &[]).ask(provisioned::CONNECT, "");
            assert!(result.is_err(), "{}: {result:?}", psk.identity);
        }
        let result = stays.ask("GET /m2m HTTP/1.1", "");
        assert!(result.is_ok(), "another node's session stays: {result:?}");

        let leader = cluster.leader_of_keys().await;
        let lines = cluster.audit(leader);
        let is_logged = lines.lines().any(|line| {
            ["\"what\":\"revoke\"", "\"result\":\"accepted\"", &peer::hex(&node.id)]
                .iter()
                .all(|part| line.contains(part))
        });
        assert!(is_logged, "{lines}");
    });
}
