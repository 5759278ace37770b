//! The applications of a gateway and of the cluster keep their own identities on mId.

use std::time::Duration;

use banyan_testkit::wait::eventually;
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster_tests::body;
use cluster_tests::fault::Signal;
use cluster_tests::reference::{Client, GATEWAY_BASE, Installation, Options, TIMEOUT};
use cluster_tests::subscriber::contents;
use serde_json::json;

use super::forwarding::{
    self, ANNOUNCEMENT, COPY, DATA, METER, SCL, create_container, measure, wait_for_failures,
    wait_for_readings, wait_for_status,
};
use crate::support::beside;

const LIMIT: Duration = Duration::from_secs(400);
const BILLING: &str = "/m2m/applications/billing";
const SUBSCRIPTIONS: &str = "/gw-1/applications/meter/containers/data/contentInstances/subscriptions";

/// Starts a cluster without `authorities`, as `banyan init` of 0.4.0 wrote it. Returns the removed setting too.
pub(super) async fn without_authorities(options: Options) -> (Installation, toml::Value) {
    let mut site = Installation::init(options).await;
    let mut authorities = None;
    for node in &site.nodes {
        node.edit_settings(|settings| authorities = settings.remove("authorities"));
    }
    site.start_cluster().await;
    (site, authorities.expect("init writes the setting"))
}

/// Gives the cluster its own application `meter`, with resources that have the same paths as at the gateway.
pub(super) async fn add_namesake(site: &Installation) {
    let namesake = site.application("meter");
    namesake.register("meter", &["data"]).await;
    create_container(&namesake, METER, "shared", &[METER]).await;
    create_container(&namesake, METER, "absolute", &[&format!("{}/applications/meter", site.base())]).await;
}

/// Checks that neither `meter` has the permissions of the other.
pub(super) async fn check_namesakes(site: &Installation) {
    let namesake = site.application("meter");
    let meter = site.gateway_application("meter");
    namesake.get(COPY).await.expect(404);
    namesake.post(&format!("{COPY}/readings"), 0).await.expect(404);
    wait_for_status(&meter, "/nscl/scls/gw-1/containers/power", 200).await;
    for container in ["data", "shared", "absolute"] {
        namesake.get(&format!("{METER}/containers/{container}")).await.expect(200);
        meter.get(&format!("/nscl/applications/meter/containers/{container}")).await.expect(404);
    }
    // The gateway's accessRight governs the announcement.
    let billing = site.application("billing");
    wait_for_status(&billing, ANNOUNCEMENT, 200).await;
    namesake.get(ANNOUNCEMENT).await.expect(404);
    namesake.get(&format!("{SCL}/applications/meterAnnc")).await.expect(404);
    let original = format!("/m2m?targetID={GATEWAY_BASE}/applications/meter/containers/data");
    billing.get(&original).await.expect(200);
    namesake.get(&original).await.expect(404);
}

