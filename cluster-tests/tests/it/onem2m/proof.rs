//! In production, a request's origin must match the identity that its connection has authenticated.

use std::time::Duration;

use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::onem2m::Application;
use cluster_tests::subscriber::Subscriber;
use serde_json::json;

use crate::support::{beside, cluster};

#[test]
fn an_origin_is_accepted_only_with_matching_credentials() {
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
            // As in ETSI M2M, one identity cannot register a second application.
            ("C", &own, "b", 4117, None),
            ("", &meter, "b", 2001, Some("Cetsi-meter")),
        ] {
            let content =
                client(origin, token).create("cse-in", 2, &ae(name)).await.expect("a response").expect(code);
            assert_eq!(content["m2m:ae"]["aei"].as_str(), id, "{origin}");
        }
        for (origin, token, code) in [
            ("Cown", own.as_str(), 2000),
            ("/id-in/Cown", &own, 2000),
            ("Cown", "", 4106),
            ("Cown", &meter, 4106),
            ("Cetsi-meter", &meter, 4004),
            ("CAdmin", "", 4106),
            ("/id-in", "", 4106),
            ("admin:admin", "", 4106),
        ] {
            let response = client(origin, token).retrieve("cse-in/a").await.expect("a response");
            assert_eq!(response.code, code, "{origin}: {}", response.text);
            assert!(!response.text.contains("--open"), "{}", response.text);
        }
    });
}

#[test]
fn a_rule_that_needs_authentication_applies_to_notifications_and_listings() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config { onem2m: true, tokens: true, edges: 1, ..Config::default() }).await;
        let output =
            cluster.ctl(&["token", "create", "--for", "Cown", "--label", "own"], 0).await.expect("a token");
        let token = output.split_whitespace().find(|word| word.starts_with("bny_")).expect("a token");
        let headers = format!("X-M2M-Origin: Cown\r\nX-M2M-RVI: 3\r\nAuthorization: Bearer {token}\r\n");
        let mut client = Application::with_headers(&cluster.edges()[0], headers);
        let receiver = Subscriber::start().await;
        let rules = json!({ "acr": [{ "acor": ["Cown"], "acop": 63, "acaf": true }] });
        for (parent, number, resource) in [
            ("cse-in", 2, json!({ "m2m:ae": { "rn": "a", "api": "Ntest", "rr": false, "srv": ["3"] } })),
            ("Cown", 1, json!({ "m2m:acp": { "rn": "p", "pv": rules, "pvs": rules } })),
            ("Cown", 3, json!({ "m2m:cnt": { "rn": "c", "acpi": ["Cown/p"] } })),
            ("Cown/c", 23, json!({ "m2m:sub": { "nu": [receiver.contact("/n")], "enc": { "net": [3] } } })),
            ("Cown/c", 4, json!({ "m2m:cin": { "con": "proved" } })),
        ] {
            client.create(parent, number, &resource).await.expect("a response").expect(2001);
        }
        let listing = client.retrieve("Cown/c?rcn=4").await.expect("a response").expect(2000);
        assert_eq!(listing["m2m:cnt"]["m2m:cin"][0]["con"], "proved");
        let notified = receiver
            .wait("/n", Duration::from_secs(20), |all| all.iter().any(|one| one.body.contains("proved")));
        assert!(notified.await.is_ok());
    });
}

#[test]
fn an_open_poll_and_a_delayed_request_fail_when_their_token_is_revoked() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config { onem2m: true, tokens: true, edges: 1, ..Config::default() }).await;
        let output = cluster
            .ctl(&["token", "create", "--for", "Cown", "--label", "poller"], 0)
            .await
            .expect("a token");
        let token = output.split_whitespace().find(|word| word.starts_with("bny_")).expect("a token");
        let headers = format!("X-M2M-Origin: Cown\r\nX-M2M-RVI: 3\r\nAuthorization: Bearer {token}\r\n");
        let [mut client, mut patient] =
            [(); 2].map(|()| Application::with_headers(&cluster.edges()[0], headers.clone()));
        let ae = json!({ "m2m:ae": { "api": "Ntest", "rr": false, "srv": ["3"] } });
        client.create("cse-in", 2, &ae).await.expect("a response").expect(2001);
        client
            .create("Cown", 15, &json!({ "m2m:pch": { "rn": "h" } }))
            .await
            .expect("a response")
            .expect(2001);

        let poll = client.send("GET", "Cown/h/pcu", "X-M2M-RET: 20000\r\n", "");
        let delayed = patient.send("DELETE", "Cown", "X-M2M-OET: 20000\r\n", "");
        let mut both = std::pin::pin!(futures_util::future::join_all([poll, delayed]));
        assert!(
            tokio::time::timeout(Duration::from_secs(2), &mut both).await.is_err(),
            "the requests are open"
        );
        cluster.ctl(&["token", "revoke", "poller"], 0).await.expect("the token is revoked");
        for response in both.await {
            response.expect("a response").expect(4106);
        }
    });
}

/// Starts an additional edge in this process, and returns its address.
pub(super) async fn edge_with(cluster: &Cluster, settings: &str) -> String {
    let text =
        format!("listen = '127.0.0.1:0'\nnodes = {:?}\nplaintext = true\n{settings}", cluster.node_rpcs());
    let edge = banyan_edge::Edge::bind(toml::from_str(&text).expect("settings")).await.expect("a free port");
    let address = edge.addresses().http.expect("a listener").to_string();
    tokio::spawn(edge.serve(std::future::pending()));
    while Application::with_headers(&address, String::new()).retrieve("-").await.expect("a response").code
        != 2000
    {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    address
}

#[test]
fn legacy_clients_send_a_password_as_origin_or_need_a_server_without_access_control() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config { edges: 1, ..Config::default() }).await;
        let names = "[onem2m]\nenabled = true\nname = 'in-name'\nid = '/in-cse'\n";
        let credentials =
            "[[credentials]]\nuser = 'lab'\npassword = 'a/secret'\nentity = '/m2m/applications/Clab'\n";
        let strict =
            edge_with(&cluster, &format!("plaintext_credentials = true\n{credentials}{names}")).await;
        let lenient = edge_with(&cluster, &format!("open = true\n{names}without_rights = true\n")).await;
        let old =
            |edge: &str, origin: &str| Application::with_headers(edge, format!("X-M2M-Origin: {origin}\r\n"));
        let ae = json!({ "m2m:ae": { "rn": "lab", "api": "x", "rr": false } });
        let registered =
            old(&strict, "lab:a/secret").create("~/in-cse", 2, &ae).await.expect("a response").expect(2001);
        assert_eq!(registered["m2m:ae"]["aei"], "Clab");
        for (edge, origin, code) in [
            (&strict, "lab:a/secret", 2000),
            (&strict, "lab:wrong", 4106),
            (&strict, "SOrigin", 4106),
            (&lenient, "SOrigin", 2000),
        ] {
            let response = old(edge, origin).retrieve("~/in-cse/in-name/lab").await.expect("a response");
            assert_eq!(response.code, code, "{origin}: {}", response.text);
        }
    });
}
