//! `load compare backup`: what log shipping costs a create, and how the time and memory of a restore grow with the data.

use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use cluster_tests::archive::{Archive, moment};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::process::resident_bytes;

use super::{Options, all_of};
use crate::pace::{Pace, drive};
use crate::report::table;
use crate::turns::{TURN, Turns};
use crate::work::{Container, HttpWorker, Work, limited, set_up};

const CONNECTIONS: usize = 64;

pub(super) async fn run(options: &Options, dir: &Path) -> Result<(), String> {
    let config = |name: &str| Config {
        edges: 1,
        shards: options.shards,
        folder: Some(dir.join(name)),
        log: "warn".to_owned(),
        ..Config::default()
    };
    // A turn is shorter than the default interval, and must include the uploads that it causes. The small cache makes them read
    // the entries from the log files, as they do with the default interval.
    let small_cache = |name| Config { storage: "log_cache_bytes_max = 262144", ..config(name) };
    let shipping =
        Archive::in_directory(&dir.join("archive")).shipping("interval_ms = 500", small_cache("on"));
    compare_creates([small_cache("off"), shipping], options).await?;
    compare_restores(&Archive::in_directory(&dir.join("growing")), config("filled"), options).await
}

async fn compare_creates(configs: [Config; 2], options: &Options) -> Result<(), String> {
    let mut clusters = Vec::new();
    for config in configs {
        let cluster = Cluster::start(binaries::build(), config).await;
        clusters.push((all_of(&cluster), cluster));
    }
    let mut both = Vec::new();
    for (name, (processes, cluster)) in ["shipping off", "shipping on"].into_iter().zip(&clusters) {
        let containers =
            set_up(&cluster.edges()[0], "backup", options.containers, options.bytes).await?.into();
        both.push(Turns::new(
            name,
            HttpWorker::many(&cluster.edges(), &containers, Work::Create, CONNECTIONS, 1),
            processes,
        ));
    }
    for _ in 0..(options.seconds / TURN.as_secs_f64()).ceil() as u64 {
        for turns in &mut both {
            turns.run_turn(TURN).await?;
        }
    }
    let rows: Vec<_> = both.into_iter().map(|turns| turns.row()).collect();
    println!(
        "{}\ncreates with shipping / without: {:.2}\n",
        table(&rows),
        rows[1].per_second / rows[0].per_second
    );
    Ok(())
}

async fn compare_restores(archive: &Archive, config: Config, options: &Options) -> Result<(), String> {
    let cluster =
        Cluster::start(binaries::build(), archive.shipping("", Config { nodes: 1, ..config })).await;
    let edges = cluster.edges();
    let largest = options.instances.iter().copied().max().unwrap_or_default();
    let mut containers = Vec::new();
    for number in 0..options.containers {
        containers.push(limited(&edges[0], &format!("restored{number}"), largest, options.bytes).await?);
    }
    let containers: Rc<[Container]> = containers.into();
    let mut workers = HttpWorker::many(&edges, &containers, Work::Create, 4 * CONNECTIONS, 1);
    archive.shipped().await;
    let mut points = Vec::new();
    let mut count = 0;
    for wanted in [largest / 10, largest] {
        while count < wanted {
            count += drive(&mut workers, Pace::Closed, Duration::from_millis(200)).await.succeeded();
        }
        points.push((count, moment().await));
    }
    archive.shipped().await;
    drop(cluster);
    for (count, until) in points {
        let mut restored =
            Cluster::prepare(binaries::build(), archive.restoring(Some(until), Config::single()));
        let start = Instant::now();
        restored.start_all();
        let mut peak = 0;
        while !cluster_tests::cluster::is_ready(&restored.node_admins()[0]).await {
            peak = resident_bytes(restored.node_pids()[0]).map_err(|_| restored.node_log(0))?.max(peak);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        println!(
            "restore of {count} instances from the log: {:.1?}, at most {} MiB",
            start.elapsed(),
            peak >> 20
        );
    }
    Ok(())
}