#[test]
#[ignore = "gate"]
fn a_grant_to_a_gateways_application_admits_no_other_of_the_same_name() {
    beside(LIMIT, || async {
        let site = Installation::start().await;
        forwarding::start(&site).await;
        add_namesake(&site).await;
        check_namesakes(&site).await;
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_gateway_works_without_authorities_and_after_they_are_added() {
    beside(LIMIT, || async {
        let (mut site, authorities) = without_authorities(Options::default()).await;
        let operator = site.administrator();
        create_container(&operator, "/m2m", "early", &[&format!("{GATEWAY_BASE}/applications/meter")]).await;
        site.add_gateway();
        site.application("meter").get("/m2m/containers/early").await.expect(404);
        site.gateway.start().await;
        forwarding::start(&site).await;
        add_namesake(&site).await;
        check_namesakes(&site).await;
        measure(&site, 1).await;
        wait_for_readings(&operator, COPY, &[1]).await;
        let group = body::group("sites", "MIXED", &[format!("{GATEWAY_BASE}/applications/meter")]);
        assert!(operator.post("/m2m/groups", group).await.expect(400).text().contains("`authorities`"));

        // A grant never passes to the local application, not even when the other SCL is gone.
        operator.post("/m2m/scls", body::scl("gw-2", "https://gw-2.invalid/m2m")).await.expect(201);
        operator.delete("/m2m/scls/gw-2").await.expect(204);
        create_container(&operator, "/m2m", "former", &["https://gw-2.invalid/m2m/applications/meter"]).await;
        site.application("meter").get("/m2m/containers/former").await.expect(404);
        operator.post("/m2m/scls", body::scl("gw-3", &site.base())).await.expect(409);

        let other_host = [("host", "other.invalid")];
        operator.request("GET", "/m2m", &other_host, "").await.expect(200);
        site.stop_cluster(Signal::Kill).await;
        for node in &site.nodes {
            node.edit_settings(|settings| {
                drop(settings.insert("authorities".to_owned(), authorities.clone()))
            });
        }
        site.start_cluster().await;
        measure(&site, 2).await;
        wait_for_readings(&operator, COPY, &[1, 2]).await;
        let billing = site.application("billing");
        wait_for_status(&billing, "/gw-1/applications/meter/containers/data", 200).await;
        billing.request("GET", DATA, &[("host", "gw-1.invalid")], "").await.expect(200);
        operator.request("GET", "/m2m", &other_host, "").await.expect(404);
        check_namesakes(&site).await;
    });
}

#[test]
#[ignore = "gate"]
fn notifications_cross_mid_with_no_more_permissions_than_the_subscriber_has() {
    beside(LIMIT, || async {
        let site = Installation::start().await;
        let operator = site.administrator();
        forwarding::start(&site).await;
        // The contactURI of this channel has the second edge's authority, which the gateway does not know.
        let billing = site.application("billing").at(&site.edges[1]);
        billing.register("billing", &["private"]).await;
        create_container(&billing, BILLING, "inbox", &[SCL]).await;
        operator.post(&format!("{SCL}/containers"), body::container("history", None, None)).await.expect(201);
        let container = |path| format!("{}/{path}/contentInstances", site.base());
        for (id, contact) in [
            ("channel", create_channel(&billing, BILLING).await),
            ("inbox", container("applications/billing/containers/inbox")),
            // The gateway may not write to the first of these, and the subscriber not to the second.
            ("private", container("applications/billing/containers/private")),
            ("history", container("scls/gw-1/containers/history")),
        ] {
            billing.post(SUBSCRIPTIONS, body::subscription(id, &contact)).await.expect(201);
        }
        measure(&site, 1).await;
        wait_for_notification(&billing, BILLING, "1").await;
        wait_for_readings(&operator, &format!("{BILLING}/containers/inbox"), &[1]).await;
        wait_for_failures(&[&site.gateway], 2).await;
        for container in [format!("{BILLING}/containers/private"), format!("{SCL}/containers/history")] {
            operator.get(&format!("{container}/contentInstances/latest")).await.expect(404);
        }

        // In the other direction, the notification takes the channel that the gateway polls.
        let meter = site.gateway_application("meter");
        let subscription = body::subscription("back", &create_channel(&meter, METER).await);
        meter
            .post("/nscl/scls/gw-1/containers/power/contentInstances/subscriptions", subscription)
            .await
            .expect(201);
        measure(&site, 2).await;
        wait_for_notification(&meter, METER, "2").await;
    });
}

/// Returns the contactURI of a new channel.
pub(super) async fn create_channel(client: &Client, application: &str) -> String {
    let channel = json!({"notificationChannel": {"id": "inbox", "channelType": "LONG_POLLING"}});
    let channel =
        client.post(&format!("{application}/notificationChannels"), channel).await.expect(201).json();
    channel["notificationChannel"]["contactURI"].as_str().expect("a contact").to_owned()
}

pub(super) async fn wait_for_notification(client: &Client, application: &str, value: &str) {
    let poll = format!("{application}/notificationChannels/inbox/poll");
    eventually(TIMEOUT, async || {
        let reply = client.request("GET", &poll, &[("accept", "application/xml")], "").await;
        let representation = body::element(reply.text(), "representation").ok_or(reply.text())?;
        let representation = BASE64_STANDARD.decode(representation).expect("Base64");
        let values = contents(&String::from_utf8_lossy(&representation));
        if values.iter().any(|received| received == value) { Ok(()) } else { Err(format!("{values:?}")) }
    })
    .await;
}
