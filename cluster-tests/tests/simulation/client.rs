//! A simulated client: a session whose requests have ids. It sends each request to the leader, and retries with the
//! same id while the outcome is unknown.

use std::sync::Arc;
use std::time::{Duration, Instant as StdInstant};

use banyan_model::{Operation, RequestId, StatusCode, placement::NodeId};
use banyan_proto::convert;
use banyan_raft::{NotLeader, ProposeError};
use bytes::Bytes;
use cluster_tests::invariant::linear::{Action, Operation as Registered};
use cluster_tests::oracle::{Answer, Write};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::node::RunningNode;
use crate::tree::{
    LOG, NODES, REGISTERS, RING, command, create_instance, register, value_of, write_register,
};
use crate::world::{World, between, ms};

pub(crate) struct Client {
    number: u64,
    world: World,
    rng: StdRng,
    node: usize,
    sequence: u64,
    done: ClientHistory,
}

/// History of a client.
#[derive(Default)]
pub(crate) struct ClientHistory {
    /// Writes into the container that keeps all instances.
    pub(crate) writes: Vec<Write>,
    pub(crate) registers: Vec<Registered>,
    pub(crate) acknowledged: u64,
    pub(crate) unknown: u64,
    pub(crate) reads: u64,
}

impl Client {
    pub(crate) fn new(number: u64, world: &World) -> Client {
        let mut rng = world.rng(1_000 + number);
        let node = rng.random_range(0..NODES.len());
        Client { number, world: world.clone(), rng, node, sequence: 0, done: ClientHistory::default() }
    }

    /// Sends requests sequentially until `until`.
    pub(crate) async fn work(mut self, until: Instant) -> ClientHistory {
        let start = StdInstant::now();
        while Instant::now() < until {
            tokio::time::sleep_until(self.world.idle_until()).await;
            tokio::time::sleep(between(&mut self.rng, ms(0), ms(160))).await;
            let content = format!("w{}-{}", self.number, self.sequence + 1);
            let name = REGISTERS[self.rng.random_range(0..REGISTERS.len())];
            let sent_at = self.world.elapsed();
            match self.rng.random_range(0..100) {
                0..35 => {
                    let is_done = self.execute(create_instance(LOG, &content)).await;
                    let answer = if is_done {
                        Answer::Acknowledged
                    } else {
                        Answer::Unknown("no response".to_owned())
                    };
                    let sent_at = start + sent_at;
                    let answered_at = start + self.world.elapsed();
                    self.done.writes.push(Write {
                        sequence: self.sequence,
                        content,
                        sent_at,
                        answered_at,
                        answer,
                    });
                }
                35..50 => {
                    self.execute(create_instance(RING, &content)).await;
                }
                50..70 => {
                    let is_done = self.execute(write_register(name, &content)).await;
                    self.remember(name, Action::Write(content), sent_at, is_done);
                }
                _ => {
                    if let Some(value) = self.read(name).await {
                        self.done.reads += 1;
                        self.remember(name, Action::Read(value), sent_at, true);
                    }
                }
            }
        }
        self.done
    }

    fn remember(&mut self, register: &str, action: Action, sent_at: Duration, is_done: bool) {
        let answered_at = is_done.then(|| self.world.elapsed());
        let register = register.to_owned();
        let client = self.number;
        self.done.registers.push(Registered { register, client, action, sent_at, answered_at });
    }

    /// Executes an operation. Returns false if the outcome is unknown.
    pub(crate) async fn execute(&mut self, operation: Operation) -> bool {
        self.sequence += 1;
        let id = RequestId { session: self.number + 1, sequence: self.sequence, acked_below: self.sequence };
        let until = Instant::now() + between(&mut self.rng, ms(3_000), ms(9_000));
        while Instant::now() < until {
            let at_ms = self.world.elapsed().as_millis() as u64;
            let attempt = between(&mut self.rng, ms(400), ms(5_500));
            let proposed = self.propose(command(id, at_ms, operation.clone()));
            let response = tokio::time::timeout(attempt, proposed).await.ok();
            self.world.trace((self.number, self.sequence, format!("{response:?}")));
            match response {
                Some(Ok(reply)) if is_success(reply.clone()) => {
                    self.done.acknowledged += 1;
                    return true;
                }
                // Every request is valid, so a rejection means that an earlier attempt was not deduplicated.
                Some(Ok(_)) => break,
                Some(Err(ProposeError::NotLeader { leader })) => self.switch_node(leader).await,
                Some(Err(ProposeError::Busy | ProposeError::Unknown | ProposeError::Stopped)) | None => {
                    self.switch_node(None).await;
                }
            }
        }
        self.done.unknown += 1;
        false
    }

    /// Switches to another node.
    async fn switch_node(&mut self, leader: Option<NodeId>) {
        let position = leader.and_then(|leader| NODES.iter().position(|node| *node == leader));
        self.node =
            position.filter(|position| *position != self.node).unwrap_or((self.node + 1) % NODES.len());
        tokio::time::sleep(between(&mut self.rng, ms(1), ms(60))).await;
    }

    /// Returns this client's node, after a simulated network delay.
    async fn arrive(&mut self) -> Option<Arc<RunningNode>> {
        tokio::time::sleep(between(&mut self.rng, ms(0), ms(3))).await;
        let node = self.world.node(NODES[self.node])?;
        node.member.runs().await.then_some(node)
    }

    async fn propose(&mut self, command: Bytes) -> Result<Bytes, ProposeError> {
        let Some(node) = self.arrive().await else { return Err(ProposeError::NotLeader { leader: None }) };
        let (sender, receiver) = oneshot::channel();
        node.member.enter(|| {
            node.group.propose(command, move |response| {
                // The receiver is gone if the attempt took too long.
                let _ = sender.send(response);
            });
        });
        self.world.proposes();
        let response = receiver.await.unwrap_or(Err(ProposeError::Unknown));
        if response.is_ok() {
            self.world.acknowledges();
        }
        tokio::time::sleep(between(&mut self.rng, ms(0), ms(3))).await;
        response
    }

    /// Reads a register under the leader's lease. `None` if there was no response.
    async fn read(&mut self, name: &str) -> Option<Option<String>> {
        // Writes drive a client away from a deposed leader, which must get reads too.
        if self.rng.random_ratio(1, 4) {
            self.switch_node(None).await;
        }
        for _ in 0..20 {
            let attempt = between(&mut self.rng, ms(200), ms(2_000));
            let read = tokio::time::timeout(attempt, self.read_once(name)).await.ok();
            self.world.trace((self.number, name, format!("{read:?}")));
            match read {
                Some(Ok(value)) => return Some(value),
                Some(Err(NotLeader { leader })) => self.switch_node(leader).await,
                None => self.switch_node(None).await,
            }
        }
        None
    }

    async fn read_once(&mut self, name: &str) -> Result<Option<String>, NotLeader> {
        let node = self.arrive().await.ok_or(NotLeader { leader: None })?;
        let group = node.group.clone();
        node.member.scope(async move { group.wake().await }).await;
        let read = node.member.enter(|| {
            node.group.serves_reads()?;
            let resource = node.tree.resource(&register(name)).expect("the state can be read");
            Ok(value_of(&resource.expect("the register was created during setup")))
        });
        tokio::time::sleep(between(&mut self.rng, ms(0), ms(3))).await;
        read
    }
}

fn is_success(reply: Bytes) -> bool {
    // An empty reply comes from a planted bug.
    let status = |reply| convert::response_from_bytes(reply).expect("a response").status;
    reply.is_empty() || matches!(status(reply), StatusCode::Ok | StatusCode::Created)
}
