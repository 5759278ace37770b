//! `load compare builds`: creates, reads of `latest` and notifications, relative to the binaries in `--baseline`. Each
//! build has its own cluster, and the clusters take turns.

use std::path::Path;
use std::rc::Rc;

use cluster_tests::binaries::{self, Binaries};
use cluster_tests::cluster::{Cluster, Config};

use super::Options;
use crate::command::Devices;
use crate::observe::ObservedProcesses;
use crate::pace::Worker;
use crate::report::{Row, table};
use crate::turns::{TURN, Turns};
use crate::work::{Container, HttpWorker, Work, set_up};

/// The cluster of one build.
struct Build {
    name: &'static str,
    cluster: Cluster,
    processes: ObservedProcesses,
    containers: Rc<[Container]>,
    subscribers: Devices,
}

pub(super) async fn run(options: &Options, dir: &Path) -> Result<(), String> {
    let baseline = options.mqtt.baseline.as_ref().ok_or("`builds` requires --baseline DIRECTORY")?;
    let builds = [
        Build::start("baseline", &Binaries::in_directory(baseline), options, dir).await?,
        Build::start("banyan", binaries::build(), options, dir).await?,
    ];
    let mut rows = Vec::new();
    for &count in &options.connections {
        for (what, work) in [("create", Work::Create), ("latest", Work::Latest)] {
            let workers =
                |build: &Build| HttpWorker::many(&build.cluster.edges(), &build.containers, work, count, 1);
            rows.extend(compare(what, &builds, options, workers).await?);
        }
        // Each connection needs a subscriber of its own.
        if count <= options.containers {
            rows.extend(
                compare("notified", &builds, options, |build| build.subscribers.operators(count, 1)).await?,
            );
        }
    }
    println!("\n{}", table(&rows));
    Ok(())
}

impl Build {
    async fn start(
        name: &'static str,
        binaries: &Binaries,
        options: &Options,
        dir: &Path,
    ) -> Result<Build, String> {
        let folder = Some(dir.join(format!("builds-{name}")));
        let config =
            Config { edges: 1, shards: options.shards, folder, log: "warn".to_owned(), ..Config::default() };
        let cluster = Cluster::start(binaries, config).await;
        let edges = cluster.edges();
        Ok(Build {
            name,
            processes: ObservedProcesses { pids: cluster.pids(), admins: cluster.node_admins() },
            containers: set_up(&edges[0], "builds", options.containers, options.bytes).await?.into(),
            subscribers: Devices::subscribed(
                options.containers,
                &edges,
                "127.0.0.1",
                "notified",
                options.bytes,
            )
            .await?,
            cluster,
        })
    }
}

/// Measures one workload, prints its ratios, and returns its rows.
async fn compare<W: Worker>(
    what: &str,
    builds: &[Build; 2],
    options: &Options,
    workers: impl Fn(&Build) -> Vec<W>,
) -> Result<[Row; 2], String> {
    let mut both = builds.each_ref().map(|build| Turns::new(build.name, workers(build), &build.processes));
    for _ in 0..(options.seconds / TURN.as_secs_f64()).ceil() as u64 {
        for turns in &mut both {
            turns.run_turn(TURN).await?;
        }
    }
    let error = both[1].ratio_error(&both[0]).map(|error| format!(" (standard error {error:.3})"));
    let [old, new] =
        both.map(|turns| turns.row()).map(|row| Row { what: format!("{} {what}", row.what), ..row });
    let cpu = |row: &Row| {
        row.cpu_us_per_request.ok_or_else(|| format!("{}: no request succeeded: {:?}", row.what, row.errors))
    };
    println!(
        "c={}, {what}, relative to the baseline: CPU {:.2}, throughput {:.2}{}, p50 {:.2}, p99 {:.2}",
        new.connections,
        cpu(&new)? / cpu(&old)?,
        new.per_second / old.per_second,
        error.unwrap_or_default(),
        new.p50_ms / old.p50_ms,
        new.p99_ms / old.p99_ms,
    );
    Ok([old, new])
}
