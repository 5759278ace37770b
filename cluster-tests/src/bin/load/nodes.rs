//! `load compare nodes`: many real nodes on one machine. The nodes join three initial members, idle, lose the leader of
//! the metadata group, and then all restart.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use banyan_proto::v1::{DirectoryState, NodeStatus};
use futures_util::future::join_all;
use tokio::time::sleep;

use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::process::{cpu_time, resident_bytes};

const INITIAL_MEMBERS: usize = 3;
/// The product's default.
const LEADER_RETURN_MS: u64 = 10_000;
/// Time after the last replica move for leadership to return to the preferred nodes and for shards to sleep.
const SETTLE: Duration = Duration::from_secs(25);
const PHASE_MAX: Duration = Duration::from_secs(300);

/// Measures all phases and prints the table.
///
/// # Errors
/// A phase times out, or a node does not respond.
pub(crate) async fn run(dir: &Path, duration: Duration, nodes: usize, shards: u64) -> Result<(), String> {
    let config = Config {
        nodes: INITIAL_MEMBERS,
        spares: nodes.saturating_sub(INITIAL_MEMBERS),
        edges: 1,
        shards,
        leader_return_ms: LEADER_RETURN_MS,
        folder: Some(dir.join("nodes")),
        log: "warn".to_owned(),
        ..Config::default()
    };
    let mut cluster = Cluster::start(binaries::build(), config).await;
    println!("| {nodes} nodes, {shards} empty shards | |\n| --- | --- |");
    let row = |what: &str, time: Duration| println!("| {what} | {:.2} s |", time.as_secs_f64());

    let begin = Instant::now();
    (INITIAL_MEMBERS..nodes).for_each(|node| cluster.start_node(node));
    cluster.wait_ready().await;
    row("all have joined and are ready", begin.elapsed());
    while !cluster.directory().await.is_some_and(|directory| is_spread(&directory)) {
        pause(begin, Duration::from_millis(500), "the shards are still not balanced").await?;
    }
    row("shards are spread evenly", begin.elapsed());

    sleep(SETTLE).await;
    let statuses = join_all((0..nodes).map(|node| cluster.status(node))).await;
    let statuses: Vec<NodeStatus> = statuses.into_iter().collect::<Result<_, _>>().map_err(text)?;
    let leader = statuses.iter().position(|status| led(status).any(|group| group == 0));
    let leader = leader.ok_or("the metadata group has no leader")?;
    rest(&cluster, leader, duration).await?;

    let begin = Instant::now();
    let lines = cluster.ctl(&["status"], 0).await?.lines().count();
    row(&format!("`ctl status`, {lines} lines"), begin.elapsed());

    let groups = led(&statuses[leader]).count();
    let what = format!("new leaders for the {groups} groups of the directory's killed leader");
    row(&what, kill(&mut cluster, leader, &statuses).await?);

    cluster.kill_all();
    let begin = Instant::now();
    cluster.start_all();
    (INITIAL_MEMBERS..nodes).for_each(|node| cluster.start_node(node));
    cluster.wait_ready().await;
    row("all are ready after all were killed", begin.elapsed());
    Ok(())
}

/// Returns true if no shard is moving and the members' replica counts differ by at most one.
fn is_spread(directory: &DirectoryState) -> bool {
    let placed = || directory.shards.iter().chain(&directory.keys);
    let mut replicas: BTreeMap<u64, usize> =
        directory.members.iter().map(|member| (member.node, 0)).collect();
    placed().flat_map(|shard| &shard.replicas).for_each(|node| *replicas.entry(*node).or_default() += 1);
    let most = replicas.values().copied().max().unwrap_or_default();
    placed().all(|shard| !shard.moving) && replicas.values().all(|count| count + 1 >= most)
}

/// Returns the groups that a node leads.
fn led(status: &NodeStatus) -> impl Iterator<Item = u64> {
    status.groups.iter().filter(|group| group.role == "Leader").map(|group| group.group)
}

/// Prints the cost of idle nodes. `leader` is the leader of the metadata group.
async fn rest(cluster: &Cluster, leader: usize, duration: Duration) -> Result<(), String> {
    let pids = cluster.node_pids();
    let cpu = || pids.iter().map(|pid| cpu_time(*pid).map_err(text)).collect::<Result<Vec<_>, _>>();
    let before = cpu()?;
    sleep(duration).await;
    let percent = |(after, before): (Duration, Duration)| (after - before).div_duration_f64(duration) * 100.0;
    let percents: Vec<f64> = cpu()?.into_iter().zip(before).map(percent).collect();
    let mut resident = 0;
    for pid in &pids {
        resident += resident_bytes(*pid).map_err(text)?;
    }
    let files = std::fs::read_dir(format!("/proc/{}/fd", pids[leader])).map_err(text)?;
    let is_socket = |file: &std::fs::DirEntry| {
        std::fs::read_link(file.path()).is_ok_and(|target| target.to_string_lossy().starts_with("socket:"))
    };
    println!("| an idle node | {:.2}% of a core |", percents.iter().sum::<f64>() / pids.len() as f64);
    println!("| memory of a node | {} MiB |", (resident / pids.len() as u64) >> 20);
    println!("| the directory's idle leader | {:.2}% of a core |", percents[leader]);
    println!("| its sockets | {} |", files.flatten().filter(is_socket).count());
    Ok(())
}

/// Kills a node, and returns the time until all groups that it led have new leaders.
async fn kill(cluster: &mut Cluster, node: usize, statuses: &[NodeStatus]) -> Result<Duration, String> {
    let mut orphans: BTreeSet<u64> = led(&statuses[node]).collect();
    let groups = statuses[node].groups.iter().filter(|group| orphans.contains(&group.group));
    let voters: BTreeSet<u64> = groups.flat_map(|group| group.voters.iter().copied()).collect();
    let is_voter = |at: &usize| statuses[*at].node.as_ref().is_some_and(|info| voters.contains(&info.node));
    let heirs: Vec<usize> = (0..statuses.len()).filter(|at| *at != node).filter(is_voter).collect();
    let begin = Instant::now();
    cluster.kill_node(node);
    while !orphans.is_empty() {
        pause(begin, Duration::from_millis(50), "some groups have no leader").await?;
        for status in join_all(heirs.iter().map(|heir| cluster.status(*heir))).await.iter().flatten() {
            orphans = &orphans - &led(status).collect();
        }
    }
    Ok(begin.elapsed())
}

/// Sleeps before the next poll, or fails if the phase has timed out.
async fn pause(begin: Instant, time: Duration, failure: &str) -> Result<(), String> {
    if begin.elapsed() > PHASE_MAX {
        return Err(format!("{failure} after {PHASE_MAX:?}"));
    }
    sleep(time).await;
    Ok(())
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
