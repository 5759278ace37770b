//! `load compare onem2m`: the cost of creating an instance through oneM2M, compared with ETSI M2M.
//!
//! The two APIs alternate on the same cluster and containers, so that drift in the machine's speed affects them
//! equally.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use crate::observe::ObservedProcesses;
use crate::pace::{Pace, drive};
use crate::work::{HttpWorker, Work, set_up};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};

const TURNS: usize = 21;
const CONNECTIONS: usize = 64;
const CONTAINERS: usize = 64;
const CONTENT_BYTES: usize = 256;

/// Runs the measurements and prints the table.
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
    let mut standards = [("ETSI M2M", by_etsi.into()), ("oneM2M", by_onem2m)].map(|(name, containers)| {
        (name, HttpWorker::many(&edges, &containers, Work::Create, CONNECTIONS, 1), Vec::new(), Vec::new())
    });
    let processes = ObservedProcesses { pids: cluster.pids(), admins: Vec::new() };
    for _ in 0..TURNS {
        for (name, workers, rates, costs) in &mut standards {
            let before = processes.sample().await.map_err(|error| error.to_string())?;
            let measurement = drive(workers, Pace::Closed, duration).await;
            let after = processes.sample().await.map_err(|error| error.to_string())?;
            if measurement.succeeded() == 0 {
                return Err(format!("{name}: no write succeeded: {:?}", measurement.errors));
            }
            let creates = measurement.succeeded() as f64;
            rates.push(creates / duration.as_secs_f64());
            costs
                .push(processes.usage(&before, &after).cpu.unwrap_or_default().as_secs_f64() * 1e6 / creates);
        }
    }
    println!("| standard | creates/s, median of {TURNS} turns | ratio | µs of CPU for one | ratio |");
    println!("| --- | --- | --- | --- | --- |");
    let mut first = None;
    for (name, _, rates, costs) in &mut standards {
        let [rate, cost] = [rates, costs].map(|values| {
            values.sort_by(f64::total_cmp);
            values[TURNS / 2]
        });
        let (first_rate, first_cost) = *first.get_or_insert((rate, cost));
        println!("| {name} | {rate:.0} | {:.3} | {cost:.0} | {:.3} |", rate / first_rate, cost / first_cost);
    }
    Ok(())
}
