//! The registry knows which devices are online, without a log entry per packet.

use std::time::Duration;

use cluster_tests::cwmp_box::CwmpBox;
use tokio::time::sleep;

use super::{LIMIT, config, connect, ctl, import, log_entries, tr069, until_listed};
use crate::support::{beside, cluster};

#[test]
#[ignore = "gate"]
fn presence_is_correct_after_a_leader_and_an_edge_are_killed() {
    beside(LIMIT, || async {
        let mut cluster = cluster(config(3)).await;
        import(&cluster, "mqtt", &["gone", "new", "one", "zero"]).await;
        let _connections =
            [connect(&cluster, 0, "zero").await.unwrap(), connect(&cluster, 1, "one").await.unwrap()];
        drop(connect(&cluster, 0, "gone").await.unwrap());
        until_listed(&cluster, "--online", &["one", "zero"]).await;
        until_listed(&cluster, "--inactive 1s", &["gone"]).await;
        until_listed(&cluster, "--inactive 1h", &[]).await;
        until_listed(&cluster, "--never-seen", &["new"]).await;

        let leader = cluster.leader("/m2m/scls/zero").await;
        cluster.kill_node(leader);
        cluster.kill_edge(1);
        until_listed(&cluster, "--online", &["zero"]).await;
        until_listed(&cluster, "--inactive 1s", &["gone", "one"]).await;
    });
}

#[test]
#[ignore = "gate"]
fn sessions_without_news_write_no_log_entries() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        import(&cluster, "tr069", &["box"]).await;
        let device = CwmpBox::new(tr069(&cluster, 0, "box"));
        for event in ["0 BOOTSTRAP", "2 PERIODIC"] {
            device.session([event]).await.unwrap();
        }
        until_listed(&cluster, "--online --where manufacturer=ACME --where firmware=1.*", &["box"]).await;
        let contact = async || ctl(&cluster, "device list").await["devices"][0]["last_contact"].clone();
        let (before, first_contact) = (log_entries(&cluster).await, contact().await);
        for _ in 0..60 {
            device.session(["2 PERIODIC"]).await.unwrap();
            sleep(Duration::from_millis(50)).await;
        }
        assert!(contact().await.as_str() > first_contact.as_str());
        // The cluster's own periodic work writes a few entries.
        let written = log_entries(&cluster).await - before;
        assert!(written < 20.0, "60 sessions wrote {written} entries");
    });
}
