//! A gateway's presence is separate from its data: only an explicit request or an expirationTime removes an scl.

use std::time::Duration;

use banyan_model::Timestamp;
use banyan_testkit::wait::eventually;
use cluster_tests::body::{self, permission};
use cluster_tests::fault::Signal;
use cluster_tests::reference::{GATEWAY_BASE, Installation, LinkState, Options, POSITION, TIMEOUT};
use serde_json::json;

use super::forwarding::{
    self, ALL, ANNOUNCEMENT, COPY, DATA, METER, SCL, measure, wait_for_failures, wait_for_readings,
    wait_for_status,
};
use super::identity::{create_channel, wait_for_notification};
use crate::support::beside;

const LIMIT: Duration = Duration::from_secs(400);
const BILLING: &str = "/m2m/applications/billing";
const HOUR_S: i64 = 3_600;

#[test]
fn a_stop_marks_the_gateway_offline_and_deletes_nothing() {
    beside(LIMIT, || async {
        let mut site = Installation::start().await;
        let operator = site.administrator();
        forwarding::start(&site).await;
        measure(&site, 1).await;
        wait_for_readings(&operator, COPY, &[1]).await;
        wait_for_status(&operator, ANNOUNCEMENT, 200).await;

        site.gateway.stop(Signal::Terminate).await;
        assert_eq!(operator.get(SCL).await.expect(200).json()["scl"]["onlineStatus"], "OFFLINE");
        operator.get("/gw-1/applications").await.expect(503);
        operator.get(ANNOUNCEMENT).await.expect(200);
        site.gateway.start().await;
        measure(&site, 2).await;
        wait_for_readings(&operator, COPY, &[1, 2]).await;
    });
}

#[test]
#[ignore = "extended: gateways"]
fn the_end_of_the_lease_deletes_nothing_and_keeps_stored_requests() {
    beside(LIMIT, || async {
        let mut site = Installation::start().await;
        site.gateway.edit_settings(|settings| {
            settings.insert("registration".to_owned(), toml::toml! { lifetime_ms = 4_000 }.into());
        });
        site.gateway.restart(Signal::Kill).await;
        let operator = site.administrator();
        forwarding::start(&site).await;
        measure(&site, 1).await;
        wait_for_readings(&operator, COPY, &[1]).await;

        site.link.set(LinkState::Cut).await;
        wait_for_status(&operator, &format!("{SCL}/m2mPocs/mid"), 404).await;
        assert_eq!(operator.get(SCL).await.expect(200).json()["scl"]["onlineStatus"], "OFFLINE");
        operator.get("/gw-1/applications").await.expect(503);
        let later = [("x-etsi-correlationid", "order"), ("x-etsi-trpdt", "PT1H")];
        let target = "/gw-1/applications/meter/containers/data/contentInstances";
        site.application("billing").request("POST", target, &later, "2").await.expect(202);
        site.link.set(LinkState::Open).await;
        wait_for_readings(&operator, COPY, &[1, 2]).await;
    });
}

#[test]
#[ignore = "extended: gateways"]
fn forwarding_outlasts_the_retry_period() {
    beside(LIMIT, || async {
        let mut site = Installation::start().await;
        forwarding::start(&site).await;
        wait_for_status(&site.administrator(), ANNOUNCEMENT, 200).await;
        site.link.set(LinkState::Cut).await;
        measure(&site, 1).await;
        site.set_clocks_ahead(25 * HOUR_S);
        super::clocks::restart_offline_gateway(&mut site).await;
        // A subscription ends with the third failure after the retry period.
        wait_for_failures(&[&site.gateway], 4).await;
        let subscription = format!("{DATA}/contentInstances/subscriptions/copy");
        site.gateway_application("meter").get(&subscription).await.expect(200);
        measure(&site, 2).await;
        site.link.set(LinkState::Open).await;
        wait_for_readings(&site.administrator(), COPY, &[1, 2]).await;
    });
}

#[test]
#[ignore = "extended: gateways"]
fn subscriptions_at_the_cluster_outlast_a_week_without_the_gateway() {
    beside(LIMIT, || async {
        let mut site = Installation::start().await;
        let operator = site.administrator();
        forwarding::create_copy(&site).await;
        let meter = site.gateway_application("meter");
        meter.register("meter", &[]).await;
        forwarding::create_container(&meter, METER, "data", &[METER, &site.base()]).await;
        let container = format!("{GATEWAY_BASE}/applications/meter/containers/data/contentInstances");
        let contacts = [("channel", create_channel(&meter, METER).await), ("container", container)];
        for (id, contact) in &contacts {
            let subscriptions = "/nscl/scls/gw-1/containers/power/contentInstances/subscriptions";
            meter.post(subscriptions, body::subscription(id, contact)).await.expect(201);
        }

        site.gateway.stop(Signal::Terminate).await;
        operator.post(&format!("{COPY}/readings"), 1).await.expect(201);
        site.set_clocks_ahead(7 * 24 * HOUR_S);
        wait_for_failures(&site.nodes.iter().collect::<Vec<_>>(), 8).await;
        for (id, _) in contacts {
            operator.get(&format!("{COPY}/contentInstances/subscriptions/{id}")).await.expect(200);
        }
        site.gateway.start().await;
        wait_for_readings(&meter, DATA, &[1]).await;
        wait_for_notification(&meter, METER, "1").await;
    });
}

