//! The state shared by requests, the streams to nodes (`NodeLink`) and the task that follows the shard map.

use super::AdmissionRefusals;
use crate::{
    Config, RequestError, TransportError,
    admission::{AdmissionLimiter, Capacity},
    endpoint,
    known_scls::KnownScls,
    link::NodeLink,
    map::{Map, Member},
    session::ClientSessions,
    target::RequestTarget,
    timeouts,
};
use banyan_model::placement::{NodeId, ShardId};
use parking_lot::{Mutex, RwLock};
use std::{collections::HashMap, sync::Arc};
use tokio::{
    sync::{Semaphore, watch},
    time::Instant,
};
use tonic::transport::Channel;

/// Fan-out queries may use at most `in_flight_max` divided by this number, so that a cluster can have more shards than
/// that limit.
const FAN_OUT_DIVISOR: usize = 4;
/// Maximum number of watches that open concurrently. When an edge stops, all its clients reconnect to the other edges
/// at the same time, and a node that handles them all together responds to none in time.
const OBSERVERS_OPENING_MAX: usize = 16;
/// Number of bytes that a node may send on one watch before the client reads them.
const OBSERVER_WINDOW_BYTES: u32 = 64 << 10;
/// The maximum HTTP/2 window size.
const CONNECTION_WINDOW_MAX: u32 = (1 << 31) - 1;

/// State shared by requests, the streams to nodes and the task that follows the shard map.
pub(crate) struct ClientState {
    pub(super) config: Config,
    pub(super) map: watch::Sender<Option<Arc<Map>>>,
    pub(crate) history: RwLock<crate::failover::History>,
    pub(super) links: RwLock<HashMap<NodeId, Arc<NodeLink>>>,
    leaders: Mutex<HashMap<ShardId, NodeId>>,
    /// The address and channel of each node, shared by all watch streams.
    observer_channels: Mutex<HashMap<NodeId, (String, Channel)>>,
    pub(crate) observers_opening: Semaphore,
    /// For each shard, when a replica was last queried for the leader because the known leader was unresponsive.
    leader_checks: Mutex<HashMap<ShardId, Instant>>,
    pub(super) sessions: ClientSessions,
    /// Admission limiter keyed by subtree, so that a busy subtree leaves capacity for the others.
    pub(super) limiter: Arc<AdmissionLimiter<RequestTarget>>,
    /// Per-shard admission limiters, which are lowered while the shard leader is overloaded.
    shard_limiters: Mutex<HashMap<ShardId, Arc<AdmissionLimiter<RequestTarget>>>>,
    pub(super) refused: Arc<AdmissionRefusals>,
    pub(super) known_scls: KnownScls,
    /// See [`Client::failure`].
    pub(super) failure: watch::Sender<String>,
    /// Permits for fan-out queries. Further queries wait.
    pub(super) all_shards: Semaphore,
}

impl ClientState {
    pub(super) fn new(config: Config) -> ClientState {
        ClientState {
            map: watch::Sender::new(None),
            history: RwLock::default(),
            links: RwLock::default(),
            leaders: Mutex::default(),
            observer_channels: Mutex::default(),
            observers_opening: Semaphore::new(OBSERVERS_OPENING_MAX),
            leader_checks: Mutex::default(),
            sessions: ClientSessions::default(),
            limiter: AdmissionLimiter::new(Capacity {
                places: config.in_flight_max,
                places_each: usize::MAX,
                bytes: config.in_flight_bytes_max,
            }),
            shard_limiters: Mutex::default(),
            refused: Arc::default(),
            known_scls: KnownScls::default(),
            failure: watch::Sender::default(),
            all_shards: Semaphore::new((config.in_flight_max / FAN_OUT_DIVISOR).max(1)),
            config,
        }
    }

    pub(super) fn shard_limiter(&self, shard: ShardId) -> Arc<AdmissionLimiter<RequestTarget>> {
        let new = || AdmissionLimiter::new(Capacity::places(self.config.in_flight_max));
        self.shard_limiters.lock().entry(shard).or_insert_with(new).clone()
    }

