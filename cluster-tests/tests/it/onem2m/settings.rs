//! The settings for clients that were written for more lenient servers.

use std::path::Path;
use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::onem2m::Application;
use serde_json::json;
use tokio::net::TcpSocket;

use super::transcript;
use crate::support::{beside, cluster};

#[test]
fn settings_accept_unknown_definitions_and_legacy_clients_of_release_3() {
    beside(Duration::from_secs(120), || async {
        let onem2m_settings = "accept_unknown_cnd = true\nlegacy_release_3 = true\n";
        let cluster = cluster(Config { onem2m: true, onem2m_settings, ..Config::default() }).await;
        let edges = cluster.edges();
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/onem2m/lenient.txt");
        transcript::play(&file, &edges).await.unwrap_or_else(|fault| panic!("{fault}"));

        // The socket has a port, but does not listen yet.
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
        let url = format!("http://{}/later", socket.local_addr().expect("an address"));
        let subscription = json!({ "m2m:sub": { "nu": [url] } });
        for (release, code) in [(3, 2001), (4, 5204)] {
            let headers = format!("X-M2M-Origin: Cfleet\r\nX-M2M-RVI: {release}\r\n");
            let mut client = Application::with_headers(&edges[0], headers);
            client.create("Cfleet/c", 23, &subscription).await.expect("a response").expect(code);
        }
    });
}