#[test]
#[ignore = "extended: gateways"]
fn the_error_in_a_final_notification_is_not_a_reading() {
    beside(LIMIT, || async {
        let site = Installation::start().await;
        let operator = site.administrator();
        forwarding::start(&site).await;
        measure(&site, 1).await;
        site.gateway_application("meter").delete(DATA).await.expect(204);
        eventually(TIMEOUT, async || {
            let latest = operator.get(&format!("{COPY}/contentInstances/latest/content")).await;
            if latest.status == 200 && latest.text().contains("STATUS_DELETED") {
                Ok(())
            } else {
                Err(latest.text().to_owned())
            }
        })
        .await;
        let readings = operator.get(&format!("{COPY}/readings?format=csv")).await.expect(200);
        assert_eq!(readings.text().lines().skip(1).count(), 1, "{}", readings.text());
    });
}

/// Sets locTargetDevice of the scl, and an accessRight that admits `holders`.
async fn configure_scl(site: &Installation, holders: &[&str]) {
    let operator = site.administrator();
    let permissions = [permission("all", ALL, holders)];
    operator
        .post("/m2m/accessRights", body::access_right(Some("site"), &permissions, &permissions))
        .await
        .expect(201);
    for (name, value) in
        [("accessRightID", "/m2m/accessRights/site"), ("locTargetDevice", "tel:+33612345678")]
    {
        operator.put(&format!("{SCL}/{name}"), json!({name: value})).await.expect(200);
    }
}

#[test]
#[ignore = "extended: gateways"]
fn a_refresh_keeps_the_attributes_that_the_operator_has_set() {
    beside(LIMIT, || async {
        let mut site = Installation::start().await;
        configure_scl(&site, &[BILLING, SCL]).await;
        site.gateway.edit_settings(|settings| {
            settings.insert("registration".to_owned(), toml::toml! { search_strings = ["north"] }.into());
        });
        site.gateway.restart(Signal::Kill).await;
        let scl = site.application("billing").get(SCL).await.expect(200).json();
        assert_eq!(scl["scl"]["locTargetDevice"], "tel:+33612345678");
        assert_eq!(scl["scl"]["searchStrings"]["searchString"], json!(["north"]));
    });
}

