//! An application with which a fault checks its own consequences. Every method panics on a violation.

use std::time::Duration;

use banyan_model::Timestamp;
use banyan_program::clock::now_ms;
use futures_util::future::join_all;

use super::round_context::{RESPONSE_TIMEOUT, create, until_success};
use crate::body;
use crate::cluster::Cluster;
use crate::device::{Device, Reply};
use crate::subscriber::{Notification, Subscriber};

/// Exceeds the skew that remains from ordinary clock jumps, but not that of a wrong date.
const CLOCK_ERROR_MAX_MS: i64 = 3 * 3_600_000;
/// A tree of this many containers for each writer needs several log entries to be deleted.
const CONTAINERS_PER_WRITER: usize = 50;
const WRITERS: usize = 16;
/// The outbox stores a value of this size once for all of these subscribers.
const LARGE_BYTES: usize = 70_000;
const SUBSCRIBERS: [&str; 3] = ["/a", "/b", "/c"];
/// Twice the longest delay between two attempts of a delivery.
const NOTIFIED_WITHIN: Duration = Duration::from_secs(75);

pub(super) struct Probe {
    pub(super) path: String,
    id: String,
    device: Device,
}

impl Probe {
    /// Registers the application with a container `data` that expires within hours.
    pub(super) async fn register(cluster: &Cluster, number: u64) -> Probe {
        let id = format!("probe{number}");
        let path = format!("/m2m/applications/{id}");
        let mut probe = Probe { device: cluster.device(&path).with_timeout(RESPONSE_TIMEOUT), path, id };
        probe.create_resources().await;
        probe
    }

    async fn create_resources(&mut self) {
        create(&mut self.device, "/m2m/applications", &body::application(&self.id, None)).await;
        let expiry = Timestamp(now_ms() + CLOCK_ERROR_MAX_MS);
        let container = format!(
            r#"<m:container xmlns:m="http://uri.etsi.org/m2m" m:id="data"><m:expirationTime>{expiry}</m:expirationTime></m:container>"#
        );
        create(&mut self.device, &format!("{}/containers", self.path), &container).await;
    }

    /// Stores a value, and checks its date.
    pub(super) async fn write(&mut self) {
        let instances = self.instances();
        create(&mut self.device, &instances, &body::content_instance(None, "1")).await;
        let latest = self.read("/containers/data/contentInstances/latest").await.expect(200);
        let created = body::element(latest.text(), "creationTime").and_then(Timestamp::parse);
        let created = created.expect("an instance has a creationTime");
        assert!((created.0 - now_ms()).abs() < CLOCK_ERROR_MAX_MS, "a value is dated {created}");
    }

    /// Waits until a value is rejected for lack of space, and checks that reads continue.
    pub(super) async fn wait_for_full_disks(&mut self) {
        let instances = self.instances();
        until_success("the rejection of a write", async || {
            match self.device.create(&instances, &body::content_instance(None, "1")).await {
                Ok(reply) if reply.status == 503 && reply.text().contains("storage full") => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
        self.read("/containers/data").await.expect(200);
    }

    /// Adds many containers.
    pub(super) async fn grow(&self, cluster: &Cluster) {
        let containers = format!("{}/containers", self.path);
        join_all((0..WRITERS).map(async |writer| {
            let mut device = cluster.device(&self.path);
            for number in 0..CONTAINERS_PER_WRITER {
                create(
                    &mut device,
                    &containers,
                    &body::container(&format!("old{writer}-{number}"), None, None),
                )
                .await;
            }
        }))
        .await;
    }

    /// Stores a large value whose notifications stay queued, because their subscribers fail.
    pub(super) async fn queue_large_value(&mut self, subscriber: &Subscriber) {
        subscriber.respond_with(503);
        let instances = self.instances();
        for path in SUBSCRIBERS {
            let subscription = body::subscription(&path[1..], &subscriber.contact(path));
            create(&mut self.device, &format!("{instances}/subscriptions"), &subscription).await;
        }
        let instance = body::content_instance(None, &self.large_value());
        create(&mut self.device, &instances, &instance).await;
    }

    /// Lets the subscribers recover, and checks that each of them receives the large value.
    pub(super) async fn receive_large_value(&self, subscriber: &Subscriber) {
        subscriber.take();
        subscriber.respond_with(204);
        let value = self.large_value();
        let has_value = |all: &[Notification]| all.iter().any(|one| one.contents().contains(&value));
        for path in SUBSCRIBERS {
            let received = subscriber.wait(path, NOTIFIED_WITHIN, has_value).await;
            assert!(received.is_ok(), "the subscriber {path} of {} has missed the large value", self.path);
        }
    }

    fn large_value(&self) -> String {
        self.id.repeat(LARGE_BYTES / self.id.len())
    }

    /// Deletes the application, and checks that it has disappeared.
    pub(super) async fn delete(&mut self) {
        until_success("DELETE", async || match self.device.delete(&self.path).await {
            Ok(reply) if matches!(reply.status, 200 | 204 | 404) => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
        self.read("/containers/data").await.expect(404);
    }

    /// Registers the deleted application again, and checks that nothing returns with it.
    pub(super) async fn register_again(&mut self) {
        self.create_resources().await;
        self.write().await;
        let containers = self.read("/containers").await.expect(200);
        assert!(!containers.text().contains("/containers/old"), "deleted containers have returned");
    }

    fn instances(&self) -> String {
        format!("{}/containers/data/contentInstances", self.path)
    }

    async fn read(&mut self, below: &str) -> Reply {
        let path = format!("{}{below}", self.path);
        until_success(&format!("RETRIEVE {path}"), async || match self.device.retrieve(&path).await {
            Ok(reply) if matches!(reply.status, 200 | 404) => Ok(reply),
            other => Err(format!("{other:?}")),
        })
        .await
    }
}
