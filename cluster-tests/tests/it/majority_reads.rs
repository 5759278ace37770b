//! `request.majority_reads`: resources, collections and discovery results are read after a quorum has confirmed the
//! leader. The raft crate tests that a partitioned leader serves no reads in this mode.

use std::time::Duration;

use cluster_tests::body;
use cluster_tests::cluster::Config;

use crate::support::{application, cluster, expect, waiting};

#[test]
fn quorum_reads_return_what_was_written() {
    waiting(Duration::from_secs(120), || async {
        let mut cluster = cluster(Config { request: "majority_reads = true", ..Config::default() }).await;
        let (mut device, collection) = application(&cluster, "measured").await;
        for kill in [false, true] {
            if kill {
                let leader = cluster.leader(&collection).await;
                cluster.kill_node(leader);
            }
            let value = format!("after {kill}");
            expect("a write", 201, device.create(&collection, &body::content_instance(None, &value)).await);
            let latest = expect("latest", 200, device.retrieve(&format!("{collection}/latest")).await);
            assert!(
                body::element(latest.text(), "textContent").is_some_and(|text| text == value),
                "{latest:?}"
            );
            let listed =
                expect("a collection", 200, cluster.device("/m2m").retrieve("/m2m/applications").await);
            assert!(listed.text().contains("applications/measured"), "{}", listed.text());
            let path = "/m2m/discovery?searchPrefix=/m2m/applications/measured";
            let discovery = expect("a discovery", 200, device.retrieve(path).await);
            assert!(discovery.text().contains("measured/containers/data"), "{}", discovery.text());
        }
    });
}
