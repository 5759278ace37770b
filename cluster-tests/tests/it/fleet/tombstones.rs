//! Deleted containers in the feed.

use banyan_http::request::readings::now;
use banyan_model::Timestamp;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use serde_json::Value;

use super::{LIMIT, boundary, meter, ok, send};
use crate::support::{beside, cluster, expect};

/// Returns the application and the event or value of each row, by application.
async fn feed(cluster: &Cluster, from: &str, [since, until]: [Timestamp; 2], query: &str) -> String {
    let path = format!("/readings?arrivedSince={since}&arrivedUntil={until}{query}");
    let reply = send(cluster, from, "GET", &path, "").await;
    let mut rows: Vec<Value> =
        serde_json::from_slice(&reply.body).unwrap_or_else(|_| panic!("{}", reply.text()));
    rows.sort_by_key(|row| row["container"].to_string());
    let shown =
        rows.iter().map(|row| format!("{}={}", row["container"], row.get("event").unwrap_or(&row["value"])));
    shown.collect::<Vec<_>>().join(" ").replace('"', "").replace("/energy", "")
}

#[test]
fn the_feed_reports_a_deleted_container_to_those_who_could_read_it() {
    beside(LIMIT, || async {
        let cluster = cluster(Config { shards: 1, ..Config::single() }).await;
        let permissions = [body::permission("read", &["READ"], &["/m2m/applications/lake"])];
        let right = body::access_right(Some("export"), &permissions, &permissions);
        expect("an accessRight", 201, cluster.device("/m2m").create("/m2m/accessRights", &right).await);
        let start = now();
        for (name, labels) in [("a", &["west"][..]), ("b", &["west"]), ("c", &[]), ("d", &[])] {
            ok(&cluster, "POST", &meter(&cluster, name, labels).await, r#"{"kWh": 1}"#).await;
        }
        let shared = r#"{"accessRightID": "/m2m/accessRights/export"}"#;
        ok(&cluster, "PUT", "/applications/a/containers/energy/accessRightID", shared).await;
        let middle = boundary().await;
        for path in ["/applications/a", "/applications/b", "/applications/c/containers/energy"] {
            ok(&cluster, "DELETE", path, "").await;
        }
        ok(&cluster, "POST", &meter(&cluster, "b", &[]).await, r#"{"kWh": 2}"#).await;
        let end = boundary().await;
        for change in [Some("split"), Some("merge"), None] {
            for (from, window, query, expected) in [
                ("/m2m", [Timestamp(0), start], "", ""),
                ("/m2m", [start, middle], "", "a=gap b=gap c=gap d=1"),
                ("/m2m", [middle, end], "", "a=removed b=removed b=2 c=removed"),
                ("/m2m", [end, boundary().await], "", ""),
                ("/m2m", [middle, end], "&searchString=west", "a=removed b=removed"),
                ("/m2m", [middle, end], "&container=c/energy", "c=removed"),
                ("lake", [start, end], "", "a=gap a=removed"),
                ("c", [start, end], "", "c=gap c=removed"),
                ("stranger", [start, end], "", ""),
            ] {
                assert_eq!(
                    feed(&cluster, from, window, query).await,
                    expected,
                    "{from} {query} before {change:?}"
                );
            }
            if let Some(change) = change {
                let shard = cluster.directory().await.unwrap().shards.last().unwrap().shard.to_string();
                cluster.ctl(&["shard", change, &shard, "--wait-s", "60"], 0).await.unwrap();
            }
        }
    });
}
