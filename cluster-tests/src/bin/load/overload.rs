//! `load compare overload`: the behavior of a cluster under ten times the load that it can handle, and the effect on
//! clients that send few requests.
//!
//! The nodes are throttled to a fraction of a core, because otherwise the generator on the same machine could not
//! produce enough load. The run first measures the peak throughput. It then sends ten times that rate on a fixed
//! schedule, ignoring slow responses and Retry-After, and returns to the peak load. A polite client writes a few times
//! per second throughout. In the last phase, a single application sends as fast as it can, competing with the polite
//! client.

use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::pace::{Measurement, Pace, drive};
use crate::throttle::Throttle;
use crate::work::{Container, HttpWorker, Work, limited};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::process::resident_bytes;

/// Number of applications that produce load.
const CROWD: usize = 64;
/// maxNrOfInstances of the containers. The limit is low so that all containers are full before the first measured
/// phase: a create in a full container costs more, because it also evicts an instance.
const INSTANCES: u64 = 20;
/// Number of connections at the peak: enough to keep the cluster busy.
const AT_PEAK: usize = 256;
const TIMES: f64 = 10.0;
/// Fraction of a core that each node may use.
const CORE: f64 = 0.12;
/// Requests per second of the polite client, well below its fair share of a loaded shard.
const POLITE_RATE: f64 = 2.0;
const POLITE_CONNECTIONS: usize = 8;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// Runs the measurements and prints the table.
///
/// # Errors
/// The cluster rejects requests.
pub(crate) async fn run(
    dir: &Path,
    duration: Duration,
    shards: u64,
    connections: usize,
) -> Result<(), String> {
    let config =
        Config { shards, folder: Some(dir.join("overloaded")), log: "warn".to_owned(), ..Config::default() };
    let cluster = Cluster::start(binaries::build(), config).await;
    let (crowd, polite) = {
        let edge = &cluster.edges()[0];
        let mut crowd = Vec::new();
        for number in 0..CROWD {
            crowd.push(limited(edge, &format!("crowd-{number}"), INSTANCES, 256).await?);
        }
        (Rc::<[Container]>::from(crowd), limited(edge, "polite", INSTANCES, 256).await?)
    };
    let nodes = cluster.node_pids();
    let edges: Vec<u32> = cluster.pids().into_iter().filter(|pid| !nodes.contains(pid)).collect();
    let _throttles: Vec<Throttle> =
        nodes.iter().map(|pid| Throttle::new(*pid, CORE)).collect::<Result<_, _>>()?;

    println!("three nodes with {CORE} of a core each, two edges, {shards} shards");
    println!(
        "| asked for | c | acknowledged/s | p50 ms | p99 ms | refused | largest node | largest edge | polite: written | not | p99 ms |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |");
    let bench = Bench { to: cluster.edges(), polite, nodes, edges };
    let peak = Phase { what: "the peak", crowd: &crowd, connections: AT_PEAK, pace: Pace::Closed };
    let short = (duration / 5).max(Duration::from_secs(10));
    bench.run(&peak, short).await?;
    let before = bench.run(&peak, short).await?.rate();
    let pace = Pace::Fixed { per_second: TIMES * before };
    let flood = Phase { what: "ten times the peak", crowd: &crowd, connections, pace };
    let during = bench.run(&flood, duration).await?.rate();
    let after = bench.run(&peak, short).await?.rate();
    let one: Rc<[Container]> = Rc::from([crowd[0].clone()]);
    let greedy = Phase { what: "all that one gets", crowd: &one, connections, pace: Pace::Closed };
    bench.run(&greedy, short).await?;
    println!(
        "acknowledged under ten times the peak / at the peak = {:.2}; after it {:.2}",
        during / before,
        after / before
    );
    Ok(())
}

struct Phase<'a> {
    what: &'a str,
    crowd: &'a Rc<[Container]>,
    connections: usize,
    pace: Pace,
}

struct Bench {
    to: Vec<String>,
    polite: Container,
    nodes: Vec<u32>,
    edges: Vec<u32>,
}

impl Bench {
    async fn run(&self, phase: &Phase<'_>, duration: Duration) -> Result<Measurement, String> {
        let mut crowd = HttpWorker::many(&self.to, phase.crowd, Work::Create, phase.connections, 1);
        let watch = MemoryMonitor::start(self.nodes.clone(), self.edges.clone());
        let polite = self.measure_polite(duration);
        let crowd = drive(&mut crowd, phase.pace, duration).await;
        let polite = polite.join().map_err(|_| "the polite client panicked".to_owned())??;
        let (node, edge) = watch.end()?;
        println!(
            "| {} | {} | {:.0} | {:.0} | {:.0} | {} | {node} MiB | {edge} MiB | {} | {} | {:.0} |",
            phase.what,
            phase.connections,
            crowd.rate(),
            crowd.quantile_ms(0.5),
            crowd.quantile_ms(0.99),
            crowd.failed(),
            polite.succeeded(),
            polite.failed(),
            polite.quantile_ms(0.99),
        );
        for (who, measurement) in [("crowd", &crowd), ("polite", &polite)] {
            if measurement.failed() > 0 {
                eprintln!("{}, {who}: {:?}", phase.what, measurement.errors);
            }
        }
        Ok(crowd)
    }

    /// Measures the polite client on a separate thread, where the busy generator cannot delay it.
    fn measure_polite(&self, duration: Duration) -> JoinHandle<Result<Measurement, String>> {
        let to = self.to.clone();
        let container = self.polite.clone();
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let mut workers =
                HttpWorker::many(&to, &Rc::from([container]), Work::Create, POLITE_CONNECTIONS, 2);
            let pace = Pace::Fixed { per_second: POLITE_RATE };
            Ok(runtime.map_err(|error| error.to_string())?.block_on(drive(&mut workers, pace, duration)))
        })
    }
}

/// Records the peak memory usage of processes.
struct MemoryMonitor {
    stop: Arc<AtomicBool>,
    peaks: Arc<[AtomicU64; 2]>,
    thread: JoinHandle<Result<(), String>>,
}

impl MemoryMonitor {
    /// Starts recording, in a separate thread, because the generator's thread is busy.
    fn start(nodes: Vec<u32>, edges: Vec<u32>) -> MemoryMonitor {
        let stop = Arc::new(AtomicBool::new(false));
        let peaks = Arc::<[AtomicU64; 2]>::default();
        let thread = std::thread::spawn({
            let stop = stop.clone();
            let peaks = peaks.clone();
            move || {
                while !stop.load(Ordering::Acquire) {
                    for (pids, peak) in [&nodes, &edges].into_iter().zip(&*peaks) {
                        for pid in pids {
                            let bytes = resident_bytes(*pid).map_err(|error| format!("{pid}: {error}"))?;
                            peak.fetch_max(bytes, Ordering::AcqRel);
                        }
                    }
                    std::thread::sleep(SAMPLE_INTERVAL);
                }
                Ok(())
            }
        });
        MemoryMonitor { stop, peaks, thread }
    }

    /// Returns the peak memory usage of any node and of any edge, in MiB.
    fn end(self) -> Result<(u64, u64), String> {
        self.stop.store(true, Ordering::Release);
        self.thread.join().map_err(|_| "the memory monitor thread panicked".to_owned())??;
        let [node, edge] = &*self.peaks;
        Ok((node.load(Ordering::Acquire) >> 20, edge.load(Ordering::Acquire) >> 20))
    }
}
