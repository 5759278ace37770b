//! In production the origin of a request agrees with what its connection has proved.

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::onem2m::Application;
use serde_json::json;

use crate::support::{beside, cluster};

#[test]
fn an_origin_counts_only_with_its_proof() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config { onem2m: true, tokens: true, edges: 1, ..Config::default() }).await;
        let edge = &cluster.edges()[0];
        let token = async |of: &str| {
            let output =
                cluster.ctl(&["token", "create", "--for", of, "--label", of], 0).await.expect("a token");
            output.split_whitespace().find(|word| word.starts_with("bny_")).expect("a token").to_owned()
        };
        let (own, meter) = (token("Cown").await, token("meter").await);
        let client = |origin: &str, token: &str| {
            let proof =
                if token.is_empty() { String::new() } else { format!("Authorization: Bearer {token}\r\n") };
            Application::with_headers(edge, format!("X-M2M-Origin: {origin}\r\nX-M2M-RVI: 3\r\n{proof}"))
        };
        let ae = |name: &str| json!({ "m2m:ae": { "rn": name, "api": "Ntest", "rr": false, "srv": ["3"] } });
        for (origin, token, name, code, id) in [
            ("Cown", "", "a", 4106, None),
            ("C", "", "a", 4106, None),
            ("Cother", &own, "a", 4106, None),
            ("CAdmin", &own, "a", 4106, None),
            ("Cown", &own, "a", 2001, Some("Cown")),
            // Nobody gets a second application, as in ETSI M2M.
            ("C", &own, "b", 4117, None),
            ("", &meter, "b", 2001, Some("Cetsi-meter")),
        ] {
            let content =
                client(origin, token).create("cse-in", 2, &ae(name)).await.expect("an answer").expect(code);
            assert_eq!(content["m2m:ae"]["aei"].as_str(), id, "{origin}");
        }
        for (origin, token, code) in [
            ("Cown", own.as_str(), 2000),
            ("/id-in/Cown", &own, 2000),
            ("Cown", "", 4106),
            ("Cown", &meter, 4106),
            ("Cetsi-meter", &meter, 4103),
            ("CAdmin", "", 4106),
            ("/id-in", "", 4106),
            ("admin:admin", "", 4106),
        ] {
            let response = client(origin, token).retrieve("cse-in/a").await.expect("an answer");
            assert_eq!(response.code, code, "{origin}: {}", response.text);
            assert!(!response.text.contains("--open"), "{}", response.text);
        }
    });
}
