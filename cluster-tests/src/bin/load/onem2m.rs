//! `load compare onem2m`: the cost of creating an instance through oneM2M, compared with ETSI M2M.
//!
//! The two APIs take turns on the same cluster and containers, so that drift in the machine's speed affects them
//! equally. ETSI M2M is measured twice, and the ratio between these two rows shows the error of the run.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use rand::seq::SliceRandom;

use crate::observe::ObservedProcesses;
use crate::pace::{Pace, drive};
use crate::work::{HttpWorker, Work, set_up};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};

/// The machine's speed varies within seconds, so many short turns give a more stable ratio than a few long ones.
const TURNS: u32 = 60;
const CONNECTIONS: usize = 64;
const CONTAINERS: usize = 64;
const CONTENT_BYTES: usize = 256;

/// Loads each row for this duration in total, and prints the table.
///
/// # Errors
/// The cluster rejects requests.
pub(crate) async fn run(folder: &Path, duration: Duration) -> Result<(), String> {
    let folder = Some(folder.join("onem2m"));
    let config = Config { edges: 1, onem2m: true, folder, log: "warn".to_owned(), ..Config::default() };
    let cluster = Cluster::start(binaries::build(), config).await;
    let edges = cluster.edges();
    let by_etsi = set_up(&edges[0], "both", CONTAINERS, CONTENT_BYTES).await?;
    let by_onem2m: Rc<[_]> = by_etsi.iter().map(|container| container.by_onem2m(&edges[0])).collect();
    let by_etsi: Rc<[_]> = by_etsi.into();
    let rows = [("ETSI M2M", &by_etsi), ("oneM2M", &by_onem2m), ("ETSI M2M again", &by_etsi)];
    let mut standards = rows.map(|(name, containers)| {
        (name, HttpWorker::many(&edges, containers, Work::Create, CONNECTIONS, 1), 0.0, Duration::ZERO)
    });
    let processes = ObservedProcesses { pids: cluster.pids(), admins: Vec::new() };
    for _ in 0..TURNS {
        // In a fixed order, the periodic work of the nodes could always fall into the turns of one API.
        let mut order = standards.each_mut();
        order.shuffle(&mut rand::rng());
        for (name, workers, creates, cpu) in order {
            let before = processes.sample().await.map_err(|error| error.to_string())?;
            let measurement = drive(workers, Pace::Closed, duration / TURNS).await;
            let after = processes.sample().await.map_err(|error| error.to_string())?;
            if measurement.succeeded() == 0 {
                return Err(format!("{name}: no write succeeded: {:?}", measurement.errors));
            }
            *creates += measurement.succeeded() as f64;
            *cpu += processes.usage(&before, &after).cpu.unwrap_or_default();
        }
    }
    println!("| standard | creates/s in {TURNS} turns | ratio | µs of CPU for one | ratio |");
    println!("| --- | --- | --- | --- | --- |");
    let mut first = None;
    for (name, _, creates, cpu) in &standards {
        let (rate, cost) = (creates / duration.as_secs_f64(), cpu.as_secs_f64() * 1e6 / creates);
        let (first_rate, first_cost) = *first.get_or_insert((rate, cost));
        println!("| {name} | {rate:.0} | {:.3} | {cost:.0} | {:.3} |", rate / first_rate, cost / first_cost);
    }
    Ok(())
}
