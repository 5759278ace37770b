//! Restores from the continuous backup: of one application after every round, and of a cluster that is destroyed under load.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use banyan_model::Timestamp;
use banyan_program::clock;

use super::fault::{Fault, Faults};
use super::round_context::{RoundContext, SERVES_WITHIN, until_success};
use super::{Devices, Feeds, Instances, Lwm2m, Run, cluster_config, lwm2m, replicas_at_rest, shorten};
use crate::archive::Archive;
use crate::binaries::Binaries;
use crate::body;
use crate::cluster::{Cluster, Config};
use crate::invariant::{instances, replicas};
use crate::oracle::{Answer, Write, stored_within};
use crate::repeat::Seed;
use crate::subscriber::Subscriber;

/// Snapshots and pruning are frequent, so that they meet the faults.
pub(super) const SETTINGS: &str = "interval_ms = 1000\nsnapshot_after_ms = 45000\nretention_ms = 60000";
/// A write that was acknowledged this long before the loss of the cluster must be restored.
const RECOVERY_POINT: Duration = Duration::from_secs(30);
/// Precision of the conversion between the clients' times and the wall clock.
const PRECISION: Duration = Duration::from_millis(10);

/// What the writers of one container have recorded.
pub(super) struct Recorded {
    pub(super) owner: String,
    pub(super) collection: String,
    pub(super) histories: Vec<Vec<Write>>,
    pub(super) stores_once: bool,
}

/// Creates the container of an application again after its writers have stopped, and restores the application twice: beside a new
/// value, and instead of it.
pub(super) async fn check_application(run: &mut Run<'_>, application: &str) {
    let mut device = run.cluster.device(application);
    let collection = format!("{application}/containers/data/contentInstances");
    let before = stored_within(&mut device, &collection, SERVES_WITHIN).await;
    // A shard's clock may still be ahead, so the time must be after the upload of the last write.
    run.archive.shipped().await;
    let at = run.archive.shipped().await.to_string();
    let containers = format!("{application}/containers");
    for (method, target, body, statuses) in [
        ("DELETE", format!("{containers}/data"), String::new(), [204, 404]),
        ("POST", containers, body::container("data", None, None), [201, 409]),
        ("POST", collection.clone(), body::content_instance(Some("new"), "new"), [201, 409]),
    ] {
        until_success("creating the container again", async || {
            let reply = device
                .request(method, &target, &[("content-type", "application/xml")], body.as_bytes())
                .await;
            let status = reply.map_err(|error| error.to_string())?.status;
            statuses.contains(&status).then_some(()).ok_or(format!("{method} {target}: {status}"))
        })
        .await;
    }
    let merged = [&before[..], &["new".to_owned()]].concat();
    for (options, expected) in [(&[][..], merged), (&["--replace"], before)] {
        let restored = run.cluster.ctl(&[&["restore", application, "--at", &at], options].concat(), 0).await;
        if run.judge("restore", restored).is_none() {
            return;
        }
        let after = stored_within(&mut device, &collection, SERVES_WITHIN).await;
        let differs = || {
            format!(
                "{} instances after `restore {options:?}` differ from the {} expected ones",
                after.len(),
                expected.len()
            )
        };
        if run.judge("restore", (after == expected).then_some(()).ok_or_else(differs)).is_some() {
            run.report.count_checked("instances restored from the archive", after.len());
        }
    }
}

