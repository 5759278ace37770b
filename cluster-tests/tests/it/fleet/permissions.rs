//! A query or a discovery skips the resources of other customers, and still notices every change of a permission.

use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::metrics::Metrics;
use cluster_tests::onem2m::Application;
use futures_util::{StreamExt, stream};

use super::{LIMIT, boundary, containers, meter, ok, send};
use crate::discovery_pages::page;
use crate::support::{beside, cluster, expect};

const TOPICS: usize = 600;
const READING: &str = "time,kWh\n2026-01-05T10:00:00Z,1\n";

async fn examined(cluster: &Cluster) -> f64 {
    let metrics = Metrics::read(&cluster.node_admins()[0]).await.expect("metrics");
    metrics.sum("banyan_examined_resources_total").expect("a counter")
}

/// Gives bob many containers.
async fn write_topics(cluster: &Cluster, count: usize) {
    let lines: String = (0..count).map(|topic| format!("m,topic=t{topic} v=1 1767607200\n")).collect();
    let mut bob = Device::new(cluster.edges(), "").with_timeout(LIMIT);
    let write = bob.request("POST", "/write?db=bob/%7Btopic%7D&precision=s", &[], lines.as_bytes()).await;
    expect("the write", 204, write);
}

/// Returns the result of a search, and checks that repeating it examines at most `examined_max` resources.
async fn cheaply(cluster: &Cluster, examined_max: f64, search: impl AsyncFn() -> String) -> String {
    let found = search().await;
    let before = examined(cluster).await;
    assert_eq!(search().await, found);
    let count = examined(cluster).await - before;
    assert!((1.0..=examined_max).contains(&count), "{count} resources were examined for {found:?}");
    found
}

#[test]
#[ignore = "gate"]
fn no_kind_of_search_pays_for_another_customers_resources() {
    beside(LIMIT, || async {
        let cluster = cluster(Config { onem2m: true, ..Config::single() }).await;
        write_topics(&cluster, 2_000).await;
        let device = async |number| drop(meter(&cluster, &format!("device{number}"), &[]).await);
        stream::iter(0..1_200).for_each_concurrent(32, device).await;
        ok(&cluster, "POST", &meter(&cluster, "Calice", &["west"]).await, READING).await;
        let label = r#"{"searchStrings":{"searchString":["west"]}}"#;
        ok(&cluster, "PUT", "/applications/bob/searchStrings", label).await;

        // In each index, a search examines the step that has the client's own resources.
        let discover = async |query: &str| {
            let path = format!("/m2m/discovery{query}");
            let search =
                async || page(&cluster, "Calice", &path).await.0.join(" ").replace("/m2m/applications/", "");
            cheaply(&cluster, 600.0, search).await
        };
        let discover_onem2m = async || {
            let mut alice = Application::new(&cluster.edges()[0], "Calice");
            let found = alice.retrieve("cse-in?fu=1&ty=3").await.expect("a response").expect(2000);
            found["m2m:uril"].to_string()
        };
        assert_eq!(cheaply(&cluster, 300.0, discover_onem2m).await, r#"["cse-in/Calice/energy"]"#);
        for query in ["", "?limit=10"] {
            assert_eq!(discover(query).await, "Calice Calice/containers/energy");
        }
        assert_eq!(discover("?searchPrefix=/m2m/applications/bob").await, "");
        let labelled = async || containers(&cluster, "Calice", "/readings?searchString=west").await;
        assert_eq!(cheaply(&cluster, 300.0, labelled).await, "Calice/energy");
        let named = async || containers(&cluster, "Calice", "/readings?container=bob/%23").await;
        assert_eq!(cheaply(&cluster, 300.0, named).await, "");

        // An application and a container in ranges that were skipped so far get a right.
        let own = [body::permission("own", &["READ", "WRITE", "DELETE"], &["/m2m/applications/bob"])];
        let others = [body::permission("find", &["READ", "DISCOVER"], &["/m2m/applications/Calice"])];
        let right = body::access_right(Some("shared"), &others, &own);
        expect("a right", 201, cluster.device("/m2m").create("/m2m/accessRights", &right).await);
        for path in ["device7", "bob/containers/t450"] {
            let attribute = r#"{"accessRightID":"/m2m/accessRights/shared"}"#;
            ok(&cluster, "PUT", &format!("/applications/{path}/accessRightID"), attribute).await;
        }
        for query in ["", "?limit=10"] {
            let found = page(&cluster, "Calice", &format!("/m2m/discovery{query}")).await.0;
            let found = found.join(" ").replace("/m2m/applications/", "");
            assert_eq!(found, "Calice Calice/containers/energy bob/containers/t450 device7");
        }
        assert_eq!([labelled().await, named().await], ["Calice/energy bob/t450", "bob/t450"]);
    });
}

#[test]
fn a_small_customer_does_not_pay_for_a_large_one() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        write_topics(&cluster, TOPICS).await;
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
