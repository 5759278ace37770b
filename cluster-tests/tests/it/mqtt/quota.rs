//! A space at its resource quota.

use cluster_tests::cluster::Config;
use cluster_tests::metrics::Metrics;

use super::client::{Client, QOS_1, QUOTA_EXCEEDED};
use super::connect::Connect;
use super::setup::{LIMIT, credentials, start_with_policy};
use crate::support::beside;

const SPACE: &str = "[[mqtt.spaces]]\nroot = \"fleet\"\nmembers = [\"plug*\"]\n";

#[test]
fn a_quota_is_reported_and_one_member_cannot_exhaust_it() {
    beside(LIMIT, || async {
        let settings = SPACE.to_owned() + &credentials(&["fleet", "plug1", "plug2"]);
        let config = Config { tokens: true, ..Config::default() };
        let cluster = start_with_policy(config, "resources_per_subtree_max = 100", &settings).await;
        let address = cluster.mqtt(0);
        let mut greedy = Connect::new("greedy").user("plug1").open(address).await;
        assert_eq!(fill(&mut greedy, "rpc").await, 88, "90 resources with the root and `rpc`");
        greedy.publish("rpc/0", "an existing topic still works").await;
        let session = Connect::new("random").user("plug1").persistent().try_open(address).await;
        assert_eq!(session.err(), Some(QUOTA_EXCEEDED));
        let metrics = Metrics::read(&cluster.node_admins()[0]).await.expect("the node returns its metrics");
        assert_eq!(metrics.sum("banyan_resource_quota_used_ratio"), Some(0.9));

        let mut root = Connect::new("root").user("fleet").open(address).await;
        root.subscribe("tele/#").await;
        let other = Connect::new("other").user("plug2").persistent().will("tele/will", "gone");
        other.open(address).await.publish("tele/power", "1").await;
        root.expect_only(&["tele/power 1", "tele/will gone"]).await;

        assert_eq!(fill(&mut root, "rest").await, 4, "the root may use the whole quota");
        for user in ["plug1", "fleet"] {
            let mut old = Connect::new("old").user(user).version_3().open(address).await;
            old.send_publish(QOS_1, 1, "rpc/new", b"1").await;
            assert_eq!(old.closed().await, None, "{user} gets no PUBACK");
        }
    });
}

/// Publishes to new topics until the quota rejects one, and returns the number of accepted topics.
async fn fill(client: &mut Client, parent: &str) -> usize {
    for number in 0..200 {
        let code = client.try_publish(0, &format!("{parent}/{number}"), b"1").await;
        if code != 0 {
            assert_eq!(code, QUOTA_EXCEEDED);
            return number;
        }
    }
    panic!("the quota has no effect");
}
