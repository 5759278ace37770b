//! The protocol versions and cipher suites of every TLS listener, as determined by third-party tools. `sslscan`
//! supports neither pre-shared keys nor the extended master secret, so `openssl s_client` tries each suite where those
//! are required. docs/security.md has the table.

use std::collections::BTreeSet;
use std::process::Command;

use banyan_net::mid::{SUITES, SUITES_1_3};
use banyan_proto::v1::{self, backup_client::BackupClient};
use banyan_testkit::{
    certificates::{Factory, alt_names},
    skip::has_program,
};
use cluster_tests::certificates::openssl_options;
use cluster_tests::cluster::Config;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::LIMIT;
use super::certificates::CERTIFICATE_REQUIRED;
use super::peer::{self, Peer};
use super::provisioned::{CONNECTION_LABEL, Node, import};
use crate::support::{beside, cluster};

/// The suites of listeners with certificates (this test uses ECDSA certificates).
const BY_CERTIFICATE: [(&str, &str); 6] = [
    ("TLSv1.3", "TLS_AES_256_GCM_SHA384"),
    ("TLSv1.3", "TLS_AES_128_GCM_SHA256"),
    ("TLSv1.3", "TLS_CHACHA20_POLY1305_SHA256"),
    ("TLSv1.2", "ECDHE-ECDSA-AES256-GCM-SHA384"),
    ("TLSv1.2", "ECDHE-ECDSA-AES128-GCM-SHA256"),
    ("TLSv1.2", "ECDHE-ECDSA-CHACHA20-POLY1305"),
];

type OfferedSuites = BTreeSet<(String, String)>;

#[test]
#[ignore = "gate"]
fn listeners_offer_only_the_documented_suites() {
    if !peer::are_installed() || !has_program("sslscan", "sslscan") {
        return;
    }
    beside(LIMIT, || async {
        let factory = Factory::new();
        factory.issue_device("device", 2, &[0xD1; 16]);
        let devices = Some(factory.folder());
        let cluster = cluster(Config { keys: true, devices, ..Config::single() }).await;
        let node = Node::new("gw");
        import(&cluster, std::slice::from_ref(&node)).await;
        let mid = cluster.mid(0);
        let listed: OfferedSuites = owned(BY_CERTIFICATE);
        expect_suites("https", &scanned(&mid.https, &factory, "device"), &listed);
        let shows = openssl_options(&factory, "device");
        let shows = shows.each_ref().map(String::as_str);
        for (what, address) in [("mid.tls", &mid.tls), ("mid.bootstrap", &mid.bootstrap)] {
            let offered = scanned(address, &factory, "device");
            // sslscan does not offer extended master secret, which an exporter needs in TLS 1.2.
            assert!(offered.iter().all(|(version, _)| version == "TLSv1.3"), "{what}: {offered:?}");
            expect_suites(what, &(&offered | &tried(address, &shows)), &listed);
        }
        let suites = SUITES.iter().map(|&suite| ("TLSv1.2", suite));
        let listed: OfferedSuites =
            owned(suites.chain(SUITES_1_3.split(':').map(|suite| ("TLSv1.3", suite))));
        let key = peer::hex(&node.kmr.key);
        let knows = ["-psk_identity", &node.kmr.identity, "-psk", &key];
        expect_suites("mid.psk", &tried(&mid.psk, &knows), &listed);
        assert!(scanned(&mid.psk, &factory, "device").is_empty(), "mid.psk takes no certificates");
    });
}

#[test]
fn only_the_certificate_of_a_node_may_use_the_backup_service() {
    beside(LIMIT, || async {
        let factory = Factory::new();
        let roles = [(10, banyan_client::NODE_NAME), (11, banyan_client::EDGE_NAME)];
        for (serial, role) in roles {
            factory.issue(role, serial, |wanted| wanted.subject_alt_names = alt_names(&[role]));
        }
        let cluster = cluster(Config { mutual: Some(factory.folder()), ..Config::single() }).await;
        for (_, role) in roles {
            let [ca, certificate, key] = ["ca.pem", &format!("{role}.pem"), &format!("{role}.key")]
                .map(|file| factory.folder().join(file));
            let tls = banyan_client::Tls { ca, certificate, key };
            let mut client =
                BackupClient::new(banyan_client::connect(cluster.rpc(0), Some(&tls)).await.unwrap());
            let errors = [
                client.cursors(v1::CursorsRequest::default()).await.err(),
                client.record_backup(v1::BackupRecord::default()).await.err(),
                client.restore_resource(v1::RestoreRequest::default()).await.err(),
            ];
            let expected = (role == banyan_client::EDGE_NAME).then_some(tonic::Code::PermissionDenied);
            assert_eq!(errors.map(|error| error.map(|status| status.code())), [expected; 3], "{role}");
        }
    });
}