#[test]
#[ignore = "extended: gateways"]
fn an_application_that_may_read_the_scl_gets_its_position() {
    beside(LIMIT, || async {
        let mut site = Installation::start().await;
        configure_scl(&site, &[BILLING]).await;
        for name in ["adverts", "billing"] {
            let application = site.application(name);
            application.register(name, &[]).await;
            let location = json!({"locationContainer": {
                "id": "site", "locationContainerType": "LOCATION_SERVER_BASED", "searchStrings": {"searchString": [SCL]},
            }});
            application.post(&format!("/m2m/applications/{name}/containers"), location).await.expect(201);
        }
        let latest =
            |name| format!("/m2m/applications/{name}/containers/site/contentInstances/latest/content");
        let operator = site.administrator();
        wait_for_status(&operator, &latest("billing"), 200).await;
        assert_eq!(operator.get(&latest("billing")).await.json()["lon"], POSITION[0]);
        operator.get(&latest("adverts")).await.expect(404);

        // The accessRight does not name the gateway, which still gets its lease.
        site.gateway.restart(Signal::Terminate).await;
        assert_eq!(
            site.application("billing").get(SCL).await.expect(200).json()["scl"]["onlineStatus"],
            "ONLINE"
        );
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_gateway_whose_clock_is_behind_registers_and_reports_the_skew() {
    beside(LIMIT, || async {
        let mut site = Installation::init(Options::default()).await;
        site.start_cluster().await;
        site.add_gateway();
        site.gateway.set_clock_ahead(-2 * HOUR_S);
        site.gateway.start().await;
        let skew = site.gateway.metrics().await.sum("banyan_gateway_clock_skew_seconds").expect("the metric");
        assert!((skew + 7_200.0).abs() < 30.0, "{skew}");
        assert!(site.gateway.log().contains("clock differs from the NSCL's"));
        let poc = site.administrator().get(&format!("{SCL}/m2mPocs/mid")).await.expect(200).json();
        let time = |name| poc["m2mPoc"][name].as_str().and_then(Timestamp::parse).expect("a time").0 / 1_000;
        assert!((time("expirationTime") - time("lastModifiedTime") - HOUR_S).abs() < 30, "{poc}");
    });
}

#[test]
#[ignore = "extended: gateways"]
fn each_removal_of_an_scl_is_logged_and_audited_with_its_contents() {
    beside(LIMIT, || async {
        let mut site = Installation::start().await;
        let operator = site.administrator();
        forwarding::start(&site).await;
        measure(&site, 1).await;
        measure(&site, 22).await;
        wait_for_readings(&operator, COPY, &[1, 22]).await;
        wait_for_status(&operator, ANNOUNCEMENT, 200).await;

        // Other vendors' gateways give their scl an expirationTime.
        site.gateway.stop(Signal::Kill).await;
        let soon = Timestamp(banyan::clock::now().0 + 5_000).to_string();
        operator.put(&format!("{SCL}/expirationTime"), json!({"expirationTime": soon})).await.expect(200);
        wait_for_status(&operator, SCL, 404).await;
        check_removal(&site, "expire", "containers=1 instances=2 bytes=3").await;

        // The new registration has the announcements again, and the forwarding waits for its destination.
        site.gateway.edit_settings(|settings| {
            settings.insert("registration".to_owned(), toml::toml! { deregister_on_stop = true }.into());
        });
        site.gateway.start().await;
        measure(&site, 4_444).await;
        wait_for_status(&operator, ANNOUNCEMENT, 200).await;
        forwarding::create_copy(&site).await;
        wait_for_readings(&operator, COPY, &[4_444]).await;
        site.gateway.stop(Signal::Terminate).await;
        operator.get(SCL).await.expect(404);
        check_removal(&site, "delete", "containers=1 instances=1 bytes=4").await;
    });
}

#[test]
#[ignore = "extended: gateways"]
fn scls_that_expire_between_other_resources_are_all_audited() {
    beside(LIMIT, || check_expiry((0..60).map(|number| format!("site-{number}")).collect(), 30));
}

#[test]
#[ignore = "extended: gateways"]
fn more_scls_than_one_step_removes_expire_together_and_are_all_audited() {
    let is_in_first_shard =
        |id: &String| banyan_model::Path::scl_base().child("scls").child(id).slot().0 < u64::MAX / 64;
    let ids =
        || (0..10_000).map(|number| format!("site-{number}")).filter(is_in_first_shard).take(40).collect();
    beside(LIMIT, || check_expiry(ids(), 0));
}

/// Lets scls expire at an interval, and checks that each removal is audited.
async fn check_expiry(ids: Vec<String>, interval_ms: i64) {
    let mut site = Installation::init(Options::default()).await;
    site.start_cluster().await;
    let operator = site.administrator();
    let first = banyan::clock::now().0 + HOUR_S * 1_000;
    for (id, number) in ids.iter().zip(0..) {
        // The container wakes the leader just before its scl expires.
        let at = |offset| Timestamp(first + interval_ms * number + offset).to_string();
        operator.post("/m2m/scls", body::scl(id, &format!("https://{id}.invalid/m2m"))).await.expect(201);
        let container = json!({"container": {"id": "c", "expirationTime": at(0)}});
        operator.post(&format!("/m2m/scls/{id}/containers"), container).await.expect(201);
        let expiration = json!({"expirationTime": at(1 + number % 4)});
        operator.put(&format!("/m2m/scls/{id}/expirationTime"), expiration).await.expect(200);
    }
    site.stop_cluster(Signal::Terminate).await;
    site.set_clocks_ahead((first - banyan::clock::now().0) / 1_000 - 5);
    site.start_cluster().await;
    for id in &ids {
        wait_for_status(&operator, &format!("/m2m/scls/{id}"), 404).await;
    }
    let audit = site.ctl("audit --limit 1000");
    for id in &ids {
        let target = format!("/scls/{id} ");
        assert!(audit.lines().any(|line| line.contains("expire") && line.contains(&target)), "{id}: {audit}");
    }
}

async fn check_removal(site: &Installation, action: &str, contents: &str) {
    let audit = site.ctl("audit --device gw-1");
    assert!(audit.lines().any(|line| line.contains(action) && line.contains(contents)), "{audit}");
    let is_removal = |line: &str| line.contains("scl removed with its data") && line.contains(contents);
    let is_logged = || site.nodes.iter().any(|node| node.log().lines().any(is_removal));
    eventually(TIMEOUT, async || is_logged().then_some(()).ok_or("no node has logged the removal")).await;
}
