//! A known key does not leak into any file (docs/standard/security.md 8, test 9).

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use banyan_testkit::certificates::Factory;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use cluster_tests::certificates::openssl_options;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use memchr::memmem;

use super::LIMIT;
use super::peer::{self, Peer, hex};
use super::provisioned::{self, BOOTSTRAP, BOOTSTRAP_LABEL, Node, Psk, connect, import, kmr};
use crate::support::{beside, cluster};

/// The most verbose logging for Banyan's crates and the TLS libraries.
const LOG: &str =
    "info,banyan=trace,banyan_edge=trace,banyan_binding=trace,banyan_client=trace,rustls=trace,hyper=debug";

/// A key in every encoding in which it might be written.
struct Secret {
    what: &'static str,
    forms: Vec<Vec<u8>>,
}

impl Secret {
    fn new(what: &'static str, bytes: &[u8]) -> Secret {
        let lower = hex(bytes);
        let colons: Vec<&str> = (0..bytes.len()).map(|at| &lower[2 * at..2 * at + 2]).collect();
        let debug = format!("{bytes:?}");
        let texts = [
            lower.to_uppercase(),
            colons.join(":"),
            STANDARD.encode(bytes),
            // The last Base64 digit also depends on the bytes that follow the key.
            STANDARD_NO_PAD.encode(&bytes[..30]),
            URL_SAFE_NO_PAD.encode(&bytes[..30]),
            debug.trim_matches(['[', ']']).to_owned(),
            bytes.escape_ascii().to_string(),
            lower,
        ];
        let forms = texts.into_iter().map(String::into_bytes).chain([bytes.to_vec()]).collect();
        Secret { what, forms }
    }

    fn is_in(&self, bytes: &[u8]) -> bool {
        self.forms.iter().any(|form| memmem::find(bytes, form).is_some())
    }
}

/// Appends every file below a directory to `into`.
fn files(dir: &Path, into: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).expect("a directory that can be read") {
        let path = entry.expect("an entry that can be read").path();
        if path.is_dir() { files(&path, into) } else { into.push(path) }
    }
}

/// Searches all of the cluster's files for the secrets: logs, data and audit logs. The M2M node's id is not secret.
/// Both of its encodings must be found, which shows that the search works.
fn look_in_files(cluster: &Cluster, secrets: &[Secret], node: &[u8; 16]) {
    let mut all = Vec::new();
    files(cluster.folder(), &mut all);
    let witnesses = [hex(node).into_bytes(), node.to_vec()];
    let mut bytes = 0;
    let mut counts = [0; 2];
    for file in &all {
        let content = match fs::read(file) {
            Ok(content) => content,
            // Compaction removed the file in the meantime.
            Err(gone) if gone.kind() == ErrorKind::NotFound => continue,
            Err(failure) => panic!("{}: {failure}", file.display()),
        };
        bytes += content.len();
        for (witness, count) in witnesses.iter().zip(&mut counts) {
            *count += usize::from(memmem::find(&content, witness).is_some());
        }
        for secret in secrets {
            assert!(!secret.is_in(&content), "{} appears in {}", secret.what, file.display());
        }
    }
    println!(
        "{} keys appear in none of {} files of {} KiB; the node's id appears in {counts:?}",
        secrets.len(),
        all.len(),
        bytes >> 10
    );
    assert!(counts.iter().all(|count| *count > 0), "the search did not find the node's id");
}

async fn look_in_metrics(cluster: &Cluster, secrets: &[Secret]) {
    for admin in cluster.node_admins().into_iter().chain(cluster.edge_admins()) {
        let mut device = Device::new([&admin], "");
        let reply = device.request("GET", "/metrics", &[], b"").await.expect("a response");
        assert!(reply.status == 200 && reply.text().contains("banyan_"), "{}", reply.text());
        for secret in secrets {
            assert!(!secret.is_in(&reply.body), "{} appears in the metrics of {admin}", secret.what);
        }
    }
}

#[test]
#[ignore = "gate"]
fn a_key_appears_in_no_log_metric_or_file() {
    if !peer::are_installed() {
        return;
    }
    beside(LIMIT, || async {
        let factory = Factory::new();
        let node_id = [0xB1; 16];
        factory.issue_device("device", 2, &node_id);
        let devices = Some(factory.folder());
        let log = LOG.to_owned();
        let mut cluster = cluster(Config { keys: true, devices, log, ..Config::default() }).await;
        let node = Node::new("gw");
        import(&cluster, std::slice::from_ref(&node)).await;
        let one = cluster.mid(0).clone();
        let other = cluster.mid(1).clone();

        let shows = openssl_options(&factory, "device");
        let more: Vec<&str> = shows.iter().map(String::as_str).collect();
        let mut device = Peer::s_client(&one.bootstrap, BOOTSTRAP_LABEL, &more);
        assert_eq!(device.ask(BOOTSTRAP, "").expect("a response").0, 200);
        let bootstrapped = kmr(&node_id, 1, device.exported());
        let mut secrets =
            vec![Secret::new("Kmr", &node.kmr.key), Secret::new("the bootstrapped Kmr", &bootstrapped.key)];
        for (what, psk) in [("Kmc", &node.kmr), ("Kmc of the bootstrapped", &bootstrapped)] {
            for version in ["-tls1_2", "-tls1_3"] {
                let connected = connect(what, &mut psk.s_client(&one.psk, &[version]), psk);
                let mut session = connected.kmc.s_client(&other.psk, &[version]);
                assert!(session.ask("GET /m2m HTTP/1.1", "").is_ok(), "{what}\n{}", session.output());
                secrets.push(Secret::new(what, &connected.kmc.key));
            }
        }
        let wrong = Psk { key: [7; 32], ..node.kmr.clone() };
        assert!(wrong.s_client(&other.psk, &[]).ask(provisioned::CONNECT, "").is_err());
        look_in_metrics(&cluster, &secrets).await;
        look_in_files(&cluster, &secrets, &node.id);

        provisioned::revoke(&cluster, &node).await;
        assert!(node.kmr.s_client(&other.psk, &[]).ask(provisioned::CONNECT, "").is_err());
        look_in_metrics(&cluster, &secrets).await;
        // After a graceful shutdown, all pending data has been written.
        for index in 0..cluster.len() {
            cluster.stop_node(index, std::time::Duration::from_secs(30));
        }
        look_in_files(&cluster, &secrets, &node.id);
    });
}

#[test]
fn a_key_is_found_in_every_form() {
    let key: Vec<u8> = (0..32).map(|number| number * 7 + 3).collect();
    let secret = Secret::new("it", &key);
    let forms = [hex(&key), hex(&key).to_uppercase(), STANDARD.encode(&key), format!("Key({key:?})")];
    for text in forms {
        assert!(secret.is_in(format!("before {text} after").as_bytes()), "{text}");
    }
    assert!(secret.is_in(&[&[1, 2], &key[..], &[3]].concat()));
    assert!(!secret.is_in(hex(&key[1..]).as_bytes()));
}
