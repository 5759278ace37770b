//! `banyan node`: a cluster member, assembled from its components.
//!
//! Startup order: the store (with the node's identity), the Raft groups, the metadata group, the shards, the ports.
//! Shutdown order: report not ready, finish deliveries, transfer leaderships, close streams, stop replicas, close the
//! store.

mod condition;
mod disk;
mod links;
mod metrics;
mod time;

use crate::{
    admin,
    backup::{Backups, NodeParts},
    config::{Arguments, ConfigError, ValidConfig},
    delivery::Delivery,
    devices::Devices,
    directory::{self, Directory, DirectoryError, RestoreOptions, View},
    handover,
    request::{RequestRouter, RightsCache},
    rpc,
    security::Keys,
    subtree::Shards,
};
use banyan_backup::{Part, RestorePoint};
use banyan_client::{Client, Tls};
use banyan_model::placement::{
    MergeProgress, MergeStep, NodeId, Shard, ShardId, SlotHistogram, SplitProgress, SplitStep,
};
use banyan_net::tls::{Certificates, ClientFiles, KeyFiles, ReloadingTls};
use banyan_program::{output, signals};
use banyan_proto::v1;
use banyan_raft::{Group, Groups, Links};
use banyan_storage::{DiskHealth, Fatal, KeyRange, OpenError, Store};
use bytes::Bytes;
use condition::NodeMonitor;
use futures_util::{
    FutureExt,
    future::{BoxFuture, join},
};
use std::{
    convert::Infallible,
    error::Error,
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    net::TcpListener,
    sync::{oneshot, watch},
    task::{JoinHandle, JoinSet},
    time::{sleep, timeout},
};

