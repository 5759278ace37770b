//! `load compare applications`: the cost of storing many applications. One node is filled in steps. After each step,
//! the node is searched, listed, killed and restarted, and a new cluster is initialized from its backup. Counts that
//! would take hours to register are reached by copying an application in the last backup.

use std::cell::Cell;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;

use super::{FILLING, OWNER, RIGHT, copies, create_owner, create_resource, exchange, listing, post};
use cluster_tests::binaries;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config, is_ready};
use cluster_tests::process::{POLL, cpu_time, resident_bytes};

/// Number of applications that the discovery finds.
const HITS: u64 = 10;
/// Number of discoveries over which the median is taken.
const DISCOVERIES: usize = 101;
const READY_WITHIN: Duration = Duration::from_secs(1_800);

/// Fills the cluster to each size in turn, measures, and prints the results.
///
/// # Errors
/// An application cannot be created, or a response is unexpected.
pub(crate) async fn run(dir: &Path, sizes: &[u64], copied: Option<u64>, shards: u64) -> Result<(), String> {
    if !sizes.is_sorted() || sizes.first().is_none_or(|first| *first < HITS) {
        return Err(format!("--applications: expected ascending numbers of at least {HITS}, got {sizes:?}"));
    }
    if copied.is_some_and(|size| sizes.last().is_some_and(|last| *last <= HITS || size < *last)) {
        return Err(format!(
            "--copied must be at least the last number in --applications, which must exceed {HITS}"
        ));
    }
    let mut cluster = prepare(dir.join("applications"), shards, None);
    start(&mut cluster).await?;
    let edge = cluster.edges().swap_remove(0);
    create_owner(&edge).await?;
    let mut filled = 0;
    for &size in sizes {
        println!("\n{size} applications in {shards} shards on one node");
        let node = cluster.node_pids()[0];
        let cpu = cpu_time(node).map_err(text)?;
        let begin = Instant::now();
        fill(&edge, filled..size).await?;
        let new = (size - filled) as f64;
        println!(
            "registered: {:.0} per second, {:.0} us of node CPU each; memory {} MiB, disk {} MiB",
            new / begin.elapsed().as_secs_f64(),
            (cpu_time(node).map_err(text)? - cpu).as_secs_f64() * 1e6 / new,
            resident_bytes(node).map_err(text)? >> 20,
            bytes_below(&cluster.data(0)) >> 20,
        );
        filled = size;
        println!("discovery of {HITS}: median {:.2?}", median_discovery(&edge).await?);
        println!("{}", listing::measure(&cluster, &edge, "/m2m/applications").await?);

        let backup = dir.join(format!("backup-{size}"));
        restart_and_back_up(&mut cluster, size, &backup).await?;
        restore_cluster(dir.join(format!("restored-{size}")), shards, backup, size).await?;
    }
    drop(cluster);
    let Some(size) = copied else { return Ok(()) };

    println!("\n{size} applications, most of them copied, in {shards} shards on one node");
    let backup = dir.join("copies");
    let original = dir.join(format!("backup-{filled}"));
    copies::write(&original, &backup, filled - 1, filled..size).await.map_err(|error| error.to_string())?;
    let mut cluster = restore_cluster(dir.join("copied"), shards, backup.clone(), size).await?;
    // Free the disk space for the next backup.
    std::fs::remove_dir_all(&backup).map_err(text)?;
    let memory = resident_bytes(cluster.node_pids()[0]).map_err(text)?;
    println!("memory {} MiB, disk {} MiB", memory >> 20, bytes_below(&cluster.data(0)) >> 20);
    println!("discovery of {HITS}: median {:.2?}", median_discovery(&cluster.edges()[0]).await?);
    restart_and_back_up(&mut cluster, size, &backup).await
}

fn prepare(dir: PathBuf, shards: u64, restore: Option<PathBuf>) -> Cluster {
    let log = "warn".to_owned();
    let config = Config { nodes: 1, edges: 1, shards, folder: Some(dir), restore, log, ..Config::default() };
    Cluster::prepare(binaries::build(), config)
}

