//! A query skips the containers of other customers, and still notices every change of a permission.

use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::metrics::Metrics;

use super::{LIMIT, boundary, containers, meter, ok, send};
use crate::support::{beside, cluster, expect};

const TOPICS: usize = 600;
const READING: &str = "time,kWh\n2026-01-05T10:00:00Z,1\n";

async fn examined(cluster: &Cluster) -> f64 {
    let metrics = Metrics::read(&cluster.node_admins()[0]).await.expect("metrics");
    metrics.sum("banyan_query_containers_total").expect("a counter")
}

#[test]
fn a_small_customer_does_not_pay_for_a_large_one() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        let lines: String = (0..TOPICS).map(|topic| format!("m,topic=t{topic} v=1 1767607200\n")).collect();
        let mut bob = Device::new(cluster.edges(), "").with_timeout(LIMIT);
        let write = bob.request("POST", "/write?db=bob/%7Btopic%7D&precision=s", &[], lines.as_bytes()).await;
        assert_eq!(write.unwrap().status, 204);
        ok(&cluster, "POST", &meter(&cluster, "alice", &[]).await, READING).await;
        let seen = async || containers(&cluster, "alice", "/readings?newest=1").await;
        assert_eq!(seen().await, "alice/energy");

        // Neither a new value nor a new container of bob makes alice read all his containers again.
        let mut bob = cluster.device("bob");
        let collection = "/m2m/applications/bob/containers";
        expect("a container", 201, bob.create(collection, &body::container("t300a", None, None)).await);
        ok(&cluster, "POST", "/applications/bob/containers/t7/readings", READING).await;
        assert_eq!(seen().await, "alice/energy");
        let before = examined(&cluster).await;
        ok(&cluster, "POST", "/applications/bob/containers/t8/readings", READING).await;
        assert_eq!(seen().await, "alice/energy");
        let count = examined(&cluster).await - before;
        assert!((1.0..=256.0).contains(&count), "{count} containers were examined");

        // The right is in another subtree, so its changes do not touch the container.
        let right = "/m2m/accessRights/shared";
        let mut operator = cluster.device("/m2m");
        let permissions = |holder: &str| {
            let own = [body::permission("own", &["READ", "WRITE", "DELETE"], &["/m2m"])];
            let holders = [holder, "/m2m/applications/bob"];
            (vec![body::permission("read", &["READ", "WRITE", "CREATE", "DELETE"], &holders)], own)
        };
        let (others, own) = permissions("/m2m/applications/carol");
        let created =
            operator.create("/m2m/accessRights", &body::access_right(Some("shared"), &others, &own)).await;
        expect("a right", 201, created);
        let start = boundary().await;
        expect(
            "a container",
            201,
            bob.create(collection, &body::container("t300b", Some(right), None)).await,
        );
        ok(&cluster, "POST", "/applications/bob/containers/t300b/readings", READING).await;
        assert_eq!(seen().await, "alice/energy");
        assert_eq!(containers(&cluster, "carol", "/readings").await, "bob/t300b");
        let (others, own) = permissions("/m2m/applications/alice");
        expect("the right", 200, operator.update(right, &body::access_right(None, &others, &own)).await);
        assert_eq!(seen().await, "alice/energy bob/t300b");

        // A container in a range that alice has skipped so far gets the right.
        let attribute = format!(r#"{{"accessRightID":"{right}"}}"#);
        ok(&cluster, "PUT", "/applications/bob/containers/t450/accessRightID", &attribute).await;
        assert_eq!(seen().await, "alice/energy bob/t300b bob/t450");

        ok(&cluster, "DELETE", "/applications/bob/containers/t300b", "").await;
        let path = format!("/readings?arrivedSince={start}&arrivedUntil={}", boundary().await);
        let feed = send(&cluster, "alice", "GET", &path, "").await;
        assert!(feed.text().contains("bob/t300b") && feed.text().contains("removed"), "{}", feed.text());
    });
}
