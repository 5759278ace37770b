//! Chaos tests: many kinds of clients exercise the product's guarantees on a cluster of real processes, while a seed
//! determines which nodes, edges, disks, clocks and network links fail. A run consists of rounds, each with its own
//! subtrees. At the end of a round, all faults are repaired and every checker compares the responses with the stored
//! data. Memory usage and the linearizability search therefore do not grow with the length of a run.
//!
//! See `cargo chaos --help` for usage. Two tests perform short runs.

mod delivery_log;
mod devices;
mod fault;
mod feeds;
mod gateway;
mod group;
mod instances;
mod lwm2m;
mod meters;
mod mqtt_clients;
mod mqtt_subscriber;
mod onem2m;
mod probe;
mod registers;
mod report;
mod restores;
mod rights;
mod round_context;
mod streams;
mod wills;

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use banyan_proto::v1::ShardInfo;
use banyan_testkit::skip;
use banyan_testkit::wait::eventually;
use futures_util::FutureExt;

use crate::archive::Archive;
use crate::binaries::Binaries;
use crate::cluster::{Cluster, Config};
use crate::invariant::replicas::{self, Replica};
use crate::lan::Lan;
use crate::oracle::{Answer, judge};
use crate::process::{POLL, resident_bytes};
use crate::repeat::Seed;
use crate::small_disk::SmallDisk;
use crate::subscriber::Subscriber;
use devices::Devices;
pub use fault::Fault;
use fault::Faults;
use feeds::Feeds;
pub use feeds::{CORRUPTING_RELAY, undetected_corruptions};
use gateway::Gateway;
use group::Group;
use instances::Instances;
use lwm2m::Lwm2m;
use meters::Meters;
use mqtt_clients::ProtocolErrors;
use onem2m::OneM2m;
use registers::Registers;
pub use registers::STEPS_MAX;
pub use report::{Report, Tally, Violation};
pub use restores::destroy_and_restore;
use rights::Rights;
pub use round_context::SERVES_WITHIN;
use round_context::{RoundContext, until_success};
use streams::Streams;
use wills::Wills;

/// One node more than a shard has replicas, so that a node can be drained.
const NODES: usize = 4;
const EDGES: usize = 2;
/// maxNrOfInstances of the small container.
const FEW: u64 = 10;
/// Timeout, after the last fault of a round, for all shard moves to finish.
const PLACED_WITHIN: Duration = Duration::from_secs(60);
/// Timeout for the replicas of each group to be seen at the same entry.
const RESTS_WITHIN: Duration = Duration::from_secs(120);
/// Number of lines that a violation shows.
const LINES_SHOWN: usize = 10;

/// Options of a run.
#[derive(Debug)]
pub struct Options {
    /// Kinds of faults. Kinds that this machine does not support are skipped, and the reason is printed.
    pub kinds: Vec<Fault>,
    /// Duration of the run, including the checks between the rounds.
    pub length: Duration,
    /// Duration of a round before everything is checked.
    pub round: Duration,
    /// A bug that is deliberately planted in the nodes, or [`CORRUPTING_RELAY`].
    pub planted: Option<&'static str>,
}

/// Runs until the time is up or a guarantee is violated. After a violation, the logs and data of the processes are
/// kept, unless a bug was planted.
pub async fn run(binaries: &Binaries, options: Options, seed: &Seed) -> Report {
    let Options { kinds, length, round, planted } = options;
    let (lan, mut kinds) = possible_faults(kinds);
    let mut directory = tempfile::tempdir().expect("a temporary directory");
    let file_system = mount_if_needed(directory.path(), &mut kinds);
    let config = Config {
        folder: Some(directory.path().join("cluster")),
        disks: true,
        power_cuts: true,
        planted: planted.filter(|name| *name != CORRUPTING_RELAY),
        lan: lan.clone(),
        keys: true,
        ..cluster_config()
    };
    let mut archive_dir = tempfile::tempdir().expect("a temporary directory");
    let archive = Archive::in_directory(archive_dir.path());
    let cluster = Cluster::start(binaries, archive.shipping(restores::SETTINGS, config)).await;
    let faults = Faults::new(seed.rng(u64::MAX), kinds, lan, file_system.clone());
    let mut run = Run {
        binaries,
        cluster,
        archive,
        faults,
        seed,
        has_relays: planted == Some(CORRUPTING_RELAY),
        start: Instant::now(),
        report: Report::default(),
    };
    while run.report.violations.is_empty() && (run.report.rounds == 0 || run.start.elapsed() < length) {
        let duration = round.min(length.saturating_sub(run.start.elapsed()));
        // The round panics if a process never becomes ready or never responds, which counts as a violation.
        let result = AssertUnwindSafe(run.round(duration)).catch_unwind().await;
        if let Err(panic) = result {
            run.judge::<()>("availability", Err(reason(&*panic)));
        }
        run.print_progress();
    }
    if !run.report.violations.is_empty() && planted.is_none() {
        run.cluster.keep();
        archive_dir.disable_cleanup(true);
        directory.disable_cleanup(true);
        // The files exist only while it is mounted.
        std::mem::forget(file_system);
    }
    run.report
}

