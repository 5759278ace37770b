//! The HTTP API, and the audit records of its changes and of changes to the tree.

use cluster_tests::cluster::Cluster;
use cluster_tests::device::Device;
use cluster_tests::mqtt::Connection;
use serde_json::{Value, json};

use super::{LIMIT, column, config, ctl};
use crate::support::{beside, cluster, expect};

/// Sends requests with a token of `/m2m`.
struct Operator {
    client: Device,
    authorization: String,
}

impl Operator {
    async fn new(cluster: &Cluster, label: &str) -> Operator {
        let token =
            cluster.ctl(&["token", "create", "--for", "/m2m", "--label", label], 0).await.expect("a token");
        let authorization = format!("Bearer {}", token.trim());
        Operator { client: Device::new(cluster.edges(), ""), authorization }
    }

    /// Sends `METHOD PATH`, asserts the status, and returns the body if it is JSON.
    async fn send(&mut self, request: &str, body: impl AsRef<[u8]>, status: u16) -> Value {
        let (method, path) = request.split_once(' ').expect("a method and a path");
        let json = "application/json";
        let headers =
            [("authorization", self.authorization.as_str()), ("content-type", json), ("accept", json)];
        let reply = self.client.request(method, &format!("/m2m/{path}"), &headers, body.as_ref()).await;
        serde_json::from_slice(&expect(request, status, reply).body).unwrap_or_default()
    }
}

#[test]
fn an_ordering_system_manages_devices_with_a_token() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        let mut ada = Operator::new(&cluster, "ada").await;
        let file = "name,password,region\na,first,north\nb,second,south\nc/d,third,south\n";
        let summary = ada.send("POST devices?protocol=mqtt&label=batch%3D7", file, 422).await;
        assert_eq!((&summary["added"], &summary["rejected"][0]["line"]), (&json!(2), &json!(4)));
        let added = ada.send("PUT devices/e", r#"{"protocol":"mqtt"}"#, 201).await;
        Connection::log_in(cluster.mqtt(0), "e", added["password"].as_str().unwrap()).await.unwrap();

        ada.send("POST devices/a/labels", r#"{"region":"south","batch":null}"#, 200).await;
        let found = ada.send("GET devices?where=region%3Dsouth&where=batch%3D7", "", 200).await;
        assert_eq!(column(&found["devices"], "name"), ["b"]);
        let counts = ada.send("GET devices?where=region%3Ds*&count-by=region", "", 200).await;
        assert_eq!(counts["counts"], json!([{"key": "region", "value": "south", "count": 2}]));
        ada.send("GET devices?wher=region%3Dsouth", "", 400).await;

        ada.send("PUT presets/wifi", r#"{"values":{"interval":60,"wifi_password":"hunter2"}}"#, 201).await;
        let device = ada.send("GET devices/a", "", 200).await;
        assert_eq!(device["desired"][0]["values"], json!({"interval": "60", "wifi_password": "***"}));
        ada.send("POST devices/a/rotate", r#"{"password":"hunter2","now":true}"#, 200).await;
        Connection::log_in(cluster.mqtt(1), "a", "hunter2").await.unwrap();
        ada.send("POST devices/a/block", "", 200).await;
        ada.send("DELETE devices/b", "", 200).await;
        ada.send("GET devices/b", "", 404).await;
        ada.send(
            "POST accessRights",
            r#"{"accessRight":{"id":"door","selfPermissions":{"permission":[]}}}"#,
            201,
        )
        .await;

        let audit = &ada.send("GET audit?actor=ada", "", 200).await["records"];
        let mut actions = column(audit, "action");
        actions.reverse();
        let expected = [
            "device import",
            "device add",
            "device label",
            "preset put",
            "device rotate",
            "device block",
            "device delete",
            "create",
        ];
        assert_eq!(actions, expected, "{audit}");
        assert!(column(audit, "source").iter().all(|source| source.starts_with("127.")), "{audit}");
        let all = ctl(&cluster, "audit").await.to_string();
        assert!(all.contains("token create") && !all.contains("hunter2") && !all.contains("bny_"), "{all}");
        let of_device = ctl(&cluster, "audit --device b").await;
        assert_eq!(column(&of_device["records"], "action"), ["device delete", "device import"]);
    });
}

#[test]
fn a_put_changes_only_what_it_mentions() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        let mut ada = Operator::new(&cluster, "ada").await;
        let added = ada.send("PUT devices/a", r#"{"protocol":"mqtt"}"#, 201).await;
        let password = added["password"].as_str().unwrap();
        for body in [r#"{"protocol":"mqtt"}"#, r#"{"labels":{"region":"west"}}"#] {
            assert_eq!(ada.send("PUT devices/a", body, 200).await["password"], Value::Null, "{body}");
        }
        Connection::log_in(cluster.mqtt(0), "a", password).await.unwrap();

        ada.send("PUT devices/a", r#"{"certificate":"plug-a"}"#, 200).await;
        ada.send("POST devices/a/block", "", 200).await;
        for body in [r#"{"labels":{"region":"east"}}"#, r#"{"password":"hunter2","certificate":""}"#] {
            assert_eq!(ada.send("PUT devices/a", body, 200).await["blocked"], true, "{body}");
        }
        Connection::log_in(cluster.mqtt(0), "a", "hunter2").await.unwrap_err();
        assert_eq!(ada.send("GET devices/a", "", 200).await["credentials"]["certificate"], Value::Null);
    });
}

