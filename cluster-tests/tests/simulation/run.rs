//! One run: initialize the cluster, inject faults, repair them, and check the result.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use banyan_model::placement::NodeId;
use banyan_storage::planted::{self, Bug};
use parking_lot::Mutex;
use rand::RngExt;
use tokio::time::Instant;

use crate::client::{Client, ClientHistory};
use crate::fault::{self, Machines};
use crate::network::keep_linked;
use crate::node::{Machine, RunningNode};
use crate::tree::{NODES, ReplicaContent, foundation};
use crate::world::{World, between, ms};
use crate::{fault_duration, judge};

const CLIENTS: u64 = 4;
/// Timeout for the replicas to converge after all faults are repaired.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(40);

/// Result of a run.
pub(crate) struct Report {
    pub(crate) verdict: Result<(), String>,
    /// Hash of all frames and replies with their times.
    pub(crate) hash: u64,
    pub(crate) steps: u64,
    acknowledged: u64,
    unknown: u64,
    reads: u64,
    faults: BTreeMap<&'static str, u64>,
    time: Duration,
}

/// Runs a seed; the same seed gives the same run.
pub(crate) fn run(seed: u64, bug: Option<Bug>) -> Report {
    planted::choose(bug);
    let dir = tempfile::tempdir().expect("a temporary directory");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("a runtime");
    let report = runtime.block_on(async {
        let world = World::new(seed);
        let (verdict, done) = play(&world, dir.path()).await;
        let (hash, steps) = world.traced();
        let sum = |count: fn(&ClientHistory) -> u64| done.iter().map(count).sum();
        let report = Report {
            verdict,
            hash,
            steps,
            acknowledged: sum(|done| done.acknowledged),
            unknown: sum(|done| done.unknown),
            reads: sum(|done| done.reads),
            faults: world.faults(),
            time: world.elapsed(),
        };
        world.end();
        report
    });
    drop(runtime);
    planted::choose(None);
    report
}

async fn play(world: &World, dir: &std::path::Path) -> (Result<(), String>, Vec<ClientHistory>) {
    let mut rng = world.rng(0);
    let mut machines = Vec::new();
    for id in NODES {
        let mut machine = Machine::new(id, dir.join(id.to_string()), world);
        std::fs::create_dir(dir.join(id.to_string())).expect("the directory is new");
        machine.start(world).await;
        machines.push(machine);
    }
    for (at, a) in NODES.iter().enumerate() {
        for b in &NODES[at + 1..] {
            tokio::spawn(keep_linked(world.clone(), *a, *b));
        }
    }
    for node in world.nodes() {
        let group = node.group.clone();
        let founded = node.member.scope(async move { group.found(BTreeSet::from(NODES)).await }).await;
        founded.expect("a new group");
    }
    let mut founder = Client::new(CLIENTS, world);
    for operation in foundation() {
        while !founder.execute(operation.clone()).await {}
    }

    let until = Instant::now() + fault_duration();
    let clients = (0..CLIENTS).map(|number| tokio::spawn(Client::new(number, world).work(until)));
    let clients: Vec<_> = clients.collect();
    let machines: Machines = Arc::new(tokio::sync::Mutex::new(machines));
    let chance = Arc::new(Mutex::new(world.rng(1)));
    let mut faults = Vec::new();
    while Instant::now() < until {
        tokio::time::sleep(between(&mut rng, ms(100), ms(1_500))).await;
        let fault = tokio::spawn(fault::one(world.clone(), machines.clone(), chance.clone()));
        if rng.random_ratio(1, 3) {
            // This fault continues during the next one.
            faults.push(fault);
        } else {
            fault.await.expect("a fault does not panic");
        }
    }
    for fault in faults {
        fault.await.expect("a fault does not panic");
    }
    let mut results = Vec::new();
    for client in clients {
        results.push(client.await.expect("a client does not panic"));
    }
    let verdict = match await_convergence(world).await {
        Ok(replicas) => judge::judge(&results, &replicas),
        Err(restless) => Err(restless),
    };
    (verdict, results)
}

/// Returns the content of the replicas once all have applied everything.
async fn await_convergence(world: &World) -> Result<Vec<(NodeId, ReplicaContent)>, String> {
    let deadline = Instant::now() + CONVERGENCE_TIMEOUT;
    loop {
        let nodes = world.nodes();
        if let Some(stopped) = nodes.iter().find_map(|node| node.group.status().stopped) {
            return Err(format!("a replica stopped: {stopped}"));
        }
        if nodes.len() == NODES.len() && has_converged(&nodes) {
            let stored = |node: &Arc<RunningNode>| {
                (node.id, node.member.enter(|| ReplicaContent::of(&node.state, &*node.tree.replica())))
            };
            return Ok(nodes.iter().map(stored).collect());
        }
        if Instant::now() > deadline {
            let up =
                |node: &Arc<RunningNode>| NODES.into_iter().filter(|peer| node.groups.is_up(*peer)).collect();
            let node_status = |node: &Arc<RunningNode>| (node.id, up(node), node.group.status());
            let status: Vec<(NodeId, Vec<NodeId>, _)> = nodes.iter().map(node_status).collect();
            return Err(format!("the nodes did not converge (node, links, status): {status:?}"));
        }
        tokio::time::sleep(ms(50)).await;
    }
}

fn has_converged(nodes: &[Arc<RunningNode>]) -> bool {
    let status: Vec<_> = nodes.iter().map(|node| node.group.status()).collect();
    let last = status[0].last_index;
    let has_leader = nodes.iter().any(|node| node.group.leadership().borrow().ready);
    let whole = |status: &banyan_raft::GroupStatus| {
        status.last_index == last && status.committed_index == last && status.applied_index == last
    };
    has_leader && status.iter().all(whole)
}

impl Report {
    /// Returns a one-line summary of many runs.
    pub(crate) fn sum(reports: &[Report]) -> String {
        let mut faults: BTreeMap<&str, u64> = BTreeMap::new();
        for (fault, count) in reports.iter().flat_map(|report| &report.faults) {
            *faults.entry(fault).or_default() += count;
        }
        let sum = |count: fn(&Report) -> u64| reports.iter().map(count).sum::<u64>();
        let time: Duration = reports.iter().map(|report| report.time).sum();
        format!(
            "{} seeds, {} steps, {time:?} of simulated time; writes acknowledged {}, unknown {}; reads {}; faults {faults:?}",
            reports.len(),
            sum(|report| report.steps),
            sum(|report| report.acknowledged),
            sum(|report| report.unknown),
            sum(|report| report.reads),
        )
    }
}

impl fmt::Debug for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Report::sum(std::slice::from_ref(self)))
    }
}