#[test]
#[ignore = "gate"]
fn nodes_offer_mutual_tls_and_nothing_else() {
    if !peer::are_installed() || !has_program("sslscan", "sslscan") {
        return;
    }
    beside(LIMIT, || async {
        let factory = Factory::new();
        for (serial, role) in [(10, banyan_client::NODE_NAME), (11, banyan_client::EDGE_NAME)] {
            factory.issue(role, serial, |wanted| wanted.subject_alt_names = alt_names(&[role]));
        }
        let mutual = Some(factory.folder());
        let cluster = cluster(Config { mutual, ..Config::single() }).await;
        let address = cluster.rpc(0);
        expect_suites(
            "a node's gRPC",
            &scanned(address, &factory, banyan_client::EDGE_NAME),
            &owned(BY_CERTIFICATE),
        );
        for version in ["-tls1_2", "-tls1_3"] {
            // In TLS 1.3, the rejection follows the client's handshake, so the client has to send a request.
            let result = Peer::s_client(address, CONNECTION_LABEL, &[version]).ask("GET / HTTP/1.1", "");
            let output = result.expect_err("a client was accepted without a certificate");
            assert_eq!(peer::alert(&output), Some(CERTIFICATE_REQUIRED), "{version}\n{output}");
        }
        let mut socket = TcpStream::connect(address).await.expect("it listens");
        socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.expect("it is taken");
        let mut response = Vec::new();
        let _ = socket.read_to_end(&mut response).await;
        assert!(response.is_empty() || response[0] == 21, "plain text is answered: {response:?}");
    });
}

fn owned<'a>(all: impl IntoIterator<Item = (&'a str, &'a str)>) -> OfferedSuites {
    all.into_iter().map(|(version, suite)| (version.to_owned(), suite.to_owned())).collect()
}

fn expect_suites(what: &str, offered: &OfferedSuites, listed: &OfferedSuites) {
    for (version, suite) in offered {
        println!("{what:<14} {version} {suite}");
    }
    let more: Vec<_> = offered.difference(listed).collect();
    assert!(more.is_empty(), "{what} also offers {more:?}");
    // An empty result means that the scan failed.
    for version in ["TLSv1.2", "TLSv1.3"] {
        assert!(offered.iter().any(|(found, _)| found == version), "{what}: nothing of {version}");
    }
}

/// Returns the suites that sslscan finds; it must find neither compression nor insecure renegotiation.
fn scanned(address: &str, factory: &Factory, name: &str) -> OfferedSuites {
    let [certificate, key] = factory.pair(name).map(|file| file.display().to_string());
    let output = Command::new("sslscan")
        .args(["--no-colour", "--xml=-", "--no-groups", "--sni-name=nscl"])
        .arg(format!("--certs={certificate}"))
        .arg(format!("--pk={key}"))
        .arg(address)
        .output()
        .expect("sslscan can be run");
    let xml = String::from_utf8_lossy(&output.stdout).into_owned();
    let document = roxmltree::Document::parse(&xml).unwrap_or_else(|e| panic!("{e} in\n{xml}"));
    let of = |name: &'static str| document.descendants().filter(move |node| node.has_tag_name(name));
    for compression in of("compression") {
        assert_eq!(compression.attribute("supported"), Some("0"), "{address}: {xml}");
    }
    for renegotiation in of("renegotiation") {
        assert_ne!(
            (renegotiation.attribute("supported"), renegotiation.attribute("secure")),
            (Some("1"), Some("0")),
            "{address}: {xml}"
        );
    }
    for protocol in of("protocol").filter(|protocol| protocol.attribute("enabled") == Some("1")) {
        assert!(matches!(protocol.attribute("version"), Some("1.2" | "1.3")), "{address}: {xml}");
    }
    of("cipher")
        .filter_map(|cipher| {
            Some((cipher.attribute("sslversion")?.to_owned(), cipher.attribute("cipher")?.to_owned()))
        })
        .collect()
}

/// Returns the suites with which `openssl s_client` connects, trying one at a time with a valid key or certificate.
fn tried(address: &str, with: &[&str]) -> OfferedSuites {
    let connects = |more: &[&str]| {
        // "New, TLSv1.2, Cipher is ...", or "New, (NONE), Cipher is (NONE)".
        let output = peer::probe(address, &[with, more].concat());
        output.contains("Cipher is ") && !output.contains("Cipher is (NONE)")
    };
    let output = Command::new("openssl").args(["ciphers", "ALL:COMPLEMENTOFALL:@SECLEVEL=0"]).output();
    let all = String::from_utf8(output.expect("openssl can be run").stdout).expect("names");
    let all: Vec<&str> = all.trim().split(':').collect();
    assert!(all.len() > 100, "{all:?}");
    let mut offered = OfferedSuites::new();
    for suite in all.iter().filter(|suite| !suite.starts_with("TLS_")) {
        if connects(&["-tls1_2", "-cipher", &format!("{suite}:@SECLEVEL=0")]) {
            offered.insert(("TLSv1.2".to_owned(), (*suite).to_owned()));
        }
    }
    for suite in [
        "AES_128_GCM_SHA256",
        "AES_256_GCM_SHA384",
        "CHACHA20_POLY1305_SHA256",
        "AES_128_CCM_SHA256",
        "AES_128_CCM_8_SHA256",
    ] {
        let suite = format!("TLS_{suite}");
        if connects(&["-tls1_3", "-ciphersuites", &suite]) {
            offered.insert(("TLSv1.3".to_owned(), suite));
        }
    }
    for version in ["-tls1", "-tls1_1"] {
        assert!(!connects(&[version, "-cipher", "ALL:COMPLEMENTOFALL:@SECLEVEL=0"]), "{version}");
    }
    offered
}
