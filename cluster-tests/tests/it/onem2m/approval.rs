//! An UPDATE takes effect only if the target of the subscription with `net` 7 has approved it.

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::onem2m::Application;
use cluster_tests::subscriber::Subscriber;
use serde_json::json;

use crate::support::{cluster, waiting};

const JSON: &str = "Content-Type: application/json\r\n";

#[test]
#[ignore = "gate"]
fn an_update_that_is_not_approved_changes_nothing() {
    waiting(Duration::from_secs(120), || async {
        let cluster = cluster(Config { onem2m: true, ..Config::single() }).await;
        let approver = Subscriber::start().await;
        let [mut owner, mut operator] =
            ["Cdoor", "CAdmin"].map(|id| Application::new(&cluster.edges()[0], id));
        let ae = json!({ "m2m:ae": { "api": "Ntest", "rr": false, "srv": ["3"] } });
        owner.create("cse-in", 2, &ae).await.expect("a response").expect(2001);
        let subscription = json!({ "rn": "s", "enc": { "net": [7], "atr": ["lbl", "mni", "cstn"] }, "nu": [approver.contact("/door")] });
        for (parent, number, resource) in [
            ("Cdoor", 15, json!({ "m2m:pch": { "rn": "h" } })),
            ("Cdoor", 3, json!({ "m2m:cnt": { "rn": "c", "lbl": ["closed"] } })),
            ("Cdoor", 9, json!({ "m2m:grp": { "rn": "g", "mnm": 1, "mid": ["Cdoor/c"] } })),
            ("Cdoor/c", 23, json!({ "m2m:sub": subscription })),
        ] {
            owner.create(parent, number, &resource).await.expect("a response").expect(2001);
        }
        let open = r#"{"m2m:cnt":{"lbl":["open"]}}"#;
        approver.respond_with(403);
        operator.send("PUT", "Cdoor/c", JSON, open).await.expect("a response").expect(4127);
        let marked = "\u{feff}{\"m2m:cnt\":{\"lbl\":[\"marked\"]}}";
        operator.send("PUT", "Cdoor/c", JSON, marked).await.expect("a response").expect(4127);
        let requests = approver
            .wait("/door", Duration::from_secs(10), |all| all.iter().any(|one| one.body.contains("marked")));
        assert!(requests.await.is_ok(), "the target sees an update with a byte order mark");
        let responses =
            operator.send("PUT", "Cdoor/g/fopt", JSON, open).await.expect("a response").expect(2000);
        assert_eq!(responses["m2m:agr"]["m2m:rsp"][0]["rsc"], 4105);
        // Only a change to the access control alone needs no approval.
        let mixed = r#"{"m2m:cnt":{"lbl":["open"],"cstn":null}}"#;
        operator.send("PUT", "Cdoor/c", JSON, mixed).await.expect("a response").expect(4127);
        let custodian = r#"{"m2m:cnt":{"cstn":"Cdoor"}}"#;
        operator.send("PUT", "Cdoor/c", JSON, custodian).await.expect("a response").expect(2004);
        // A target that polls must respond too.
        owner
            .send("PUT", "Cdoor/c/s", JSON, r#"{"m2m:sub":{"nu":["Cdoor"]}}"#)
            .await
            .expect("a response")
            .expect(2004);
        operator.send("PUT", "Cdoor/c", JSON, open).await.expect("a response").expect(5107);
        let nothing = json!(null);
        for (decision, body, code) in [(4103, open, 4127), (2000, r#"{"m2m:cnt":{"mni":5}}"#, 2004)] {
            let update = operator.send("PUT", "Cdoor/c", JSON, body);
            let (response, _) = tokio::join!(update, owner.respond_to_next("Cdoor/h", decision, &nothing));
            response.expect("a response").expect(code);
        }
        assert_eq!(
            owner.retrieve("Cdoor/c").await.expect("a response").expect(2000)["m2m:cnt"]["lbl"][0],
            "closed"
        );
        // The target does not approve its own updates.
        owner.send("PUT", "Cdoor/c", JSON, open).await.expect("a response").expect(2004);
    });
}
