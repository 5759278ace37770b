//! Notifications about a root collection list the new members, even if the collection is too large for one response.

use std::time::Duration;

use cluster_tests::body;
use cluster_tests::cluster::Config;
use cluster_tests::subscriber::Subscriber;

use crate::support::{application, cluster, expect, waiting};

#[test]
fn a_notification_about_a_large_collection_lists_its_new_member() {
    waiting(Duration::from_secs(120), || async {
        let cluster = cluster(Config { request: "members_max = 2", ..Config::default() }).await;
        let subscriber = Subscriber::start().await;
        let subscription = body::subscription("registered", &subscriber.contact("/registered"));
        let mut operator = cluster.device("/m2m");
        expect("subscribe", 201, operator.create("/m2m/applications/subscriptions", &subscription).await);
        for name in ["first", "second", "third", "fourth"] {
            application(&cluster, name).await;
            let member =
                format!("<m2m:namedReference id=\"{name}\">/m2m/applications/{name}</m2m:namedReference>");
            let is_listed = |notify: &cluster_tests::subscriber::Notification| {
                let list = body::element(&notify.representation, "applicationCollection");
                list.is_some_and(|list| list.contains(&member))
            };
            let received = subscriber
                .wait("/registered", Duration::from_secs(10), |all| all.iter().any(is_listed))
                .await;
            assert!(received.is_ok(), "no notify lists {name}: {received:?}");
        }
    });
}
