//! A meter at the gateway whose readings are forwarded to a container below the gateway's scl.

use banyan_testkit::wait::eventually;
use cluster_tests::body::{self, permission};
use cluster_tests::reference::{Client, GATEWAY_BASE, Installation, Service, TIMEOUT};
use serde_json::json;

pub(super) const ALL: &[&str] = &["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"];
pub(super) const SCL: &str = "/m2m/scls/gw-1";
/// The meter and its container, at the gateway.
pub(super) const METER: &str = "/m2m/applications/meter";
pub(super) const DATA: &str = "/m2m/applications/meter/containers/data";
/// The copy and the announcement of that container, at the cluster.
pub(super) const COPY: &str = "/m2m/scls/gw-1/containers/power";
pub(super) const ANNOUNCEMENT: &str = "/m2m/scls/gw-1/applications/meterAnnc/containers/dataAnnc";

/// Registers and announces the meter, whose container also admits the network application `billing`, and subscribes.
pub(super) async fn start(site: &Installation) {
    let base = site.base();
    create_copy(site).await;
    let meter = site.gateway_application("meter");
    let announce = json!({"activated": true, "sclList": {"reference": [base]}});
    meter
        .post("/m2m/applications", json!({"application": {"appId": "meter", "announceTo": announce}}))
        .await
        .expect(201);
    let own = permission("own", ALL, &[METER]);
    let billing = permission("billing", ALL, &[&format!("{base}/applications/billing")]);
    let right = body::access_right(
        Some("shared"),
        &[own.clone(), billing],
        &[own, permission("nscl", &["READ"], &[&base])],
    );
    meter.post(&format!("{METER}/accessRights"), right).await.expect(201);
    let right = format!("{METER}/accessRights/shared");
    let data = json!({"container": {"id": "data", "accessRightID": right, "announceTo": announce}});
    meter.post(&format!("{METER}/containers"), data).await.expect(201);
    let subscription = json!({"subscription": {"id": "copy", "contact": format!("{base}/scls/gw-1/containers/power/contentInstances")}});
    meter.post(&format!("{DATA}/contentInstances/subscriptions"), subscription).await.expect(201);
}

/// Creates the destination, which admits only the gateway's meter.
pub(super) async fn create_copy(site: &Installation) {
    create_container(&site.administrator(), SCL, "power", &[&format!("{GATEWAY_BASE}/applications/meter")])
        .await;
}

/// Creates a container, and an accessRight of the same name that gives all permissions to `holders`.
pub(super) async fn create_container(client: &Client, owner: &str, name: &str, holders: &[&str]) {
    let right = body::access_right(
        Some(name),
        &[permission("all", ALL, holders)],
        &[permission("own", ALL, &[owner])],
    );
    client.post(&format!("{owner}/accessRights"), right).await.expect(201);
    let container = body::container(name, Some(&format!("{owner}/accessRights/{name}")), None);
    client.post(&format!("{owner}/containers"), container).await.expect(201);
}

/// Stores a reading at the gateway.
pub(super) async fn measure(site: &Installation, value: u32) {
    site.gateway_application("meter").post(&format!("{DATA}/readings"), value).await.expect(201);
}

/// Waits until a container has exactly these readings.
pub(super) async fn wait_for_readings(client: &Client, container: &str, expected: &[u32]) {
    eventually(TIMEOUT, async || {
        let reply = client.get(&format!("{container}/readings?format=csv")).await;
        let mut rows = reply.text().lines().map(|line| line.split(','));
        let column = rows.next().and_then(|mut header| header.position(|name| name == "value"));
        let values = rows.map(|mut row| row.nth(column?)?.parse().ok());
        let is_equal = reply.status == 200 && values.eq(expected.iter().copied().map(Some));
        if is_equal { Ok(()) } else { Err(format!("{container} should have {expected:?}: {}", reply.text())) }
    })
    .await;
}

/// Waits until a GET returns this status.
pub(super) async fn wait_for_status(client: &Client, path: &str, status: u16) {
    eventually(TIMEOUT, async || match client.get(path).await {
        reply if reply.status == status => Ok(()),
        reply => Err(format!("{path} should return {status}: {} {}", reply.status, reply.text())),
    })
    .await;
}

/// Waits until the processes together have failed `count` more deliveries.
pub(super) async fn wait_for_failures(senders: &[&Service], count: u32) {
    let failures = async || {
        let mut sum = 0.0;
        for sender in senders {
            let results = sender.metrics().await.by_label("banyan_deliveries_total", "result");
            sum += results
                .iter()
                .filter(|(result, _)| *result != "confirmed")
                .map(|(_, count)| count)
                .sum::<f64>();
        }
        sum
    };
    let expected = failures().await + f64::from(count);
    eventually(TIMEOUT, async || if failures().await >= expected { Ok(()) } else { Err("too few attempts") })
        .await;
}
