//! With credentials, an application can neither detect other applications' resources nor take their names.

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::onem2m::Application;
use serde_json::json;

use super::proof::edge_with;
use crate::support::{beside, cluster};

const JSON: &str = "Content-Type: application/json";

/// Requests as method, address, `ty` and body. `@` is a placeholder for the address of one of Calice's resources.
const REQUESTS: [(&str, &str, &str, &str); 17] = [
    ("GET", "@", "", ""),
    ("GET", "@/la", "", ""),
    ("GET", "@?rcn=4", "", ""),
    ("GET", "@?fu=1", "", ""),
    ("GET", "@?fu=1&ofst=20000", "", ""),
    ("GET", "@/pcu", "", ""),
    ("GET", "@/fopt", "", ""),
    ("DELETE", "@", "", ""),
    ("DELETE", "@?rcn=1", "", ""),
    ("PUT", "@", "", r#"{"m2m:cnt":{"mni":1}}"#),
    ("PUT", "@", "", r#"{"m2m:grp":{"mid":["Cbob"]}}"#),
    ("POST", "@", "", r#"{"m2m:sgn":{"sur":"x"}}"#),
    ("POST", "@", ";ty=4", r#"{"m2m:cin":{"con":"1"}}"#),
    ("POST", "@", ";ty=23", r#"{"m2m:sub":{"nu":["Cbob"]}}"#),
    ("POST", "Cbob", ";ty=3", r#"{"m2m:cnt":{"acpi":["@"]}}"#),
    ("POST", "Cbob", ";ty=9", r#"{"m2m:grp":{"mnm":1,"mid":["@"]}}"#),
    ("POST", "Cbob", ";ty=23", r#"{"m2m:sub":{"nu":["@"]}}"#),
];

fn settings(more: &str) -> String {
    let credential = |id: &str| {
        format!("[[credentials]]\ntoken = 'token-of-{id}-for-tests'\nentity = '/m2m/applications/{id}'\n")
    };
    let credentials = credential("Calice") + &credential("Cbob");
    format!("plaintext_credentials = true\n{credentials}[onem2m]\nenabled = true\n{more}")
}

fn client(edge: &str, id: &str) -> Application {
    let proof = format!("Authorization: Bearer token-of-{id}-for-tests");
    Application::with_headers(
        edge,
        format!("X-M2M-Origin: {id}\r\nX-M2M-RI: 1\r\nX-M2M-RVI: 3\r\n{proof}\r\n"),
    )
}

/// Sends each of `REQUESTS` for an address. Returns the code and body of each response, and the result of a
/// non-blocking request.
async fn responses(client: &mut Application, address: &str) -> Vec<String> {
    let mut all = Vec::new();
    for (method, target, number, body) in REQUESTS {
        let (to, headers) = (target.replace('@', address), format!("{JSON}{number}\r\n"));
        let response =
            client.send(method, &to, &headers, &body.replace('@', address)).await.expect("a response");
        assert!([4000, 4004].contains(&response.code), "{method} {to} {body}: {}", response.text);
        all.push(format!(
            "{method} {target} {body}: {} {}",
            response.code,
            response.text.replace(address, "@")
        ));
    }
    let accepted = client.retrieve(&format!("{address}?rt=1")).await.expect("a response").expect(1001);
    let request = accepted["m2m:uri"].as_str().expect("an address");
    loop {
        let state = client.retrieve(request).await.expect("a response").expect(2000);
        if state["m2m:req"]["rs"] != 3 {
            all.push(state["m2m:req"]["ors"].to_string());
            return all;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[test]
#[ignore = "gate"]
fn a_resource_of_another_application_looks_like_a_missing_one() {
    beside(Duration::from_secs(240), || async {
        let cluster = cluster(Config { edges: 1, ..Config::default() }).await;
        let edge = edge_with(&cluster, &settings("provider = '//acme.example'\nown_names = true\n")).await;
        let (mut alice, mut bob) = (client(&edge, "Calice"), client(&edge, "Cbob"));
        let ae = |name: &str| json!({ "m2m:ae": { "rn": name, "api": "Ntest", "rr": false, "srv": ["3"] } });
        let early = bob.create("cse-in", 2, &ae("Calice")).await.expect("a response").expect(4103);
        alice.create("cse-in", 2, &ae("Calice")).await.expect("a response").expect(2001);
        assert_eq!(bob.create("cse-in", 2, &ae("Calice")).await.expect("a response").expect(4103), early);
        bob.create("cse-in", 2, &ae("Cbob")).await.expect("a response").expect(2001);

        let own = json!({ "acr": [{ "acor": ["Calice"], "acop": 63 }] });
        let for_bob = json!({ "acr": [{ "acor": ["//acme.example/id-in/Cbob"], "acop": 34, "acaf": true }] });
        for (parent, number, body) in [
            ("Calice", 3, json!({ "m2m:cnt": { "rn": "c" } })),
            ("Calice/c", 4, json!({ "m2m:cin": { "con": "1" } })),
            ("Calice", 1, json!({ "m2m:acp": { "rn": "p", "pv": own, "pvs": own } })),
            ("Calice", 9, json!({ "m2m:grp": { "rn": "g", "mnm": 1, "mid": ["Calice/c"] } })),
            ("Calice", 15, json!({ "m2m:pch": { "rn": "h" } })),
            ("Calice", 1, json!({ "m2m:acp": { "rn": "open", "pv": for_bob, "pvs": own } })),
        ] {
            alice.create(parent, number, &body).await.expect("a response").expect(2001);
        }
        let missing = responses(&mut bob, "cse-in/Cnobody").await;
        for address in [
            "cse-in/Calice",
            "cse-in/Calice/missing",
            "cse-in/Calice/c",
            "cse-in/Calice/p",
            "cse-in/Calice/g",
            "cse-in/Calice/h",
            "a.Calice.c.c.i.1",
            "a.Calice.c.c.i.2",
        ] {
            assert_eq!(responses(&mut bob, address).await, missing, "{address}");
        }
        let named = |name: &str| json!({ "m2m:sub": { "rn": name, "nu": ["Cbob"] } });
        for name in ["Calice", "Cnobody"] {
            bob.create("cse-in", 23, &named(name)).await.expect("a response").expect(4103);
        }

        // Any permission on a resource reveals its existence, and so does a policy rule.
        let shared = json!({ "m2m:cnt": { "rn": "shared", "acpi": ["Calice/open"] } });
        alice.create("Calice", 3, &shared).await.expect("a response").expect(2001);
        let found = bob.retrieve("Calice?fu=1").await.expect("a response").expect(2000);
        assert_eq!(found["m2m:uril"], json!(["cse-in/Calice/shared"]));
        bob.retrieve("_/acme.example/id-in/cse-in/Calice/shared").await.expect("a response").expect(2000);
        bob.send("DELETE", "Calice/shared", "", "").await.expect("a response").expect(4103);
        let group = json!({ "m2m:grp": { "mnm": 1, "mid": ["Calice/shared/la"], "acpi": ["Calice/open"] } });
        bob.create("Cbob", 9, &group).await.expect("a response").expect(2001);
        assert_eq!(
            bob.retrieve("Cbob?fu=1&ty=4").await.expect("a response").expect(2000)["m2m:uril"],
            json!([])
        );

        let standard = edge_with(&cluster, &settings("reveal_resources = true\n")).await;
        let mut bob = client(&standard, "Cbob");
        bob.retrieve("Calice/c").await.expect("a response").expect(4103);
        bob.retrieve("Calice/missing").await.expect("a response").expect(4004);
    });
}