/// Mounts the file system that [`Fault::AllDisksFull`] needs, or removes that fault.
fn mount_if_needed(directory: &Path, kinds: &mut Vec<Fault>) -> Option<Arc<SmallDisk>> {
    match kinds.contains(&Fault::AllDisksFull).then(|| SmallDisk::new(directory, fault::FREE_BYTES))? {
        Ok(file_system) => Some(Arc::new(file_system)),
        Err(why) => {
            skip::report("mount", format_args!("the disks are never full: {why}"));
            kinds.retain(|kind| *kind != Fault::AllDisksFull);
            None
        }
    }
}

fn cluster_config() -> Config {
    Config {
        nodes: NODES,
        edges: EDGES,
        leader_return_ms: 1_500,
        mqtt: true,
        mqtt_settings: streams::MQTT_SETTINGS,
        drain_period_ms: Some(15_000),
        onem2m: true,
        coap: true,
        ..Config::default()
    }
}

/// Returns the message of a panic.
fn reason(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("panic without a message").to_owned()
}

/// Returns the first lines of a list of violations, followed by the number of omitted lines.
fn shorten(violations: String) -> String {
    let lines: Vec<&str> = violations.lines().collect();
    if lines.len() <= LINES_SHOWN {
        return violations;
    }
    format!("{}\nand {} more", lines[..LINES_SHOWN].join("\n"), lines.len() - LINES_SHOWN)
}

/// Returns the faults that are possible on this machine, and the network that they need.
fn possible_faults(mut kinds: Vec<Fault>) -> (Option<Arc<Lan>>, Vec<Fault>) {
    if !kinds.iter().any(|kind| Fault::NETWORK_FAULTS.contains(kind)) {
        return (None, kinds);
    }
    let lan = match Lan::new(NODES + EDGES) {
        Ok(lan) => Arc::new(lan),
        Err(why) => {
            skip::report("namespaces", format_args!("no network faults are injected: {why}"));
            kinds.retain(|kind| !Fault::NETWORK_FAULTS.contains(kind));
            return (None, kinds);
        }
    };
    if let Err(why) = lan.degrade_link(0, 1, 1) {
        skip::report("traffic-control", format_args!("no loss or delay is injected: {why}"));
        kinds.retain(|kind| *kind != Fault::BadLines);
    }
    lan.repair();
    (Some(lan), kinds)
}

/// A run in progress.
struct Run<'a> {
    binaries: &'a Binaries,
    cluster: Cluster,
    archive: Archive,
    faults: Faults,
    seed: &'a Seed,
    /// True if the clients of the feeds connect through relays that corrupt values.
    has_relays: bool,
    start: Instant,
    report: Report,
}

