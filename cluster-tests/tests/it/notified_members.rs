//! A notification about one of sclBase's collections lists the new members if there are too many to list all.

use std::time::Duration;

use cluster_tests::body;
use cluster_tests::cluster::Config;
use cluster_tests::subscriber::Subscriber;

use crate::support::{beside, cluster, expect};

const SCL: &str = "/m2m";

#[test]
fn a_long_collection_is_notified_with_its_new_members() {
    beside(Duration::from_secs(90), || async {
        let cluster = cluster(Config { request: "members_max = 3\n", ..Config::default() }).await;
        let mut scl = cluster.device(SCL);
        for name in ["a", "b", "c", "d"] {
            let container = body::container(name, None, None);
            expect("container", 201, scl.create("/m2m/containers", &container).await);
        }
        let subscriber = Subscriber::start().await;
        let subscription = body::subscription("s", &subscriber.contact("/members"));
        expect("subscribe", 201, scl.create("/m2m/containers/subscriptions", &subscription).await);
        let container = body::container("e", None, None);
        expect("container", 201, scl.create("/m2m/containers", &container).await);

        let member = "<m2m:namedReference id=\"e\">/m2m/containers/e</m2m:namedReference>";
        let notified = subscriber
            .wait("/members", Duration::from_secs(30), |all| {
                all.iter().any(|notify| notify.representation.contains(member))
            })
            .await;
        if let Err(received) = notified {
            panic!("{:#?}", received.iter().map(|notify| &notify.representation).collect::<Vec<_>>());
        }
    });
}
