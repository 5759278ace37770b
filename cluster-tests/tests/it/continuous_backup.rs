//! Continuous backup: shipping while the store and the cluster fail, and restores of a cluster and of single resources.

mod cluster;
mod resource;
mod setback;
mod store;

use std::time::Duration;

use cluster_tests::body;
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

async fn values(device: &mut Device, collection: &str) -> Vec<String> {
    stored_within(device, collection, LIMIT).await
}