    pub(crate) fn map(&self) -> Option<Arc<Map>> {
        self.map.borrow().clone()
    }

    pub(crate) fn link(&self, node: NodeId) -> Option<Arc<NodeLink>> {
        self.links.read().get(&node).cloned()
    }

    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        self.links.read().get(&node).is_some_and(|link| link.is_up())
    }

    pub(crate) fn leader(&self, shard: ShardId) -> Option<NodeId> {
        self.leaders.lock().get(&shard).copied()
    }

    pub(crate) fn set_leader(&self, shard: ShardId, node: NodeId) {
        self.leaders.lock().insert(shard, node);
    }

    pub(crate) fn remove_leader(&self, shard: ShardId, node: NodeId) {
        let mut leaders = self.leaders.lock();
        if leaders.get(&shard) == Some(&node) {
            leaders.remove(&shard);
        }
    }

    pub(crate) fn forget_leader(&self, shard: ShardId) {
        self.leaders.lock().remove(&shard);
    }

    /// Returns the lazily connected channel for watches on a node.
    pub(crate) fn observer_channel(&self, node: NodeId) -> Result<Channel, TransportError> {
        let map = self.map();
        let member = map.as_ref().and_then(|map| map.members.get(&node));
        let Some(Member { address, .. }) = member else {
            return Err(TransportError::Address(format!("node {node}")));
        };
        let mut channels = self.observer_channels.lock();
        if let Some((known, channel)) = channels.get(&node)
            && known == address
        {
            return Ok(channel.clone());
        }
        let endpoint = endpoint(address, self.config.tls.as_ref())?;
        // A slow reader blocks only its own stream window.
        let endpoint = endpoint
            .initial_stream_window_size(OBSERVER_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_MAX);
        let channel = endpoint.connect_lazy();
        channels.insert(node, (address.clone(), channel.clone()));
        Ok(channel)
    }

    pub(crate) fn remove_observer_channel(&self, node: NodeId) {
        self.observer_channels.lock().remove(&node);
    }

    /// Returns true at most once per [`timeouts::LEADER_CHECK`] for all requests that wait for the shard's unresponsive
    /// leader.
    pub(crate) fn may_check_leader(&self, shard: ShardId) -> bool {
        let now = Instant::now();
        let mut checks = self.leader_checks.lock();
        let is_due = checks.get(&shard).is_none_or(|last| now - *last >= timeouts::LEADER_CHECK);
        if is_due {
            checks.insert(shard, now);
        }
        is_due
    }

    /// Publishes a newer map: opens streams to new members, and closes those of members that left or changed their
    /// address.
    pub(super) fn publish(&self, map: Map, history: crate::failover::History) {
        *self.history.write() = history;
        let mut links = self.links.write();
        links.retain(|node, link| map.members.get(node).is_some_and(|member| member.address == link.address));
        for (node, member) in &map.members {
            links.entry(*node).or_insert_with(|| {
                // Twice the limit, because abandoned requests stay in the queue until the stream makes progress.
                let queue_max = 2 * self.config.in_flight_max;
                Arc::new(NodeLink::new(member.address.clone(), self.config.tls.clone(), queue_max))
            });
        }
        drop(links);
        tracing::info!(epoch = map.shards.epoch, members = map.members.len(), "received a new cluster map");
        self.map.send_replace(Some(Arc::new(map)));
    }

    /// Returns the shard that owns `target`. Waits for the first map if necessary.
    pub(crate) async fn shard(
        &self,
        target: RequestTarget,
        deadline: Instant,
    ) -> Result<ShardId, RequestError> {
        let unavailable = |why| RequestError::Unavailable { why, retry_after: timeouts::RETRY_AFTER };
        let find = |map: &Map| target.shard(map).map(|shard| shard.id).ok_or(unavailable("no such shard"));
        if let Some(map) = &*self.map.borrow() {
            return find(map);
        }
        let mut maps = self.map.subscribe();
        let first = timeouts::prerequisite(deadline, maps.wait_for(Option::is_some)).await;
        let map =
            first.and_then(Result::ok).and_then(|map| map.clone()).ok_or(unavailable("no cluster map"))?;
        find(&map)
    }
}
