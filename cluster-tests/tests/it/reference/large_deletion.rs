//! A large tree disappears immediately, and its records are removed in steps (docs/operations.md).

use std::time::Duration;

use banyan_model::Timestamp;
use banyan_program::clock;
use banyan_testkit::wait::eventually;
use cluster_tests::body;
use cluster_tests::fault::Signal;
use cluster_tests::reference::{Installation, Options, TIMEOUT};
use futures_util::{StreamExt, stream};

use crate::support::beside;

const HOME: &str = "/m2m/applications/home";
const CONTAINERS: usize = 2_000;

#[test]
#[ignore = "extended: backup"]
fn a_large_deletion_survives_a_crash_and_can_be_restored() {
    beside(Duration::from_secs(600), || async {
        let mut site = Installation::init(Options::default()).await;
        site.start_cluster().await;
        let home = site.application("home");
        home.register("home", &["sensors", "other"]).await;
        let sensors = format!("{HOME}/containers/sensors");
        let collection = format!("{sensors}/subcontainers");
        let create = async |collection: &str, name: &str| {
            let attempt = async || match home.post(collection, body::container(name, None, None)).await {
                reply if reply.status == 201 => Ok(()),
                reply => Err(format!("{} {}", reply.status, reply.text())),
            };
            eventually(TIMEOUT, attempt).await;
        };
        let names: Vec<_> = (0..CONTAINERS).map(|number| format!("s{number}")).collect();
        stream::iter(&names).for_each_concurrent(16, |name| create(&collection, name)).await;
        let last = format!("{collection}/s999");
        home.post(&format!("{last}/readings"), "21.5").await.expect(201);
        let subscription = body::subscription("s", &site.contact.uri("/last"));
        home.post(&format!("{last}/contentInstances/subscriptions"), subscription).await.expect(201);
        let before = Timestamp(clock::now_ms() + 100);
        tokio::time::sleep(Duration::from_millis(200)).await;

        // The second notification is still queued when its subscription is hidden.
        site.contact.subscriber.respond_after(Duration::from_millis(500));
        for text in ["first", "queued"] {
            home.post(&format!("{last}/contentInstances"), body::content_instance(None, text))
                .await
                .expect(201);
        }
        let (deleted, ()) = tokio::join!(home.delete(&sensors), wait_for_pending(&site, 1.0));
        deleted.expect(204);
        let assert_gone = async || {
            home.get(&format!("{last}/contentInstances/latest")).await.expect(404);
            for listing in [format!("{HOME}/containers"), format!("/m2m/discovery?searchPrefix={HOME}")] {
                let reply = home.get(&listing).await.expect(200);
                assert!(
                    reply.text().contains("other") && !reply.text().contains("sensors"),
                    "{}",
                    reply.text()
                );
            }
            home.post(&format!("{HOME}/containers/other/readings"), "1").await.expect(201);
        };
        assert_gone().await;
        let queued = site.contact.subscriber.wait("/last", TIMEOUT, |all| {
            all.iter().any(|notification| notification.contents().iter().any(|text| text == "queued"))
        });
        assert!(queued.await.is_ok(), "earlier notifications are still delivered");
        site.stop_cluster(Signal::Kill).await;
        site.start_cluster().await;
        assert_gone().await;
        let notified = site.contact.subscriber.wait("/last", TIMEOUT, |all| {
            all.iter().any(|notification| notification.status_code == "STATUS_DELETED")
        });
        assert!(notified.await.is_ok(), "the subscriber gets its final notification");
        wait_for_pending(&site, 0.0).await;

        // The second restore deletes the large tree first.
        for option in ["", " --replace"] {
            site.ctl(&format!("restore {sensors} --at {before}{option}"));
            assert!(home.get(&format!("{last}/readings")).await.expect(200).text().contains("21.5"));
        }
        home.delete(&sensors).await.expect(204);
        create(&format!("{HOME}/containers"), "sensors").await;
        create(&collection, "s999").await;
        wait_for_pending(&site, 0.0).await;
        home.get(&last).await.expect(200);
        home.get(&format!("{last}/contentInstances/latest")).await.expect(404);
    });
}

async fn wait_for_pending(site: &Installation, expected: f64) {
    eventually(TIMEOUT, async || {
        let mut pending = 0.0;
        for node in &site.nodes {
            pending +=
                node.metrics().await.sum("banyan_pending_deletions").expect("the node exports the metric");
        }
        if pending == expected { Ok(()) } else { Err(format!("{pending} deletions are pending")) }
    })
    .await;
}