async fn restart_and_back_up(cluster: &mut Cluster, size: u64, backup: &Path) -> Result<(), String> {
    cluster.kill_all();
    println!("restart after a kill: {:.2?}", start(cluster).await?);
    check(&cluster.edges()[0], size).await?;

    let begin = Instant::now();
    cluster.ctl(&["backup", &backup.display().to_string()], 0).await?;
    println!("backup: {:.2?}, {} MiB", begin.elapsed(), bytes_below(backup) >> 20);
    Ok(())
}

async fn restore_cluster(dir: PathBuf, shards: u64, backup: PathBuf, size: u64) -> Result<Cluster, String> {
    let mut cluster = prepare(dir, shards, Some(backup));
    println!("restore from the backup: {:.2?}", start(&mut cluster).await?);
    check(&cluster.edges()[0], size).await?;
    Ok(cluster)
}

/// Starts the node and the edge, and returns the time until both are ready.
async fn start(cluster: &mut Cluster) -> Result<Duration, String> {
    let begin = Instant::now();
    cluster.start_all();
    for admin in cluster.node_admins().into_iter().chain(cluster.edge_admins()) {
        while !is_ready(&admin).await {
            if cluster.has_ended(0) || begin.elapsed() > READY_WITHIN {
                return Err(format!("the node is not ready:\n{}", cluster.node_log(0)));
            }
            tokio::time::sleep(POLL).await;
        }
    }
    Ok(begin.elapsed())
}

/// Registers the applications with these numbers.
async fn fill(edge: &str, numbers: Range<u64>) -> Result<(), String> {
    let next = Cell::new(numbers.start);
    let connections = (0..FILLING).map(|_| async {
        let mut connection = None;
        while next.get() < numbers.end {
            create_resource(edge, &mut connection, &registration(edge, next.replace(next.get() + 1))).await?;
        }
        Ok::<_, String>(())
    });
    try_join_all(connections).await.map(drop)
}

/// Returns the request that registers application `n`. Every application has a searchString; only the first `HITS`
/// match the search.
fn registration(host: &str, n: u64) -> String {
    let term = if n < HITS { "wanted".to_owned() } else { format!("group{}", n % 1_000) };
    let end = "</m2m:application>";
    let strings =
        format!("<m2m:searchStrings><m2m:searchString>{term}</m2m:searchString></m2m:searchStrings>");
    let xml = body::application(&copies::name(n), Some(RIGHT)).replace(end, &format!("{strings}{end}"));
    post(host, "/m2m/applications", &xml)
}

async fn median_discovery(edge: &str) -> Result<Duration, String> {
    let mut times = Vec::new();
    for _ in 0..DISCOVERIES {
        let begin = Instant::now();
        discover(edge).await?;
        times.push(begin.elapsed());
    }
    times.sort_unstable();
    Ok(times[DISCOVERIES / 2])
}

/// Checks that discovery finds the first applications, and that the last application exists.
async fn check(edge: &str, size: u64) -> Result<(), String> {
    discover(edge).await?;
    get(edge, &format!("/m2m/applications/{}", copies::name(size - 1)), "searchString").await
}

async fn discover(edge: &str) -> Result<(), String> {
    get(edge, "/m2m/discovery?searchString=wanted", &format!("matchSize>{HITS}<")).await
}

async fn get(edge: &str, target: &str, expected: &str) -> Result<(), String> {
    let request =
        format!("GET {target} HTTP/1.1\r\nhost: {edge}\r\nfrom: {OWNER}\r\naccept: application/xml\r\n\r\n");
    match exchange(edge, &mut None, request.as_bytes()).await? {
        (200, body) if body.contains(expected) => Ok(()),
        (status, body) => Err(format!("GET {target}: {status} {body}")),
    }
}

/// Returns the total size of the files below a path, ignoring files that are deleted during the scan.
fn bytes_below(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| bytes_below(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}

fn text(error: std::io::Error) -> String {
    error.to_string()
}
