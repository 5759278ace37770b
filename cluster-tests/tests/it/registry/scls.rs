//! An import creates the scls of managed devices in batches (docs/decisions/0147).

use serde_json::{Value, json};

use super::{LIMIT, as_operator, config, ctl, import, import_command, log_entries, numbered, try_ctl};
use crate::support::{beside, cluster};

fn scl(id: &str, link: &Value) -> Value {
    json!({ "scl": { "sclId": id, "link": link, "mgmtProtocolType": "BBF_TR069", "sclType": "GSCL" } })
}

#[test]
#[ignore = "gate"]
fn an_import_creates_ordinary_scls_with_few_log_entries() {
    const COUNT: usize = 400;
    beside(LIMIT, || async {
        let mut cluster = cluster(config(1)).await;
        let names = numbered("box", COUNT);
        let before = log_entries(&cluster).await;
        import(&cluster, "tr069", &names).await;
        let written = log_entries(&cluster).await - before;
        assert!(written < COUNT as f64 / 2.0, "{written} log entries for {COUNT} devices");
        assert_eq!(ctl(&cluster, &import_command(&cluster, "tr069", &names)).await["unchanged"], COUNT);

        cluster.kill_node(0);
        cluster.start_all();
        cluster.wait_ready().await;
        let listing = as_operator(&cluster, "GET", "/m2m/scls", Value::Null).await.text().to_owned();
        assert!(names.iter().all(|name| listing.contains(name)), "{listing}");
        let read = async |id: &str| -> Value {
            let reply = as_operator(&cluster, "GET", &format!("/m2m/scls/{id}"), Value::Null).await;
            let mut scl: Value = serde_json::from_str(&reply.text().replace(id, "NAME")).unwrap();
            for time in ["creationTime", "lastModifiedTime", "expirationTime"] {
                scl["scl"][time] = json!(scl["scl"][time].is_string());
            }
            scl["scl"].take()
        };
        let mut imported = read(&names[0]).await;
        let taken = as_operator(&cluster, "POST", "/m2m/scls", scl("other", &imported["link"])).await;
        assert_eq!(taken.status, 409, "the link is in the index: {}", taken.text());
        imported["link"] = json!("http://gateway.example/m2m");
        let created = as_operator(&cluster, "POST", "/m2m/scls", scl("by-request", &imported["link"])).await;
        assert_eq!(created.status, 201, "{}", created.text());
        assert_eq!(imported, read("by-request").await);
    });
}

#[test]
#[ignore = "gate"]
fn a_device_whose_link_another_scl_has_is_rejected_alone() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        import(&cluster, "lwm2m", &["meter"]).await;
        let stored = as_operator(&cluster, "GET", "/m2m/scls/meter", Value::Null).await;
        let stored: Value = serde_json::from_str(stored.text()).unwrap();
        ctl(&cluster, "device delete meter").await;
        let created = as_operator(&cluster, "POST", "/m2m/scls", scl("other", &stored["scl"]["link"])).await;
        assert_eq!(created.status, 201, "{}", created.text());

        let command = import_command(&cluster, "lwm2m", &["meter", "valve"]);
        let error = try_ctl(&cluster, &command).await.unwrap_err();
        assert!(error.contains("rejected"), "{error}");
        for (name, status) in [("meter", 404), ("valve", 200)] {
            let reply = as_operator(&cluster, "GET", &format!("/m2m/scls/{name}"), Value::Null).await;
            assert_eq!(reply.status, status, "{name}");
        }
        as_operator(&cluster, "DELETE", "/m2m/scls/other", Value::Null).await;
        assert_eq!(ctl(&cluster, &command).await["added"], 1);
    });
}