impl Run<'_> {
    /// Starts all clients, injects faults for this duration, repairs them, and checks everything.
    async fn round(&mut self, duration: Duration) {
        let host = self.faults.host();
        let subscriber = Subscriber::start_at(&host).await;
        let round = self.report.rounds;
        let start = Instant::now();
        let stop = Arc::new(AtomicBool::new(false));
        let mqtt_errors = ProtocolErrors::default();
        let context = RoundContext {
            cluster: &self.cluster,
            seed: self.seed,
            round,
            start,
            stop: Arc::clone(&stop),
            mqtt_errors: mqtt_errors.clone(),
        };
        let gateway = Gateway::start(&context, &self.binaries.node).await;
        let registers = Registers::start(&context).await;
        let all = Instances::start(&context, &subscriber, "all", None).await;
        let few = Instances::start(&context, &subscriber, "few", Some(FEW)).await;
        let group = Group::start(&context).await;
        let rights = Rights::start(&context).await;
        let meters = Meters::start(&context).await;
        let onem2m = OneM2m::start(&context).await;
        let devices = Devices::start(&context);
        let lwm2m = Lwm2m::start(&context).await;
        let secure_lwm2m = Lwm2m::start_secure(&context).await;
        let wills = Wills::start(&context).await;
        let streams = Streams::start(&context).await;
        let feeds = Feeds::start(&context, &subscriber, &host, self.has_relays).await;
        let paths = [
            "register0",
            "register1",
            "all",
            "few",
            "keeper",
            meters::APPLICATIONS[0],
            onem2m::APPLICATION,
            streams::APPLICATION,
            wills::APPLICATION,
        ]
        .map(|name| context.application(name));
        let paths: Vec<String> = paths.into_iter().chain(feeds.applications()).collect();
        let restored = context.application("all");

        let until = Instant::now() + duration;
        while Instant::now() < until {
            self.faults.inject(&mut self.cluster, &paths).await;
        }
        self.faults.end_round(&self.cluster);
        stop.store(true, Ordering::Relaxed);
        let history = registers.end(&self.cluster, start, &mut self.report).await;
        if let Some(figures) = self.judge("linearizability", registers::check(&history)) {
            self.report.count_checked("register operations linearized", figures.ordered);
        }
        self.report.history = history;
        all.end(self, &subscriber).await;
        few.end(self, &subscriber).await;
        group.end(self).await;
        rights.end(self).await;
        wait_for_placement(&self.cluster).await;
        // After the last split or merge, so that the final values cross the final shard map.
        feeds.end(self, &subscriber).await;
        streams.end(self).await;
        meters.end(self).await;
        onem2m.end(self).await;
        devices.end(self).await;
        lwm2m.end(self).await;
        secure_lwm2m.end(self).await;
        gateway.end(self).await;
        // The wills are checked after the other clients, because those of a killed edge may not be due yet.
        wills.end(self).await;
        self.judge("mqtt protocol", mqtt_errors.check().map_err(shorten));
        restores::check_application(self, &restored).await;
        let replicas = replicas_at_rest(&self.cluster).await;
        if let Some(bytes) = self.judge("replicas", replicas::check(&replicas)) {
            self.report.count_checked("replicas identical within their group", replicas.len());
            self.report.count_checked(
                "bytes compared (one replica per group)",
                usize::try_from(bytes).unwrap_or(usize::MAX),
            );
        }
        let verdict = self.report.check_refusals();
        self.judge("refusals", verdict);
        remove(&self.cluster, round).await;
    }

    /// Records a checker's verdict; returns its summary if there was no violation.
    fn judge<T>(&mut self, checker: &str, verdict: Result<T, String>) -> Option<T> {
        let after = self.start.elapsed();
        let checker = checker.to_owned();
        verdict.map_err(|what| self.report.violations.push(Violation { checker, what, after })).ok()
    }

    /// Prints the progress.
    fn print_progress(&mut self) {
        let nodes = self.cluster.node_pids().into_iter().filter_map(|pid| resident_bytes(pid).ok()).max();
        let here = resident_bytes(std::process::id()).unwrap_or_default();
        let report = &mut self.report;
        for (resident, now) in report.resident.iter_mut().zip([nodes.unwrap_or_default(), here]) {
            *resident = (now, resident.1.max(now));
        }
        report.rounds += 1;
        report.took = self.start.elapsed();
        report.faults = self.faults.counts();
        eprintln!(
            "round {}, {:.0} s: {} operations and {} faults so far, {} violations; the largest node uses {} MiB",
            report.rounds,
            report.took.as_secs_f64(),
            report.operations.values().map(|tally| tally.tried).sum::<u64>(),
            report.faults.values().sum::<u64>(),
            report.violations.len(),
            report.resident[0].0 >> 20,
        );
    }
}

/// Waits until no shard is being moved, split or merged, and each has its three replicas.
async fn wait_for_placement(cluster: &Cluster) {
    let is_placed = |shard: &ShardInfo| {
        !shard.moving && shard.leaving.is_empty() && shard.split.is_none() && shard.replicas.len() == 3
    };
    eventually(PLACED_WITHIN, async || match cluster.directory().await {
        Some(state) if state.merges.is_empty() && state.shards.iter().all(is_placed) => Ok(()),
        state => Err(format!("shards are still moving: {state:?}")),
    })
    .await;
}

/// Returns every replica of every group, once all replicas of a group have applied the same entry, or their current
/// state if that takes too long. Timers of earlier rounds keep writing, so the groups need not be at rest at the same time.
pub async fn replicas_at_rest(cluster: &Cluster) -> Vec<Replica> {
    let until = Instant::now() + RESTS_WITHIN;
    let mut previous = Vec::new();
    loop {
        let is_late = Instant::now() > until;
        match cluster.replicas().await.map(|current| replicas::keep_identical(&previous, &current)) {
            Ok(replicas) if is_late || replicas::are_comparable(&replicas, &previous) => return replicas,
            Ok(replicas) => previous = replicas,
            Err(error) => assert!(!is_late, "replicas cannot be compared: {error:?}"),
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Deletes the resources of a round, so that the next one starts with an empty tree.
async fn remove(cluster: &Cluster, round: u64) {
    let path_of = |name: &str| format!("/m2m/applications/r{round}-{name}");
    // The owner of an accessRight is deleted after the resources that the accessRight governs.
    let owned =
        [("member", "owner", 3), ("room", "keeper", 3)].into_iter().flat_map(|(name, owner, count)| {
            (0..count).map(move |number| (format!("{name}{number}"), owner.to_owned()))
        });
    let own = ["register0", "register1", "register2", "register3", "all", "few", "owner", "keeper"];
    let own = own
        .into_iter()
        .chain(meters::APPLICATIONS)
        .chain(feeds::names())
        .chain([streams::APPLICATION, wills::APPLICATION]);
    for (name, owner) in owned.chain(own.map(|name| (name.to_owned(), name.to_owned()))) {
        let mut device = cluster.device(&path_of(&owner));
        let path = path_of(&name);
        until_success(&format!("DELETE {path}"), async || match judge(&device.delete(&path).await) {
            Answer::Acknowledged | Answer::Refused(404) => Ok(()),
            answer => Err(format!("{answer:?}")),
        })
        .await;
    }
}