#[test]
fn changes_by_selector_have_a_dry_run() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        let mut ada = Operator::new(&cluster, "ada").await;
        ada.send("POST devices?protocol=mqtt", "name,password,batch\na,x,7\nb,y,7\nc,z,8\n", 200).await;
        let preview = ada.send("POST devices/block?where=batch%3D7&dry-run", "", 200).await;
        assert_eq!(preview, json!({"matches": 2, "examples": ["a", "b"], "warnings": []}));
        ada.send("POST devices/block", "", 400).await;
        ada.send("POST devices/block?where=bacth!%3D8", "", 400).await;
        assert_eq!(ada.send("POST devices/block?where=batch%3D7", "", 200).await["changed"], 2);
        assert_eq!(
            ada.send("POST devices/labels?where=state%3Dblocked", r#"{"recall":"yes"}"#, 200).await["changed"],
            2
        );
        let result = ada.send("POST devices/unblock?where=name%3D*", "", 200).await;
        assert_eq!((&result["changed"], &result["unchanged"]), (&json!(2), &json!(1)));

        let preset = r#"{"where":["recall=yes"],"percent":10,"values":{"a":1,"b":2}}"#;
        assert_eq!(ada.send("PUT presets/p?dry-run", preset, 200).await["matches"], 2);
        ada.send("POST presets/p", r#"{"percent":50}"#, 404).await;
        ada.send("PUT presets/p", preset, 201).await;
        ada.send("POST presets/p", r#"{"percent":50,"values":{"a":null}}"#, 200).await;
        let expected = json!([{"name": "p", "where": ["recall=yes"], "percent": 50, "values": {"b": "2"}}]);
        assert_eq!(ada.send("GET presets", "", 200).await["presets"], expected);
    });
}

#[test]
fn an_import_in_another_encoding_needs_the_parameter() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        let mut ada = Operator::new(&cluster, "ada").await;
        let file = b"name,password,city\na,first,\xCC\xEE\xF1\xEA\xE2\xE0\n";
        let error = ada.send("POST devices?protocol=mqtt", file, 400).await;
        assert!(error.to_string().contains("?encoding="), "{error}");
        ada.send("POST devices?protocol=mqtt&encoding=russian", file, 400).await;
        ada.send("POST devices?protocol=mqtt&encoding=windows-1251", file, 200).await;
        assert_eq!(ada.send("GET devices/a", "", 200).await["labels"]["city"], "Москва");
    });
}

#[test]
#[ignore = "gate"]
fn a_response_warns_about_a_missing_credential_and_about_exposed_secrets() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        let mut ada = Operator::new(&cluster, "ada").await;
        ada.send("POST devices?protocol=mqtt", "name\na\n", 200).await;
        ada.send("POST devices/a/block", "", 200).await;
        for (request, body, status, warning) in [
            ("PUT devices/a", r#"{"protocol":"mqtt"}"#, 200, "no credential for a"),
            ("POST devices/a/values", r#"{"apikey":"x"}"#, 200, "apikey is not encrypted"),
            (
                "PUT presets/p",
                r#"{"where":["model=M"],"values":{"pin":{"$secret":"x"}}}"#,
                201,
                "report their own model",
            ),
        ] {
            let response = ada.send(request, body, status).await;
            assert!(
                response["warnings"][0].as_str().is_some_and(|text| text.contains(warning)),
                "{response}"
            );
        }
        ada.send("POST devices/a/values", r#"{"pin":{"$secret":"x","other":1}}"#, 400).await;
        ada.send("POST devices/a/labels", r#"{"pin":{"$secret":"x"}}"#, 400).await;
    });
}