/// Runs clients of all protocols while shards split, merge and lose their leaders, and destroys the cluster in the middle of
/// that. Then restores the latest and an earlier time into clusters of other sizes.
///
/// # Panics
/// A restored cluster differs from what the clients have recorded for its time, or the latest time is too old.
pub async fn destroy_and_restore(binaries: &Binaries, archive: &Archive, duration: Duration, seed: &Seed) {
    let mut cluster = Cluster::start(binaries, archive.shipping("", cluster_config())).await;
    let subscriber = Subscriber::start().await;
    let start = Instant::now();
    let start_ms = clock::now_ms();
    let instant = |time: Timestamp| start + Duration::from_millis(time.0.abs_diff(start_ms));
    let context = RoundContext {
        cluster: &cluster,
        seed,
        round: 0,
        start,
        stop: Arc::default(),
        mqtt_errors: Default::default(),
    };
    let stop = Arc::clone(&context.stop);
    let plain = Instances::start(&context, &subscriber, "all", None).await;
    let _devices = Devices::start(&context);
    let meter = Lwm2m::start(&context).await;
    let feeds = Feeds::start(&context, &subscriber, "127.0.0.1", false).await;
    let paths: Vec<String> = feeds.applications().collect();
    let set_up = archive.shipped().await.0;
    let kinds =
        vec![Fault::KillLeader, Fault::KillLeader, Fault::SplitShard, Fault::MergeShards, Fault::DrainNode];
    let mut faults = Faults::new(seed.rng(u64::MAX), kinds, None, None);
    let until = Instant::now() + duration;
    while Instant::now() < until {
        faults.inject(&mut cluster, &paths).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
    let lost_at = Instant::now();
    cluster.kill_all();
    drop(cluster);
    stop.store(true, Ordering::Relaxed);
    let mut containers = feeds.abandon().await;
    containers.push(plain.abandon().await);
    let notified = meter.abandon();

    let verdict = archive.verify().await;
    assert!(verdict.error.is_none(), "{verdict:?}");
    let latest = verdict.spans.last().expect("a time can be restored").1;
    let behind = lost_at.saturating_duration_since(instant(latest));
    let covered: i64 = verdict.spans.iter().map(|(from, until)| until.0 - from.0).sum();
    eprintln!(
        "{:?}; {} spans cover {covered} ms and end {behind:.1?} before the loss",
        faults.counts(),
        verdict.spans.len()
    );
    assert!(behind < RECOVERY_POINT && latest.0 > set_up, "{verdict:?}");
    let middles = verdict.spans.iter().map(|(from, until)| Timestamp(from.0.max(set_up).midpoint(until.0)));
    let middles: Vec<_> = middles.filter(|middle| middle.0 > set_up).collect();
    for (nodes, until) in [(3, None), (1, Some(middles[middles.len() / 2]))] {
        let restored =
            Cluster::start(binaries, archive.restoring(until, Config { nodes, ..Config::single() })).await;
        let at = instant(until.unwrap_or(latest));
        let mut count = 0;
        for recorded in &containers {
            let verdict = check_container(&restored, recorded, at - PRECISION..at + PRECISION).await;
            count += verdict
                .unwrap_or_else(|why| panic!("{} at {until:?}: {}", recorded.collection, shorten(why)));
        }
        let path = "/m2m/scls/r0-lwm2m/containers/temperature/readings?format=csv";
        let csv = until_success(path, async || {
            restored.device("/m2m").retrieve(path).await.map_err(|error| error.to_string())
        })
        .await;
        // The value after the last acknowledged one was in flight.
        let acknowledged = notified.partition_point(|time| *time < at - PRECISION) as u32;
        lwm2m::check_readings(csv.text(), acknowledged)
            .or_else(|_| lwm2m::check_readings(csv.text(), acknowledged + 1))
            .expect("the LwM2M values are restored");
        if nodes == 3 {
            replicas::check(&replicas_at_rest(&restored).await).expect("the replicas are identical");
        }
        eprintln!(
            "{nodes} nodes have the {count} writes and {acknowledged} LwM2M values up to {}",
            until.unwrap_or(latest)
        );
    }
}

/// Checks that the container has every write that was acknowledged before the period, and none that was sent after it.
async fn check_container(
    cluster: &Cluster,
    recorded: &Recorded,
    period: Range<Instant>,
) -> Result<usize, String> {
    let mut stored =
        stored_within(&mut cluster.device(&recorded.owner), &recorded.collection, SERVES_WITHIN).await;
    if !recorded.stores_once {
        stored.dedup();
    }
    let mut histories = recorded.histories.clone();
    for history in &mut histories {
        history.retain(|write| write.sent_at < period.end);
        for write in history.iter_mut().filter(|write| write.answered_at >= period.start) {
            write.answer = Answer::Unknown("in flight".to_owned());
        }
    }
    instances::check(&histories, &stored).map(|summary| summary.acknowledged)
}
