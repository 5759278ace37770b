//! The runbook for a shard whose replicas all stop at the same log entry (docs/disaster-recovery.md).

use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::body;
use cluster_tests::fault::Signal;
use cluster_tests::reference::{Client, Installation, Options, TIMEOUT};
use cluster_tests::s3::S3;

use super::failover::error_of;
use super::forwarding::wait_for_readings;
use crate::support::beside;

const METER: &str = "/m2m/applications/meter";

/// Returns the shard and the entry that the status names.
async fn stopped_at(site: &Installation) -> (u64, u64) {
    eventually(TIMEOUT, async || {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let status = String::from_utf8(site.try_banyan("ctl status").stdout).expect("the output is text");
        let numbers = |line: &str| {
            let (shard, rest) = line
                .split_once("is not ready: shard ")?
                .1
                .split_once(" has stopped: apply stopped at entry ")?;
            Some((shard.parse().ok()?, rest.split_once(':')?.0.parse().ok()?))
        };
        status.lines().filter_map(numbers).nth(1).ok_or(status)
    })
    .await
}

async fn write(client: &Client, application: &str, value: u32) -> bool {
    let path = format!("/m2m/applications/{application}/containers/data/readings");
    client.try_request("POST", &path, &[], &value.to_string()).await.is_ok_and(|reply| reply.status == 201)
}

#[test]
#[ignore = "extended: backup"]
fn a_rejected_entry_brings_a_shard_back_and_the_other_shards_stay_restorable() {
    beside(Duration::from_secs(600), || async {
        let Some(s3) = S3::start().await else { return };
        let archive = s3.archive();
        let mut site =
            Installation::init(Options { archive: Some(archive.clone()), ..Options::default() }).await;
        site.nodes.iter_mut().for_each(|node| node.planted = Some("apply-panics".to_owned()));
        site.start_cluster().await;
        let operator = site.administrator();
        for application in ["meter", "neighbor"] {
            operator.register(application, &["data"]).await;
            assert!(write(&operator, application, 1).await);
        }
        archive.shipped().await;
        assert!(error_of(&site, "ctl shard reject-entry 1 1").contains("no replica of shard 1 has stopped"));

        // This value is acknowledged, but not shipped yet.
        assert!(write(&operator, "meter", 2).await);
        let containers = format!("{METER}/containers");
        let failed = operator.post(&containers, body::container("poison", None, None)).await;
        assert!(failed.status == 408 || failed.status >= 500, "{failed:?}");
        let (shard, entry) = stopped_at(&site).await;
        assert!(write(&operator, "neighbor", 2).await);
        let while_stopped = archive.shipped().await;

        // A restart does not help.
        for node in &mut site.nodes {
            node.stop(Signal::Kill).await;
        }
        site.nodes.iter_mut().for_each(|node| node.spawn());
        assert_eq!(stopped_at(&site).await, (shard, entry));
        let command = format!("shard reject-entry {shard} {entry}");
        let wrong = error_of(&site, &format!("ctl shard reject-entry {shard} {}", entry - 1));
        assert!(wrong.contains(&format!("another entry: apply stopped at entry {entry}")), "{wrong}");
        let plan = site.ctl(&format!("{command} --dry-run"));
        assert!(plan.contains(&format!("the operation Create at {containers}/poison")), "{plan}");
        assert_eq!(stopped_at(&site).await, (shard, entry));
        site.ctl(&command);
        for node in &mut site.nodes {
            node.wait_until_ready().await;
        }
        assert!(site.ctl(&command).contains("already rejected"));
        assert!(site.ctl("audit").contains("shard reject-entry"));
        eventually(TIMEOUT, async || write(&operator, "meter", 3).await.then_some(()).ok_or("no write"))
            .await;
        operator.get(&format!("{containers}/poison")).await.expect(404);
        site.nodes[0].restart(Signal::Kill).await;
        site.ctl("check");
        let afterwards = archive.shipped().await;

        // The copies have the same bug.
        for (until, values) in [(while_stopped, &[1, 2][..]), (afterwards, &[1, 2, 3])] {
            let settings =
                format!("restore = {:?}\nrestore_until = '{until}'\nrestore_read_only = true", archive.place);
            let mut copy = site.init_copy(&settings).await;
            copy.nodes.iter_mut().for_each(|node| node.planted = Some("apply-panics".to_owned()));
            copy.start_cluster().await;
            let operator = copy.administrator();
            wait_for_readings(&operator, &format!("{containers}/data"), values).await;
            wait_for_readings(&operator, "/m2m/applications/neighbor/containers/data", &[1, 2]).await;
        }
    });
}
