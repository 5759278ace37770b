//! An import creates the scls of managed devices in batches (docs/decisions/0147).

use cluster_tests::binaries;
use cluster_tests::cluster::Config;
use cluster_tests::onem2m::Application;
use cluster_tests::subscriber::Subscriber;
use serde_json::{Value, json};

use super::{LIMIT, TIMEOUT, as_operator, config, ctl, import, import_command, log_entries, numbered};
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
        for below in ["containers", "mgmtObjs", "m2mPocs", "applications/mgmtObjs/subscriptions"] {
            let read = async |id: &str| {
                let reply =
                    as_operator(&cluster, "GET", &format!("/m2m/scls/{id}/{below}"), Value::Null).await;
                let text = reply.text().replace(id, "NAME").replace(|c: char| c.is_ascii_digit(), "0");
                (reply.status, reply.header("etag").is_some(), text)
            };
            let expected = read("by-request").await;
            assert_eq!((200, read(&names[0]).await), (expected.0, expected));
        }
    });
}

#[test]
#[ignore = "gate"]
fn a_device_whose_links_other_scls_have_is_rejected_alone() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        // A device whose usual link is taken gets a second one.
        for other in ["first", "second"] {
            import(&cluster, "lwm2m", &["meter"]).await;
            let stored = as_operator(&cluster, "GET", "/m2m/scls/meter", Value::Null).await;
            let stored: Value = serde_json::from_str(stored.text()).unwrap();
            ctl(&cluster, "device delete meter").await;
            let created =
                as_operator(&cluster, "POST", "/m2m/scls", scl(other, &stored["scl"]["link"])).await;
            assert_eq!(created.status, 201, "{}", created.text());
        }

        let command = import_command(&cluster, "lwm2m", &["meter", "valve"]);
        let mut import = binaries::banyan();
        import.arg("ctl").args(command.split_whitespace()).args(["--node", cluster.node_rpc(0)]);
        let output = import.output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(
            !output.status.success() && text.contains("is already used by another registered SCL"),
            "{text}"
        );
        for (name, status) in [("meter", 404), ("valve", 200)] {
            let reply = as_operator(&cluster, "GET", &format!("/m2m/scls/{name}"), Value::Null).await;
            assert_eq!(reply.status, status, "{name}");
        }
        as_operator(&cluster, "DELETE", "/m2m/scls/second", Value::Null).await;
        assert_eq!(ctl(&cluster, &command).await["added"], 1);
    });
}

#[test]
#[ignore = "gate"]
fn a_subscriber_of_the_cse_base_is_notified_of_each_imported_scl() {
    beside(LIMIT, || async {
        let cluster = cluster(Config { tokens: false, onem2m: true, ..config(1) }).await;
        let subscriber = Subscriber::start().await;
        let subscription = json!({"m2m:sub": {"enc": {"net": [3]}, "nu": [subscriber.contact("/roots")]}});
        let mut administrator = Application::new(&cluster.edges()[0], "CAdmin");
        administrator.create("/cse-in", 23, &subscription).await.unwrap().expect(2001);
        let names = numbered("box", 40);
        import(&cluster, "tr069", &names).await;
        let waited = subscriber.wait("/roots", TIMEOUT, |all| {
            names.iter().all(|name| all.iter().any(|notification| notification.body.contains(name)))
        });
        waited.await.expect("a notification for each device");
    });
}
