//! The audit log records the administrative changes that arrive through oneM2M, and no values.

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::onem2m::Application;
use serde_json::{Value as Json, json};

use crate::support::{beside, cluster};

#[test]
fn a_new_policy_is_audited_and_an_instance_is_not() {
    beside(Duration::from_secs(60), || async {
        let cluster = cluster(Config { onem2m: true, ..Config::single() }).await;
        let rules = json!({ "acr": [{ "acor": ["Ca"], "acop": 63 }] });
        for (originator, parent, number, body) in [
            ("Ca", "cse-in", 2, json!({ "m2m:ae": { "api": "Ntest", "rr": false, "srv": ["3"] } })),
            ("Ca", "Ca", 3, json!({ "m2m:cnt": { "rn": "c" } })),
            ("Ca", "Ca", 1, json!({ "m2m:acp": { "pv": rules, "pvs": rules } })),
            ("CAdmin", "Ca/c", 4, json!({ "m2m:cin": { "con": "1" } })),
        ] {
            let mut client = Application::new(&cluster.edges()[0], originator);
            client.create(parent, number, &body).await.expect("a response").expect(2001);
        }
        let audit = cluster.ctl(&["-o", "json", "audit"], 0).await.expect("the audit log");
        let audit: Json = serde_json::from_str(&audit).expect("JSON");
        let [record] = audit["records"].as_array().expect("a list").as_slice() else { panic!("{audit}") };
        assert_eq!(
            (&record["action"], &record["source"]),
            (&json!("create"), &json!("127.0.0.1")),
            "{audit}"
        );
        assert!(record.to_string().contains("applications/Ca/accessRights"), "{audit}");
    });
}
