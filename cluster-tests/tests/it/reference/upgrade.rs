//! A cluster and a gateway that run the real binaries of release 0.4.0 are upgraded by the steps in docs/upgrade.md.

use std::time::Duration;

use cluster_tests::binaries;
use cluster_tests::fault::Signal;
use cluster_tests::reference::{LinkState, Options};

use super::forwarding::{self, ANNOUNCEMENT, COPY, SCL, measure, wait_for_readings, wait_for_status};
use super::identity::{add_namesake, check_namesakes, without_authorities};
use crate::support::beside;

#[test]
#[ignore = "extended: previous-release"]
fn a_site_of_release_0_4_0_works_with_the_new_cluster_and_is_upgraded_without_loss() {
    let Some(released) = binaries::released("0.4.0") else { return };
    beside(Duration::from_secs(400), || async {
        let options = Options {
            cluster_binaries: Some(released.clone()),
            gateway_binaries: Some(released),
            ..Options::default()
        };
        let (mut site, _) = without_authorities(options).await;
        let operator = site.administrator();
        site.add_gateway();
        site.use_gateway_settings_of_0_4();
        site.gateway.start().await;
        add_namesake(&site).await;
        let meter = site.gateway_application("meter");
        let namesake = "/nscl/applications/meter";
        meter.get(namesake).await.expect(403);

        for service in site.cluster_services() {
            service.binaries = binaries::build().clone();
            service.restart(Signal::Terminate).await;
        }
        // Until the feature is enabled, a node may be rolled back, and would confuse the two applications.
        wait_for_status(&meter, namesake, 503).await;
        site.ctl("feature enable remote-entities");
        wait_for_status(&meter, namesake, 404).await;
        forwarding::start(&site).await;
        measure(&site, 1).await;
        wait_for_readings(&operator, COPY, &[1]).await;
        check_namesakes(&site).await;

        // The old gateway is killed with a backlog, because it would deregister on SIGTERM.
        site.link.set(LinkState::Cut).await;
        measure(&site, 2).await;
        site.gateway.stop(Signal::Kill).await;
        site.link.set(LinkState::Open).await;
        site.gateway.binaries = binaries::build().clone();
        site.gateway.start().await;
        for (client, scl) in [(&operator, SCL), (&site.gateway_administrator(), "/m2m/scls/nscl")] {
            let scl = client.get(scl).await.expect(200).json();
            assert!(
                scl["scl"]["expirationTime"].as_str().is_some_and(|time| time.starts_with("9999-")),
                "{scl}"
            );
        }
        site.gateway.restart(Signal::Terminate).await;
        measure(&site, 3).await;
        wait_for_readings(&operator, COPY, &[1, 2, 3]).await;
        operator.get(ANNOUNCEMENT).await.expect(200);
    });
}
