//! An edge warns of topics whose container has changed since release 0.3.0, unless a rule keeps it.

use banyan_testkit::wait::eventually;
use cluster_tests::cluster::Config;

use super::connect::Connect;
use super::setup::{LIMIT, start_with_edges, stored};
use crate::support::beside;

#[test]
fn a_topic_with_an_outer_slash_is_reported_once_if_its_former_container_exists() {
    beside(LIMIT, || async {
        let rule = "[[mqtt.topics]]\nfrom = '/#'\nto = '#'";
        let cluster = start_with_edges(Config::single(), &["", rule]).await;
        let warnings = |edge: usize, topic: &str| {
            let log = cluster.edge_log(edge);
            log.lines()
                .filter(|line| line.contains("outer slash") && line.contains(&format!("{topic:?}")))
                .count()
        };
        for edge in [0, 1] {
            let mut client = Connect::new("meter").open(cluster.mqtt(edge)).await;
            client.publish("home/power", &edge.to_string()).await;
            client.publish("/home/power", &edge.to_string()).await;
            // New topics do not use up the checks.
            for number in 0..110 {
                client.publish(&format!("/home/new/{number}"), "0").await;
            }
            eventually(LIMIT, async || {
                client.publish("home/power/", "0").await;
                (warnings(edge, "home/power/") == 1).then_some(()).ok_or("not reported")
            })
            .await;
            client.publish("/home/power", &edge.to_string()).await;
        }
        let counts = [warnings(0, "/home/power"), warnings(0, "/home/new/0"), warnings(1, "/home/power")];
        assert_eq!(counts, [1, 0, 0]);
        assert_eq!(stored(&cluster, "home/power").await, ["0", "1", "1", "1"]);
    });
}
