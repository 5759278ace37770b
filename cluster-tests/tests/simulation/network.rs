//! Simulated connections between the nodes. While a connection is open, frames arrive complete and in order, with
//! delays that depend on the seed.
//!
//! Frames on a cut path are held back: they arrive late if the path is repaired soon, and are otherwise lost with the
//! connection. A node notices the crash of a peer either immediately or after a delay.

use banyan_model::placement::NodeId;
use banyan_proto::v1::RaftFrame;
use banyan_raft::simulation::SimulatedNode;
use bytes::Bytes;
use futures_util::StreamExt;
use prost::Message;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;

use crate::node::RunningNode;
use crate::world::{World, between, ms};

/// Keeps two nodes connected while they run and can communicate.
pub(crate) async fn keep_linked(world: World, a: NodeId, b: NodeId) {
    let mut rng = world.rng(a.0 << 8 | b.0);
    let open = || world.hears(a, b) && world.hears(b, a);
    loop {
        world.until(|| world.node(a).is_some() && world.node(b).is_some() && open()).await;
        tokio::time::sleep(between(&mut rng, ms(2), ms(60))).await;
        let (Some(at_a), Some(at_b)) = (world.node(a), world.node(b)) else { continue };
        if !open() {
            continue;
        }
        // A frozen node accepts no connection.
        if !at_a.member.runs().await || !at_b.member.runs().await {
            continue;
        }
        world.show(|| format!("link {a} {b}"));
        let pumps = link(&world, &at_a, &at_b, &mut rng);
        let dead = || at_a.member.is_gone() || at_b.member.is_gone();
        loop {
            world.until(|| dead() || !open()).await;
            if dead() {
                if rng.random() {
                    tokio::time::sleep(between(&mut rng, ms(1), ms(2_500))).await;
                }
                break;
            }
            let timeout = between(&mut rng, ms(500), ms(5_000));
            let healed = tokio::time::timeout(timeout, world.until(|| dead() || open())).await;
            if healed.is_err() {
                break;
            }
        }
        world.show(|| format!("link {a} {b} ends"));
        pumps.into_iter().for_each(|pump| pump.abort());
    }
}

fn link(
    world: &World,
    a: &Arc<RunningNode>,
    b: &Arc<RunningNode>,
    rng: &mut StdRng,
) -> [tokio::task::JoinHandle<()>; 2] {
    let at_a = a.member.enter(|| a.links.attach(b.id));
    let at_b = b.member.enter(|| b.links.attach(a.id));
    let a_out = NodeValue::new(&a.member, at_a.outgoing);
    let a_in = NodeValue::new(&a.member, at_a.incoming);
    let b_out = NodeValue::new(&b.member, at_b.outgoing);
    let b_in = NodeValue::new(&b.member, at_b.incoming);
    let mut rngs = [(); 2].map(|()| StdRng::seed_from_u64(rng.random())).into_iter();
    let mut pump = |from: NodeId, to: NodeId, outgoing, incoming| {
        let rng = rngs.next().expect("one generator per direction");
        tokio::spawn(pump(world.clone(), (from, to), outgoing, incoming, rng))
    };
    [pump(a.id, b.id, a_out, b_in), pump(b.id, a.id, b_out, a_in)]
}

/// Transfers frames in one direction until it is aborted.
async fn pump(
    world: World,
    (from, to): (NodeId, NodeId),
    mut outgoing: NodeValue<banyan_raft::FrameStream>,
    incoming: NodeValue<banyan_raft::FrameSink>,
    mut rng: StdRng,
) {
    while outgoing.member.runs().await
        && let Some(frame) = outgoing.get().next().await
    {
        // Delay some frames.
        let slowest = if rng.random_ratio(1, 50) { ms(80) } else { ms(3) };
        tokio::time::sleep(between(&mut rng, ms(0), slowest)).await;
        world.until(|| world.hears(from, to)).await;
        if !incoming.member.runs().await {
            break;
        }
        // Encode and decode the frame, as a real transport would.
        let bytes = Bytes::from(frame.encode_to_vec());
        world.trace((from, to, &bytes));
        let frame = RaftFrame::decode(bytes).expect("the frame was just encoded");
        world.show(|| format!("{from} -> {to} {:?}", frame.messages));
        if !incoming.member.enter(|| incoming.value().received(frame)) {
            break;
        }
    }
    // The task that maintains the connection drops both ends once it detects that the connection has failed.
    std::future::pending::<()>().await;
}

/// A value that belongs to a node but is held outside it. The value is dropped in the node's own context.
struct NodeValue<T> {
    member: SimulatedNode,
    value: Option<T>,
}

impl<T> NodeValue<T> {
    fn new(member: &SimulatedNode, value: T) -> NodeValue<T> {
        NodeValue { member: member.clone(), value: Some(value) }
    }

    fn get(&mut self) -> &mut T {
        self.value.as_mut().expect("only drop takes the value")
    }

    fn value(&self) -> &T {
        self.value.as_ref().expect("only drop takes the value")
    }
}

impl<T> Drop for NodeValue<T> {
    fn drop(&mut self) {
        let value = self.value.take();
        self.member.enter(|| drop(value));
    }
}
