//! `load compare tracing`: the overhead of tracing 0%, 1% and 100% of the requests.
//!
//! Three clusters are measured alternately, so that drift in the machine's speed affects them equally. The collectors
//! run in this process.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use crate::pace::{Pace, drive};
use crate::work::{HttpWorker, Work, set_up};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::collector::Collector;

/// The name and the sampling ratio of each row; `None`: traces are not exported.
const SHARES: [(&str, Option<&str>); 3] = [("off", None), ("1%", Some("0.01")), ("all", Some("1"))];
const TURNS: usize = 5;
const CONNECTIONS: usize = 64;
const CONTAINERS: usize = 64;

/// Runs the measurements and prints the table.
///
/// # Errors
/// A cluster rejects requests.
pub(crate) async fn run(dir: &Path, duration: Duration) -> Result<(), String> {
    let mut clusters = Vec::new();
    for (name, share) in SHARES {
        let collector = Collector::start().await;
        let environment = share.map_or_else(Vec::new, |share| {
            vec![
                ("OTEL_EXPORTER_OTLP_ENDPOINT", collector.endpoint.clone()),
                ("OTEL_TRACES_SAMPLER_ARG", share.to_owned()),
            ]
        });
        let config = Config {
            edges: 1,
            folder: Some(dir.join(format!("traced-{}", clusters.len()))),
            log: "warn".to_owned(),
            environment,
            ..Config::default()
        };
        let cluster = Cluster::start(binaries::build(), config).await;
        let containers: Rc<[_]> = set_up(&cluster.edges()[0], "traced", CONTAINERS, 256).await?.into();
        let workers = HttpWorker::many(&cluster.edges(), &containers, Work::Create, CONNECTIONS, 1);
        clusters.push((name, cluster, workers, Vec::new(), collector));
    }
    for _ in 0..TURNS {
        for (name, _, workers, rates, _) in &mut clusters {
            let measurement = drive(workers, Pace::Closed, duration).await;
            if measurement.succeeded() == 0 {
                return Err(format!("{name}: no write succeeded: {:?}", measurement.errors));
            }
            rates.push(measurement.succeeded() as f64 / duration.as_secs_f64());
        }
    }
    println!("| traced | creates/s, median of {TURNS} turns | ratio | steps at the collector |");
    println!("| --- | --- | --- | --- |");
    let mut off = None;
    for (name, _, _, rates, collector) in &mut clusters {
        rates.sort_by(f64::total_cmp);
        let rate = rates[TURNS / 2];
        println!("| {name} | {rate:.0} | {:.3} | {} |", rate / *off.get_or_insert(rate), collector.count());
    }
    Ok(())
}
