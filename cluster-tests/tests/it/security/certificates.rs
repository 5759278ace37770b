//! Every listener that requires a device certificate rejects other certificates with the expected alert.

use banyan_testkit::certificates::{Factory, alt_names};
use cluster_tests::certificates::openssl_options;
use cluster_tests::cluster::Config;
use rcgen::{ExtendedKeyUsagePurpose, date_time_ymd};

use super::LIMIT;
use super::peer::{self, Peer};
use super::provisioned::{BOOTSTRAP, CONNECT, CONNECTION_LABEL};
use crate::support::{beside, cluster};

/// Alerts (RFC 8446 6.2).
const UNSUPPORTED_CERTIFICATE: u8 = 43;
pub(super) const CERTIFICATE_REVOKED: u8 = 44;
const CERTIFICATE_EXPIRED: u8 = 45;
const UNKNOWN_CA: u8 = 48;
const DECRYPT_ERROR: u8 = 51;
pub(super) const CERTIFICATE_REQUIRED: u8 = 116;

#[test]
#[ignore = "gate"]
fn an_invalid_device_certificate_gets_no_session() {
    if !peer::are_installed() {
        return;
    }
    beside(LIMIT, || async {
        let factory = Factory::new();
        let others = Factory::with_name("strangers");
        let impostors = Factory::new();
        let id = [0xD0; 16];
        factory.issue_device("device", 2, &id);
        factory.issue_device("revoked", 3, &id);
        factory.revoke(&[3]);
        others.issue_device("device", 4, &id);
        impostors.issue_device("device", 4, &id);
        factory.issue("expired", 5, |wanted| wanted.not_after = date_time_ymd(2020, 1, 1));
        factory.issue("to come", 6, |wanted| wanted.not_before = date_time_ymd(2090, 1, 1));
        // Certificates with cluster role names, or for servers only, in case the device CA ever signs one.
        factory.issue("role", 7, |wanted| {
            wanted.subject_alt_names = alt_names(&[banyan_client::NODE_NAME, banyan_client::EDGE_NAME]);
        });
        factory.issue("server", 8, |wanted| {
            wanted.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        });
        let devices = Some(factory.folder());
        let cluster = cluster(Config { keys: true, devices, edges: 1, ..Config::default() }).await;
        let mid = cluster.mid(0);

        let none: [String; 0] = [];
        let presented: [(&str, Vec<String>, Option<u8>); 9] = [
            ("none", none.to_vec(), Some(CERTIFICATE_REQUIRED)),
            ("of another CA", openssl_options(&others, "device").to_vec(), Some(UNKNOWN_CA)),
            ("of a CA of the same name", openssl_options(&impostors, "device").to_vec(), Some(DECRYPT_ERROR)),
            ("revoked", openssl_options(&factory, "revoked").to_vec(), Some(CERTIFICATE_REVOKED)),
            ("expired", openssl_options(&factory, "expired").to_vec(), Some(CERTIFICATE_EXPIRED)),
            ("not valid yet", openssl_options(&factory, "to come").to_vec(), Some(CERTIFICATE_EXPIRED)),
            ("for servers only", openssl_options(&factory, "server").to_vec(), Some(UNSUPPORTED_CERTIFICATE)),
            // These two are valid but belong to no M2M node. TLS has no alert for that, so the edge closes the
            // connection.
            ("a role of the cluster", openssl_options(&factory, "role").to_vec(), None),
            ("an edge's own", openssl_options(&factory, "edge").to_vec(), None),
        ];
        for (listener, address, head) in
            [("bootstrap", &mid.bootstrap, BOOTSTRAP), ("tls", &mid.tls, CONNECT)]
        {
            for (what, shows, alert) in &presented {
                for version in ["-tls1_2", "-tls1_3"] {
                    let more: Vec<&str> = shows.iter().map(String::as_str).chain([version]).collect();
                    let output = match Peer::s_client(address, CONNECTION_LABEL, &more).ask(head, "") {
                        Err(output) => output,
                        Ok(response) => panic!("{listener}, {what}, {version}: {response:?}"),
                    };
                    let actual = peer::alert(&output);
                    println!("{listener} {version}, certificate {what}: alert {actual:?}");
                    assert_eq!(actual, *alert, "{listener}, {what}, {version}\n{output}");
                    assert!(!output.contains("HTTP/1.1"), "{listener}, {what}, {version}\n{output}");
                }
            }
            // The correct certificate.
            let shows = openssl_options(&factory, "device");
            let more: Vec<&str> = shows.iter().map(String::as_str).collect();
            let (status, response) =
                Peer::s_client(address, CONNECTION_LABEL, &more).ask(head, "").expect("a response");
            assert_eq!(status, 200, "{listener}: {response}");
        }
    });
}