/// Key under which the store keeps the node's ID.
const NODE: &str = "node/id";
/// Interval for checking whether every shard keeps its quorum without this node.
const QUORUM_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Time to wait for a new leader of the metadata group, which decides whether this node may stop.
const STOP_PERMISSION_TIMEOUT: Duration = Duration::from_secs(5);
/// Shutdown timeout for deliveries in flight.
const DELIVERY_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Shutdown timeout for shipping the last log entries.
const SHIPPING_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Shutdown timeout for requests in flight.
const STREAM_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Shutdown timeout for replicas, which never stop if the disk hangs.
const REPLICA_STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Shutdown timeout for open connections to the admin port.
const ADMIN_DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Reason why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The settings are invalid.
    #[error("invalid configuration")]
    Config(#[from] ConfigError),
    /// The data directory could not be opened.
    #[error("failed to open the data directory")]
    Open(#[from] OpenError),
    /// The first write to the data directory failed.
    #[error("failed to write to the data directory")]
    Storage(#[from] Fatal),
    /// The stored ID of this node is unreadable.
    #[error("the node ID in the data directory is corrupt")]
    Identity,
    /// A port could not be bound.
    #[error("failed to listen on {address}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The metadata group could not be opened.
    #[error("failed to open the metadata group")]
    Directory(#[from] DirectoryError),
    /// TLS for the key handover port could not be set up.
    #[error("failed to set up TLS for the key handover port")]
    Handover(#[from] banyan_net::tls::TlsError),
    /// The client for the other nodes could not be set up.
    #[error("failed to set up the client for the other nodes")]
    Client(#[from] banyan_client::ConfigError),
    /// The thread that writes the audit log could not be started.
    #[error("failed to start the audit log thread")]
    Audit(#[source] io::Error),
    /// The runtime is shutting down.
    #[error("interrupted")]
    Interrupted,
}

/// Reason why a running node had to stop.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// `--ready` found that the running node is not ready.
    #[error("not ready")]
    NotReady(#[from] banyan_http::ready::NotReady),
    /// The node did not start.
    #[error("failed to start the node")]
    Start(#[from] StartError),
    /// Storage failed and rejects all further operations.
    #[error("storage failed")]
    Storage(#[from] Fatal),
    /// The metadata group stopped.
    #[error("the metadata group failed")]
    Directory(#[from] DirectoryError),
    /// The gRPC port stopped serving.
    #[error("the gRPC server failed")]
    Serve(#[from] rpc::ServeError),
    /// A task of the node panicked or exited unexpectedly.
    #[error("a node task exited unexpectedly: {0}")]
    Part(String),
    /// Signal handlers could not be installed.
    #[error("failed to install signal handlers")]
    Signal(#[source] io::Error),
    /// Standard output cannot be written.
    #[error("failed to write to standard output")]
    Print(#[source] io::Error),
}

/// Addresses that a node listens on, with the actual port numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Addresses {
    /// gRPC.
    pub rpc: SocketAddr,
    /// The admin HTTP port.
    pub admin: Option<SocketAddr>,
    /// The key handover port.
    pub handover: Option<SocketAddr>,
}

/// A running cluster member.
pub struct Node {
    addresses: Addresses,
    step_down_timeout: Duration,
    majority_wait: Duration,
    tls: Option<Tls>,
    directory: Directory,
    store: Store,
    groups: Arc<Groups>,
    shards: Shards,
    router: RequestRouter,
    keys: Keys,
    condition: Arc<NodeMonitor>,
    /// True once the node reports not ready because it is stopping.
    draining: watch::Sender<bool>,
    /// True once the gRPC port closes.
    stopping: watch::Sender<bool>,
    /// True once the admin port closes.
    ending: watch::Sender<bool>,
    /// Tasks that must not exit before the node stops.
    parts: JoinSet<Result<(), RunError>>,
    delivery: JoinHandle<()>,
    /// Closes when the continuous backup has ended.
    shipped: oneshot::Receiver<()>,
    links: JoinHandle<()>,
    handover: Option<JoinHandle<()>>,
    admin: Option<JoinHandle<()>>,
}

/// Runs a node until a signal stops it.
///
/// # Errors
/// [`RunError`]: the process exits with a failure status.
pub fn run(arguments: Arguments) -> BoxFuture<'static, Result<(), RunError>> {
    Box::pin(run_until_signal(arguments))
}

async fn run_until_signal(arguments: Arguments) -> Result<(), RunError> {
    let Arguments { check, print_config, ready, .. } = arguments;
    let config = arguments.settings().map_err(StartError::from)?;
    if ready {
        return Ok(banyan_http::ready::ask(config.admin).await?);
    }
    if print_config {
        return output::print(config.to_file().map_err(StartError::from)?).map_err(RunError::Print);
    }
    let checked = config.check().map_err(StartError::from)?;
    if check {
        return output::print("settings are valid\n").map_err(RunError::Print);
    }
    let stop = signals::stop().map_err(RunError::Signal)?;
    Node::start(checked).await?.run(stop).await
}

/// Waits until every shard keeps its quorum without this node, or until `at_most` has passed.
async fn stay_while_needed(
    directory: &Directory,
    groups: &Groups,
    neighbours: &rpc::Remote,
    at_most: Duration,
) {
    let until = Instant::now() + at_most;
    let mut is_told = false;
    let mut unanswered_since = None;
    while Instant::now() < until {
        let may_stop = match directory.may_stop(neighbours).await {
            Ok(allowed) => allowed,
            Err(_) => unanswered_since.get_or_insert_with(Instant::now).elapsed() >= STOP_PERMISSION_TIMEOUT,
        };
        if may_stop && !is_needed(directory, groups) {
            return;
        }
        if !is_told {
            tracing::warn!("delaying shutdown because shards would lose their quorum without this node");
            is_told = true;
        }
        sleep(QUORUM_CHECK_INTERVAL).await;
    }
}

/// Returns true if a shard would lose its quorum without this node because another member is temporarily down.
fn is_needed(directory: &Directory, groups: &Groups) -> bool {
    let Some(view) = directory.views().borrow().clone() else { return false };
    let me = directory.node();
    view.placed().filter(|shard| shard.replicas.contains(&me)).any(|shard| {
        let others = shard.replicas.len() - 1;
        let up = shard.replicas.iter().filter(|node| **node != me && groups.is_up(**node)).count();
        let majority = shard.replicas.len() / 2 + 1;
        up < others && up + 1 == majority
    })
}

impl Node {
    /// Opens the store, binds the ports and starts the node. The node becomes ready later; see `/readyz`.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start(config: ValidConfig) -> Result<Node, StartError> {
        let store = open(&config.data, config.storage.clone()).await?;
        let store = reset_if_left_cluster(&config, store).await?;
        let listener = listen(config.listen).await?;
        Node::start_on(config, store, listener).await
    }

    /// Like [`Node::start`], with an open store and a bound port.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn start_on(
        config: ValidConfig,
        store: Store,
        listener: TcpListener,
    ) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(Node::assemble(config, store, listener))
    }

    async fn assemble(config: ValidConfig, store: Store, listener: TcpListener) -> Result<Node, StartError> {
        banyan_program::internal::register_node();
        let is_gateway = config.request.others_by.is_some();
        let ValidConfig { tls, .. } = config;
        let operator_listener = match config.admin {
            Some(address) => Some(listen(address).await?),
            None => None,
        };
        let mut certificates = Certificates::default();
        // A gateway's edge reports the certificates, on the same page of metrics.
        let reported_tls = tls.clone().filter(|_| !is_gateway);
        if let Some(Tls { ca: roots, certificate, key }) = reported_tls {
            certificates.add(
                "tls",
                KeyFiles { certificate, key },
                Some(ClientFiles { roots, revoked: None }),
            );
        }
        let handover = match config.handover {
            Some(handover::Config { listen: address, keys, clients }) => {
                certificates.add("keys", keys.clone(), Some(clients.clone()));
                let tls = ReloadingTls::read(keys, Some(clients))?;
                Some((listen(address).await?, tls, address))
            }
            None => None,
        };
        let addresses = Addresses {
            rpc: bound(&listener, config.listen)?,
            admin: operator_listener
                .as_ref()
                .zip(config.admin)
                .map(|(listener, address)| bound(listener, address))
                .transpose()?,
            handover: handover
                .as_ref()
                .map(|(listener, _, address)| bound(listener, *address))
                .transpose()?,
        };
        let id = identity(&store).await?;
        let links = Links::new(config.raft.link_queue_bytes_max);
        let log_index_bytes = crate::config::memory::log_index_bytes(config.memory_bytes, &config.raft);
        let groups = Groups::new(id, store.clone(), links.clone(), config.raft);
        let restore = RestoreOptions {
            until: config.restore_until,
            is_read_only: config.restore_read_only,
            lost_key: config.restore_lost_key,
        };
        let directory =
            Directory::open_with(config.directory, &restore, id, store.clone(), groups.clone()).await?;
        let client = Client::new(config.client)?;
        let rights = Arc::new(RightsCache::new(&config.request));
        let shards = Shards::new(config.subtree, groups.clone(), store.clone(), rights.clone());
        shards.gate().follow(directory.views());
        shards.cache_budget().set_bytes_max(crate::config::memory::read_cache_bytes(config.memory_bytes));
        banyan_net::resize_budget(
            shards.watch_budget(),
            crate::config::memory::watch_bytes(config.memory_bytes),
        );
        if let Some(bytes) = log_index_bytes {
            banyan_raft::internal::limit_log_index(&groups, bytes);
        }
        shards.imports().is_default.store(config.imports_messages, std::sync::atomic::Ordering::Relaxed);
        if let Some(quota) = config.subtree_bytes_max {
            shards.storage_limits().subtree_bytes_max.get_or_init(|| quota);
        }
        rights.connect(&shards, client.clone());
        let router = RequestRouter::new(config.request, shards.clone(), directory.views(), client.clone());
        rights.reach_out(&router);
        let keys = Keys::with_gate(config.keys, &store, groups.clone(), shards.gate().clone())
            .map_err(StartError::Audit)?;
        router.keep_keys(keys.clone());
        let backups = Backups::new(
            config.backup,
            NodeParts {
                store: store.clone(),
                groups: groups.clone(),
                directory: directory.clone(),
                shards: shards.clone(),
                keys: keys.clone(),
                router: router.clone(),
                client: client.clone(),
                tls: tls.clone(),
                halt: Box::new({
                    let parts = (directory.clone(), tls.clone());
                    move |group| {
                        let (directory, tls) = parts.clone();
                        Box::pin(async move { directory.halt(&rpc::Remote { tls }, group).await.ok() })
                    }
                }),
                scratch: config.data.join("restore.scratch"),
            },
        );
        let operated = client.clone();
        let indexed = client.clone();
        let positions = config.delivery.positions;
        let delivery = Delivery::new(config.delivery, shards.clone(), router.clone(), client);

        let [draining, stopping, ending] = [(); 3].map(|()| watch::Sender::new(false));
        let disk = watch::Sender::new(DiskHealth::Well);
        let condition = Arc::new(NodeMonitor {
            store: store.clone(),
            groups: groups.clone(),
            directory: directory.clone(),
            shards: shards.clone(),
            keys: keys.clone(),
            backups: backups.clone(),
            deliveries: delivery.counters(),
            troubles: delivery.failures(),
            edges: delivery.edges().count(),
            draining: draining.subscribe(),
            disk: disk.subscribe(),
            router: router.clone(),
            rights,
            certificates,
            metrics_groups_max: config.metrics_groups_max,
            memory_bytes: config.memory_bytes,
            started: Instant::now(),
        });
        let handover = handover.map(|(listener, tls, _)| {
            let keeper = Arc::new(operated.clone());
            crate::task::spawn(handover::serve(listener, tls, keeper, stopping.subscribe()))
        });
        let services = rpc::Services {
            desk: router.clone(),
            directory: directory.clone(),
            links: links.clone(),
            edges: delivery.edges(),
            operator: condition.clone(),
            client: operated,
        };
        let mut parts = JoinSet::new();
        crate::task::spawn_in(&mut parts, {
            let served =
                rpc::serve_all(listener, tls.clone(), services, Some(backups.clone()), stopping.subscribe());
            async move { Ok(served.await?) }
        });
        crate::task::spawn_in(&mut parts, {
            let directory = directory.clone();
            let neighbours = rpc::Remote { tls: tls.clone() };
            let starter =
                ReplicaStarter { shards: shards.clone(), keys: keys.clone(), backups: backups.clone() };
            async move {
                match directory.run(neighbours, starter).await {
                    Err(error) => Err(error.into()),
                }
            }
        });
        crate::task::spawn_in(&mut parts, wait_for_storage_failure(store.clone()));
        crate::task::spawn_in(&mut parts, {
            let looks = disk::monitor(store.clone(), groups.clone(), shards.clone(), directory.clone(), disk);
            async move { match looks.await {} }
        });
        crate::task::spawn_in(&mut parts, {
            let shards = shards.clone();
            let directory = directory.clone();
            let draining = draining.subscribe();
            async move {
                let backfill = |ending| {
                    links::backfill_index(shards.clone(), indexed.clone(), directory.clone(), ending)
                };
                shards.gate().run_while_open(draining, backfill).await;
                std::future::pending().await
            }
        });
        let confirming = time::keep_confirmed(directory.clone(), groups.clone(), tls.clone());
        crate::task::spawn_in(&mut parts, async move { match confirming.await {} });
        if is_gateway {
            let repairing = time::repair_gateway(shards.clone());
            crate::task::spawn_in(&mut parts, async move { match repairing.await {} });
        }
        let fencing = backups.clone().keep_fences();
        crate::task::spawn_in(&mut parts, async move { match fencing.await {} });
        let (shipping, shipped) = oneshot::channel();
        crate::task::spawn_in(&mut parts, {
            let backup = backups.run(draining.subscribe());
            async move {
                backup.await;
                drop(shipping);
                std::future::pending().await
            }
        });
        let links = crate::task::spawn(rpc::keep_linked(directory.clone(), links, tls.clone()));
        let delivery = crate::task::spawn({
            let draining = draining.subscribe();
            let shards = shards.clone();
            let devices = Devices { shards, router: router.clone(), edges: delivery.edges(), positions };
            async move {
                let tasks = |ending: watch::Receiver<bool>| {
                    // An earlier run may have taken signals that it has not served.
                    devices.shards.signal_queues();
                    join(delivery.run(ending.clone()), devices.run(ending)).map(drop)
                };
                devices.shards.gate().run_while_open(draining, tasks).await;
            }
        });
        let admin = operator_listener.map(|listener| {
            crate::task::spawn(admin::serve_as(
                config.metrics_name_binary,
                listener,
                condition.clone(),
                ending.subscribe(),
            ))
        });
        tracing::info!(node = %id, rpc = %addresses.rpc, admin = addresses.admin.map(display), "node started");
        Ok(Node {
            addresses,
            step_down_timeout: config.step_down_timeout,
            majority_wait: config.majority_wait,
            tls,
            directory,
            store,
            groups,
            shards,
            router,
            keys,
            condition,
            draining,
            stopping,
            ending,
            parts,
            delivery,
            shipped,
            links,
            handover,
            admin,
        })
    }

    /// Returns the addresses that the node listens on.
    pub fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// Returns the router for in-process requests.
    pub fn router(&self) -> RequestRouter {
        self.router.clone()
    }

    /// Returns this node's handle to the key group.
    pub fn keys(&self) -> Keys {
        self.keys.clone()
    }

    /// Returns the probe for readiness and metrics, which outlives the node.
    pub fn probe(&self) -> Arc<dyn admin::Probe> {
        self.condition.clone()
    }

    /// Returns a function that reports why this node is not ready, or `None` if it is ready. The function outlives the
    /// node.
    pub fn readiness(&self) -> impl Fn() -> Option<String> + Send + Sync + use<> {
        let condition = self.condition.clone();
        move || admin::Probe::not_ready(&*condition)
    }

    /// Serves until `shutdown` resolves, then shuts down gracefully.
    ///
    /// # Errors
    /// [`RunError`]: the node cannot continue; the process should exit.
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
        // `shutdown` need not be `Send`, so it cannot become a part of the boxed future (decision 48).
        let (request, requested) = oneshot::channel();
        let mut serving = self.serve_boxed(requested);
        tokio::select! {
            ended = &mut serving => return ended,
            () = shutdown => drop(request),
        }
        serving.await
    }

    fn serve_boxed(
        self,
        shutdown: oneshot::Receiver<Infallible>,
    ) -> BoxFuture<'static, Result<(), RunError>> {
        Box::pin(self.serve(shutdown))
    }

    /// Serves until the sender of `shutdown` is dropped.
    async fn serve(mut self, shutdown: oneshot::Receiver<Infallible>) -> Result<(), RunError> {
        let directory = self.directory.clone();
        let groups = Arc::clone(&self.groups);
        let wait = self.majority_wait;
        let neighbours = rpc::Remote { tls: self.tls.clone() };
        let stop_request = async move {
            let Err(_) = shutdown.await;
            stay_while_needed(&directory, &groups, &neighbours, wait).await;
        };
        tokio::select! {
            () = stop_request => {}
            Some(ended) = self.parts.join_next() => return Err(match ended {
                Ok(Ok(())) => RunError::Part("no shutdown was requested".to_owned()),
                Ok(Err(error)) => error,
                Err(panic) => RunError::Part(panic.to_string()),
            }),
        }
        self.stop().await
    }

    async fn stop(mut self) -> Result<(), RunError> {
        tracing::info!("node stopping");
        self.draining.send_replace(true);
        if timeout(DELIVERY_DRAIN_TIMEOUT, &mut self.delivery).await.is_err() {
            tracing::debug!("aborting deliveries in flight; the next leader retries them");
            self.delivery.abort();
        }
        if timeout(SHIPPING_DRAIN_TIMEOUT, &mut self.shipped).await.is_err() {
            tracing::warn!("timed out shipping the logs during shutdown; the next leaders ship them");
        }
        // Without peers, no node could take over leadership.
        let groups_led = if self.condition.has_peers() {
            self.groups.step_down_all(self.step_down_timeout).await
        } else {
            0
        };
        if groups_led > 0 {
            tracing::warn!(
                groups = groups_led,
                "failed to transfer leadership of some groups before shutdown"
            );
        }
        self.stopping.send_replace(true);
        let server_ended = async {
            while let Some(ended) = self.parts.join_next().await {
                match ended {
                    // Only the gRPC server task exits without an error.
                    Ok(Ok(())) => return,
                    Ok(Err(error)) => {
                        tracing::warn!(error = &error as &dyn Error, "a node task failed during shutdown");
                    }
                    Err(panic) => tracing::error!(%panic, "a node task failed during shutdown"),
                }
            }
        };
        if timeout(STREAM_DRAIN_TIMEOUT, server_ended).await.is_err() {
            tracing::warn!("timed out waiting for requests in flight during shutdown");
        }
        self.links.abort();
        if let Some(handover) = &self.handover {
            handover.abort();
        }
        self.parts.shutdown().await;
        self.shards.stop().await;
        if timeout(REPLICA_STOP_TIMEOUT, self.groups.shutdown()).await.is_err() {
            tracing::warn!("timed out waiting for replicas to stop during shutdown");
        }
        let store = self.store.clone();
        let closed = tokio::task::spawn_blocking(move || store.close()).await;
        closed.map_err(|panic| RunError::Part(panic.to_string()))??;
        self.ending.send_replace(true);
        if let Some(mut admin) = self.admin.take()
            && timeout(ADMIN_DRAIN_TIMEOUT, &mut admin).await.is_err()
        {
            // A scraper's open connection must not keep the process alive.
            admin.abort();
        }
        tracing::info!("node stopped");
        Ok(())
    }
}

/// Opens the data directory on a blocking thread.
///
/// # Errors
/// [`StartError::Open`].
pub async fn open(data: &Path, config: banyan_storage::Config) -> Result<Store, StartError> {
    let data = data.to_owned();
    let opened = tokio::task::spawn_blocking(move || Store::open(&data, config)).await;
    Ok(opened.map_err(|_| StartError::Interrupted)??)
}

/// Clears the data directory of a node that restarts after it left its cluster gracefully, because the data is
/// obsolete.
async fn reset_if_left_cluster(config: &ValidConfig, store: Store) -> Result<Store, StartError> {
    let node = identity(&store).await?;
    let neighbours = rpc::Remote { tls: config.tls.clone() };
    if !directory::was_emptied(&config.directory, node, &store, &neighbours).await? {
        return Ok(store);
    }
    tracing::info!(%node, "clearing the data directory because this node left its cluster");
    let discarded = tokio::task::spawn_blocking(move || store.discard()).await;
    discarded.map_err(|_| StartError::Interrupted)??;
    open(&config.data, config.storage.clone()).await
}

/// Returns this node's ID, which is generated randomly with the data directory. A node that loses its data directory
/// comes back as a new node.
async fn identity(store: &Store) -> Result<NodeId, StartError> {
    if let Some(bytes) = store.meta(NODE) {
        let bytes: [u8; 8] = bytes.as_ref().try_into().map_err(|_| StartError::Identity)?;
        return Ok(NodeId(u64::from_be_bytes(bytes)));
    }
    let id = rand::random_range(1..=u64::MAX);
    let store = store.clone();
    let bytes = Bytes::copy_from_slice(&id.to_be_bytes());
    let result = tokio::task::spawn_blocking(move || store.put_meta(NODE, bytes)).await;
    result.map_err(|_| StartError::Interrupted)??;
    Ok(NodeId(id))
}

async fn listen(address: SocketAddr) -> Result<TcpListener, StartError> {
    TcpListener::bind(address).await.map_err(|source| StartError::Listen { address, source })
}

fn bound(listener: &TcpListener, address: SocketAddr) -> Result<SocketAddr, StartError> {
    listener.local_addr().map_err(|source| StartError::Listen { address, source })
}

/// Resolves when storage has failed.
async fn wait_for_storage_failure(store: Store) -> Result<(), RunError> {
    let mut fatal = store.fatal();
    let failure = fatal.wait_for(Option::is_some).await.ok().and_then(|failure| failure.clone());
    match failure {
        Some(failure) => Err(failure.into()),
        // A closed store reports no failure.
        None => std::future::pending().await,
    }
}

/// Starts shard replicas on behalf of the metadata group.
struct ReplicaStarter {
    shards: Shards,
    keys: Keys,
    backups: Arc<Backups>,
}

impl directory::Shards for ReplicaStarter {
    async fn start(&self, shard: &Shard, view: &View) -> Result<Group, Box<dyn Error + Send + Sync>> {
        Ok(self
            .shards
            .start_with(shard, Arc::new(view.map.scl.clone()), Arc::new(view.initial_scl()))
            .await?)
    }

    async fn load(&self, shard: &Shard, file: PathBuf) -> Result<(), Box<dyn Error + Send + Sync>> {
        match shard.id.0 {
            directory::KEYS_GROUP => Ok(self.keys.load(shard, file).await?),
            _ => Ok(self.shards.load(shard, file).await?),
        }
    }

    async fn replay(
        &self,
        shard: &Shard,
        view: &View,
        point: &Arc<RestorePoint>,
        part: &Part,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        self.backups.clone().complete_replica(shard.clone(), view, point.clone(), part.clone()).await
    }

    async fn start_keys(&self, _keys: &Shard) -> Result<Group, Box<dyn Error + Send + Sync>> {
        Ok(self.keys.start().await?)
    }

    fn is_awaited(&self, shard: &Shard) -> bool {
        self.shards.is_awaited(shard)
    }

    fn parted(&self) -> watch::Receiver<u64> {
        self.shards.parted()
    }

    async fn split(
        &self,
        shard: ShardId,
        step: SplitStep,
    ) -> Result<SplitProgress, Box<dyn Error + Send + Sync>> {
        let shard = self.shards.get(shard).ok_or("this node has no replica of the shard")?;
        Ok(shard.split(step).await?)
    }

    async fn merge(&self, shard: ShardId, step: MergeStep) -> Result<(), Box<dyn Error + Send + Sync>> {
        let shard = self.shards.get(shard).ok_or("this node has no replica of the shard")?;
        Ok(shard.merge(step).await.map(drop)?)
    }

    fn merge_progress(&self, shard: ShardId) -> MergeProgress {
        self.shards.get(shard).map_or_else(MergeProgress::default, |shard| shard.merge_progress())
    }

    fn own_records(&self, shard: ShardId) -> Vec<KeyRange> {
        self.shards.own_records(shard)
    }

    async fn measure(&self, shard: ShardId) -> Result<v1::Halves, Box<dyn Error + Send + Sync>> {
        let shards = self.shards.clone();
        let (bytes, share) = tokio::task::spawn_blocking(move || shards.measure(shard)).await??;
        Ok(halves(bytes, &share))
    }

    fn writes(&self, shard: ShardId) -> Option<v1::Halves> {
        self.shards.writes(shard).map(|(writes, share)| halves(writes, &share))
    }

    async fn stop(&self, shard: &Shard) -> Vec<KeyRange> {
        match shard.id.0 {
            directory::KEYS_GROUP => self.keys.end(),
            _ => self.shards.end(shard).await,
        }
    }
}

fn halves(amount: u64, share: &SlotHistogram) -> v1::Halves {
    let (middle, below_percent) = share.middle();
    v1::Halves { amount, middle: middle.0, below_percent }
}
