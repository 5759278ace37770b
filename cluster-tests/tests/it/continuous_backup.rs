//! Continuous backup: shipping while the store and the cluster fail, and restores of a cluster and of single resources.

mod cluster;
mod failover;
mod read_back;
mod resource;
mod setback;
mod store;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::body;
use cluster_tests::cluster::Cluster;
use cluster_tests::device::Device;
use cluster_tests::oracle::stored_within;

use crate::support::expect;

const LIMIT: Duration = Duration::from_secs(60);
const QUICK: &str = "interval_ms = 300";

/// Stores a value, and returns its generated name.
async fn write(device: &mut Device, collection: &str, value: &str) -> String {
    let reply = expect(value, 201, device.create(collection, &body::content_instance(None, value)).await);
    reply.header("location").and_then(|uri| uri.rsplit('/').next()).expect("a Location").to_owned()
}

/// Returns the JSON of `banyan ctl status`.
async fn status(cluster: &Cluster) -> serde_json::Value {
    let text = eventually(LIMIT, async || cluster.ctl(&["status", "-o", "json"], 0).await).await;
    serde_json::from_str(&text).expect("the output is JSON")
}

/// Returns the objects in a directory of the only archive, the oldest first.
fn objects(root: &Path, directory: &str) -> Vec<PathBuf> {
    let list = |dir: &Path| -> Vec<PathBuf> {
        fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path()).collect()
    };
    let mut paths = list(&list(root)[0].join(directory));
    paths.sort();
    paths
}

async fn values(device: &mut Device, collection: &str) -> Vec<String> {
    stored_within(device, collection, LIMIT).await
}
