//! Each bit of `acop` against each operation on each resource type (TS-0003 7.1.3, TS-0004 7.3.3.15).

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::onem2m::Application;
use cluster_tests::subscriber::Subscriber;
use serde_json::{Value as Json, json};

use crate::support::{beside, cluster};

const CREATE: u8 = 1;
const RETRIEVE: u8 = 2;
const UPDATE: u8 = 4;
const DELETE: u8 = 8;
const NOTIFY: u8 = 16;
const DISCOVER: u8 = 32;
const SUBSCRIBE: u8 = CREATE | RETRIEVE;
/// No `acop` has this bit: only the parent AE is permitted.
const OWNER: u8 = 64;
/// The `acop` values under test. Each has an originator that is named after it.
const GRANTS: [u8; 7] = [CREATE, RETRIEVE, UPDATE, DELETE, NOTIFY, DISCOVER, SUBSCRIBE];

/// A resource type, the types of its ancestors below CSEBase, and its child types with the bits required to create
/// each.
type Case = (&'static str, &'static [&'static str], &'static [(&'static str, u8)]);

const CASES: [Case; 9] = [
    ("ae", &[], &[("cnt", CREATE), ("grp", CREATE), ("acp", CREATE), ("sub", SUBSCRIBE), ("pch", OWNER)]),
    ("cnt", &[], &[("cnt", CREATE), ("cin", CREATE), ("sub", SUBSCRIBE)]),
    ("cin", &["cnt"], &[]),
    ("grp", &[], &[("sub", SUBSCRIBE)]),
    ("acp", &[], &[("sub", SUBSCRIBE)]),
    ("sub", &["cnt"], &[]),
    ("nod", &[], &[("bat", CREATE), ("sub", SUBSCRIBE)]),
    ("bat", &["nod"], &[("sub", SUBSCRIBE)]),
    ("pch", &["ae"], &[]),
];

/// Returns the numeric resource type and a sample resource. The test's rules govern the resource if it can reference a
/// policy or is one.
fn resource(of: &str, name: &str, contact: &str) -> (u32, Json) {
    let rules = GRANTS.map(|grant| json!({ "acor": [format!("C{grant}")], "acop": grant }));
    let (number, mut attributes) = match of {
        "acp" => (1, json!({ "pv": { "acr": rules }, "pvs": { "acr": rules } })),
        "ae" => (2, json!({ "api": "Ntest", "rr": true, "srv": ["3"], "poa": [contact] })),
        "cnt" => (3, json!({})),
        "cin" => (4, json!({ "con": "1" })),
        "grp" => (9, json!({ "mnm": 1, "mid": ["cse-in/member"] })),
        "bat" => (13, json!({ "mgd": 1006, "btl": 50, "bts": 1 })),
        "nod" => (14, json!({ "ni": name })),
        "pch" => (15, json!({})),
        "sub" => (23, json!({ "nu": [contact] })),
        other => panic!("{other} has no sample"),
    };
    attributes["rn"] = name.into();
    attributes["lbl"] = json!([name]);
    if !["acp", "cin", "pch"].contains(&of) {
        attributes["acpi"] = json!(["cse-in/rules"]);
    }
    (number, json!({ format!("m2m:{of}"): attributes }))
}

/// Returns the outcomes that differ from the standard.
async fn check(edge: &str, contact: &str, (of, parents, children): Case, grant: u8) -> Vec<String> {
    let name = format!("{of}{grant}");
    let (mut address, mut application) = ("cse-in".to_owned(), None);
    for (step, name) in
        parents.iter().map(|parent| (*parent, format!("above-{name}"))).chain([(of, name.clone())])
    {
        let (number, body) = resource(step, &name, contact);
        // Only its AE can create a pollingChannel.
        let mut creator = Application::new(edge, application.as_deref().unwrap_or("CAdmin"));
        let created = creator.create(&address, number, &body).await.expect("a response").expect(2001);
        application = created["m2m:ae"]["aei"].as_str().map(str::to_owned);
        address = format!("{address}/{name}");
    }

    let mut client = Application::new(edge, &format!("C{grant}"));
    let mut outcomes = Vec::new();
    let mut note = |operation: &str, needed: u8, code: u16| {
        let needed = if of == "pch" { OWNER } else { needed };
        if !(if grant & needed == needed { (2000..3000).contains(&code) } else { code == 4103 }) {
            outcomes.push(format!("{operation} on {of} with acop {grant}: {code}"));
        }
    };
    for (child, needed) in children {
        let (number, body) = resource(child, &format!("new-{child}"), contact);
        let response = client.create(&address, number, &body).await.expect("a response");
        note(&format!("CREATE of {child}"), *needed, response.code);
    }
    note("RETRIEVE", RETRIEVE, client.retrieve(&address).await.expect("a response").code);
    let found = client.retrieve(&format!("cse-in?fu=1&lbl={name}")).await.expect("a response").expect(2000);
    note("DISCOVERY", DISCOVER, if found["m2m:uril"] == json!([address]) { 2000 } else { 4103 });
    let mut send = async |method: &str, address: &str, body: &Json| {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        client
            .send(method, address, "Content-Type: application/json\r\n", &body)
            .await
            .expect("a response")
            .code
    };
    match of {
        "ae" => note("NOTIFY", NOTIFY, send("POST", &address, &json!({ "m2m:sgn": { "sur": "x" } })).await),
        "grp" => {
            let point = format!("{address}/fopt");
            note("RETRIEVE of fopt", RETRIEVE, send("GET", &point, &Json::Null).await);
            note("UPDATE of fopt", UPDATE, send("PUT", &point, &json!({ "m2m:cnt": { "mni": 9 } })).await);
            note("DELETE of fopt", DELETE, send("DELETE", &format!("{point}/la"), &Json::Null).await);
        }
        "sub" => note(
            "UPDATE of nu",
            UPDATE,
            send("PUT", &address, &json!({ "m2m:sub": { "nu": [contact] } })).await,
        ),
        _ => {}
    }
    if of != "cin" {
        note(
            "UPDATE",
            UPDATE,
            send("PUT", &address, &json!({ format!("m2m:{of}"): { "lbl": ["x"] } })).await,
        );
    }
    note("DELETE", DELETE, send("DELETE", &address, &Json::Null).await);
    outcomes
}

#[test]
#[ignore = "gate"]
fn each_operation_needs_exactly_its_bits_on_every_type() {
    beside(Duration::from_secs(240), || async {
        let cluster = cluster(Config { onem2m: true, edges: 1, ..Config::default() }).await;
        let edge = &cluster.edges()[0];
        let receiver = Subscriber::start().await;
        let contact = receiver.contact("/n");
        let mut administrator = Application::new(edge, "CAdmin");
        for (of, name) in [("acp", "rules"), ("cnt", "member")] {
            let (number, body) = resource(of, name, &contact);
            administrator.create("cse-in", number, &body).await.expect("a response").expect(2001);
        }
        let mut faults = Vec::new();
        for case in CASES {
            for grant in GRANTS {
                faults.extend(check(edge, &contact, case, grant).await);
            }
        }
        assert!(faults.is_empty(), "{}", faults.join("\n"));
    });
}
