//! Injects faults and repairs them after a while.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use banyan_model::placement::NodeId;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::StdRng;

use crate::node::Machine;
use crate::tree::{GROUP, NODES};
use crate::world::{World, between, ms};

/// Timeout for a membership change, regardless of other faults.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) type Machines = Arc<tokio::sync::Mutex<Vec<Machine>>>;

/// Injects a fault and repairs it. Some faults target the leader on purpose.
pub(crate) async fn one(world: World, machines: Machines, rng: Arc<Mutex<StdRng>>) {
    let (kind, victim, span, way) = {
        let mut rng = rng.lock();
        let leader = world.leader().filter(|_| rng.random_ratio(2, 3)).map(|node| node.id);
        let victim = leader.unwrap_or_else(|| NODES[rng.random_range(0..NODES.len())]);
        (rng.random_range(0..100), victim, between(&mut rng, ms(200), ms(4_000)), rng.random_range(0..3))
    };
    let others = NODES.into_iter().filter(|node| *node != victim);
    match kind {
        0..18 => {
            world.count("crash");
            crash(&world, &machines, &[victim], span).await;
        }
        18..32 => {
            world.count("crash of all");
            if way > 0 {
                // Inject it at a moment when the newest acknowledged write must be on disk. There may be no write for a
                // long time.
                let _ = tokio::time::timeout(ms(1_000), world.next_acknowledgement()).await;
            }
            crash(&world, &machines, &NODES, span / 2).await;
        }
        32..47 => {
            let Some(node) = world.node(victim) else { return };
            world.count("pause");
            node.member.pause();
            tokio::time::sleep(span).await;
            node.member.resume();
        }
        47..62 => {
            world.count("partition");
            let ways: Vec<_> = others.flat_map(|other| [(victim, other), (other, victim)]).collect();
            if way > 0 {
                // Inject it at a moment when only one node has the newest entry.
                let _ = tokio::time::timeout(ms(1_000), world.next_proposal()).await;
            }
            cut(&world, &ways, span + ms(1_000)).await;
        }
        62..77 => {
            world.count("one way cut");
            let other = NODES[(NODES.iter().position(|node| *node == victim).unwrap_or(0) + 1) % NODES.len()];
            let ways: Vec<_> = match way {
                0 => others.map(|other| (victim, other)).collect(),
                1 => others.map(|other| (other, victim)).collect(),
                _ => vec![(victim, other)],
            };
            cut(&world, &ways, span).await;
        }
        77..85 => {
            world.count("slow disk");
            world.slow_disk(victim, Some(ms(400)));
            tokio::time::sleep(span).await;
            world.slow_disk(victim, None);
        }
        85..90 => {
            let Some(node) = world.leader() else { return };
            world.count("leadership transfer");
            let groups = node.groups.clone();
            let member = node.member.clone();
            let to = others.clone().find(|other| *other != node.id).unwrap_or(victim);
            let handover = member
                .scope(async move { groups.hand_over(banyan_storage::GroupId(GROUP), to, ms(2_000)).await });
            // The node may be killed in the meantime.
            let _ = tokio::time::timeout(ms(3_000), handover).await;
        }
        90..95 => {
            world.count("change of members");
            let all = BTreeSet::from(NODES);
            members(&world, others.collect()).await;
            tokio::time::sleep(span).await;
            members(&world, all).await;
        }
        _ => {
            world.count("idleness");
            let span = span + ms(2_500);
            world.idle_for(span);
            tokio::time::sleep(span).await;
            if world.nodes().iter().any(|node| node.group.is_asleep()) {
                world.count("sleep");
            }
        }
    }
}

async fn crash(world: &World, machines: &Machines, victims: &[NodeId], span: Duration) {
    let mut machines = machines.lock().await;
    let of = |id: &NodeId| NODES.iter().position(|node| node == id).expect("one of the nodes");
    for victim in victims {
        machines[of(victim)].crash(world);
    }
    tokio::time::sleep(span).await;
    for victim in victims {
        machines[of(victim)].start(world).await;
    }
}

/// Makes these nodes the voters, even if the leader changes.
async fn members(world: &World, voters: BTreeSet<NodeId>) {
    let start = tokio::time::Instant::now();
    loop {
        if let Some(leader) = world.leader() {
            let group = leader.group.clone();
            let voters = voters.clone();
            let change = leader.member.scope(async move {
                // A voter must be a learner first; a member that is either already does not become a learner again.
                let status = group.status();
                for new in voters.iter().filter(|voter| !status.voters.contains(voter)) {
                    group.add_learner(*new).await?;
                }
                group.change_voters(voters).await
            });
            // The leader may be killed, and the change may have happened nevertheless, so repeat the request.
            let changed = tokio::time::timeout(ms(3_000), change).await;
            if let Ok(Ok(())) = changed {
                return;
            }
            if start.elapsed() > MEMBERSHIP_TIMEOUT {
                let status: Vec<_> = world.nodes().iter().map(|node| node.group.status()).collect();
                panic!("the membership change timed out: {changed:?} {status:?}");
            }
        }
        tokio::time::sleep(ms(100)).await;
    }
}

async fn cut(world: &World, ways: &[(NodeId, NodeId)], span: Duration) {
    world.cut(ways);
    tokio::time::sleep(span).await;
    world.heal(ways);
}
