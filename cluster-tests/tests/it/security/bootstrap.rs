//! Bootstraps with OpenSSL: the exported key is the root key (docs/standard/security.md 8, tests 2 and 11).

use banyan_proto::v1::{ListKeys, ListedNode, keys_answer, keys_question};
use banyan_testkit::{certificates::Factory, schema};
use cluster_tests::body;
use cluster_tests::certificates::openssl_options;
use cluster_tests::cluster::{Cluster, Config};

use super::LIMIT;
use super::certificates::CERTIFICATE_REVOKED;
use super::peer::{self, Peer, exported};
use super::provisioned::{self, BOOTSTRAP, BOOTSTRAP_LABEL, Psk, connect, kmr};
use crate::support::{beside, cluster};

async fn with_devices(factory: &Factory) -> Cluster {
    cluster(Config { keys: true, devices: Some(factory.folder()), ..Config::default() }).await
}

/// Starts `openssl s_client` with a certificate from the factory.
fn device(factory: &Factory, address: &str, name: &str, version: &str) -> Peer {
    let shows = openssl_options(factory, name);
    let more: Vec<&str> = shows.iter().map(String::as_str).chain([version]).collect();
    Peer::s_client(address, BOOTSTRAP_LABEL, &more)
}

/// Returns the M2M nodes that have keys, as listed for an operator.
async fn listed(cluster: &Cluster) -> Vec<ListedNode> {
    match cluster.keys(keys_question::Kind::List(ListKeys::default())).await {
        Some(keys_answer::Kind::Listed(listed)) => listed.nodes,
        other => panic!("not listed: {other:?}"),
    }
}

#[test]
#[ignore = "gate"]
fn the_key_that_openssl_exports_at_bootstrap_opens_a_service_connection() {
    if !peer::are_installed() {
        return;
    }
    beside(LIMIT, || async {
        let factory = Factory::new();
        let id = [0xB0; 16];
        factory.issue_device("device", 2, &id);
        let cluster = with_devices(&factory).await;
        // Use another edge each time; the second key replaces the first.
        for (index, (version, by)) in [("-tls1_2", "-tls1_3"), ("-tls1_3", "-tls1_2")].into_iter().enumerate()
        {
            let mut peer = device(&factory, &cluster.mid(index).bootstrap, "device", version);
            let result = peer.ask(BOOTSTRAP, "");
            let (status, response) = result.unwrap_or_else(|output| panic!("{version}: no answer\n{output}"));
            assert_eq!(status, 200, "{version}: {response}");
            schema::assert_valid("bootstrapParamSet", &response);
            let of = |name: &str| body::element(&response, name).map(str::to_ascii_lowercase);
            assert_eq!(of("securityM2MNodeId"), Some(peer::hex(&id)), "{response}");
            assert_eq!(of("securityKmrIndex"), Some((index + 1).to_string()), "{response}");
            let output = peer.output();
            // Without the extended master secret, a TLS 1.2 exporter is not bound to the session (RFC 7627).
            assert!(version != "-tls1_2" || output.contains("Extended master secret: yes"), "{output}");

            let kmr = kmr(&id, index as u32 + 1, peer.exported());
            let other = Psk { key: [7; 32], ..kmr.clone() };
            let address = &cluster.mid(1 - index).psk;
            let refused = other.s_client(address, &[by]).ask(provisioned::CONNECT, "");
            assert!(refused.is_err(), "{refused:?}");
            let connected = connect(version, &mut kmr.s_client(address, &[by]), &kmr);
            assert_eq!(connected.scl, peer::hex(&id), "{version}");
        }
    });
}

#[test]
#[ignore = "gate"]
fn a_rejected_bootstrap_leaves_no_key_on_either_side() {
    if !peer::are_installed() {
        return;
    }
    beside(LIMIT, || async {
        let factory = Factory::new();
        let revoked = [0xBA; 16];
        let good = [0x60; 16];
        factory.issue_device("revoked", 3, &revoked);
        factory.issue_device("good", 4, &good);
        factory.revoke(&[3]);
        let cluster = with_devices(&factory).await;
        for (edge, version) in [(0, "-tls1_2"), (1, "-tls1_2"), (0, "-tls1_3"), (1, "-tls1_3")] {
            let mid = cluster.mid(edge);
            let refused = device(&factory, &mid.bootstrap, "revoked", version).ask(BOOTSTRAP, "");
            let output = refused.expect_err("a revoked certificate was accepted");
            assert_eq!(peer::alert(&output), Some(CERTIFICATE_REVOKED), "{version}\n{output}");
            // In TLS 1.3, the client completes its handshake before its certificate is checked. In TLS 1.2, it also
            // exports a key despite the failure.
            let exported = exported(&output).unwrap_or_else(|| panic!("no keying material in\n{output}"));
            let key = exported.try_into().expect("32 bytes");
            for identity in [kmr(&revoked, 1, key).identity, peer::hex(&revoked)] {
                for by in ["-tls1_2", "-tls1_3"] {
                    let psk = Psk { identity: identity.clone(), key };
                    let result = psk.s_client(&mid.psk, &[by]).ask(provisioned::CONNECT, "");
                    assert!(result.is_err(), "{identity} by {by}: {result:?}");
                }
            }
        }
        let (status, response) = device(&factory, &cluster.mid(0).bootstrap, "good", "-tls1_3")
            .ask(BOOTSTRAP, "")
            .expect("a response");
        assert_eq!(status, 200, "{response}");
        let nodes: Vec<_> = listed(&cluster).await.into_iter().map(|node| node.node).collect();
        assert_eq!(nodes, [good.to_vec()], "only the accepted device has a key");
    });
}
