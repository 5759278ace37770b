//! gRPC: the node's server port, and the streams that it opens to its peers.
//!
//! | service | clients | implementation |
//! | --- | --- | --- |
//! | Submit | nodes, edges | the request router; `Internal` submissions only from nodes |
//! | Observe | nodes, edges | the request router |
//! | RaftPeer | nodes | the connections of the Raft groups |
//! | Directory | nodes; Watch and the clocks: also edges | the metadata group |
//! | Egress | nodes, edges | the edges that dispatchers send through |
//! | ConnectedEdges | nodes, edges | the same edges, with their reports |
//! | LiveClients | nodes, edges | the MQTT broker, and the edges that it relays to |
//! | Admin | nodes; Status, Stored, Subscriptions and Explain: also edges | operator queries and commands |
//! | Backup | nodes | continuous backup, and restores into the running cluster |
//! | Failover | nodes | promotion, demotion, and the checks of the archive |
//! | TimeRepair | nodes | the leader of a shard whose time is ahead |
//! | Recovery | nodes | the metadata group, when members are permanently lost |
//!
//! The certificate determines the client's role (`role`). Without TLS, which requires an explicit flag, every client
//! counts as a node. Services only translate and forward requests; they make no decisions.
//!
//! Invariants: the number of requests in flight on a stream and the size of a message are limited; when the node stops,
//! streams stop accepting requests, respond to those already accepted, and close.

mod admin;
mod backup;
mod broker;
mod changes;
mod directory;
mod egress;
mod failover;
mod live;
mod neighbours;
mod observe;
mod peers;
mod raft_peer;
mod recovery;
mod role;
mod submit;
mod time_repair;
mod tls;

#[cfg(test)]
mod tests;

pub use admin::Operator;
pub use neighbours::Remote;
pub use peers::keep_linked;

use crate::{backup::Backups, broker::Broker, delivery::Edges, directory::Directory, request::RequestRouter};
use banyan_client::{Client, Tls};
use banyan_proto::v1::{
    admin_server::AdminServer, backup_server::BackupServer, broker_server::BrokerServer,
    connected_edges_server::ConnectedEdgesServer, directory_server::DirectoryServer,
    egress_server::EgressServer, failover_server::FailoverServer, live_clients_server::LiveClientsServer,
    observe_server::ObserveServer, raft_peer_server::RaftPeerServer, recovery_server::RecoveryServer,
    submit_server::SubmitServer, time_repair_server::TimeRepairServer,
};
use banyan_raft::Links;
use std::{io, sync::Arc, time::Duration};
use tokio::{
    net::TcpListener,
    sync::{Semaphore, watch},
};
use tonic::transport::{Server, server::TcpIncoming};

/// Newest version of the node-to-node protocol that this release supports.
const VERSION: u32 = 1;
/// Oldest supported version: that of the previous release, so that a cluster can run both. Peers with no version in
/// common are rejected.
const OLDEST_VERSION: u32 = 1;
/// Maximum size of a received message; far above a frame with one submission or entry of the largest size.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// The node components behind the services; cheap to clone.
#[derive(Clone)]
pub struct Services {
    /// Receives submissions.
    pub desk: RequestRouter,
    /// Handles requests to the metadata group.
    pub directory: Directory,
    /// Receives frames from peers.
    pub links: Arc<Links>,
    /// Registers edges that send deliveries.
    pub edges: Edges,
    /// Handles operator requests.
    pub operator: Arc<dyn Operator>,
    /// Forwards operators' requests about keys to the responsible node.
    pub client: Client,
}

/// Reason why the port cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The certificates are unusable.
    #[error("failed to set up TLS for the gRPC port")]
    Tls(#[from] banyan_net::tls::TlsError),
    /// The listener or the server failed.
    #[error("failed to serve the gRPC port")]
    Transport(#[from] tonic::transport::Error),
    /// The listener is unusable.
    #[error("the gRPC listener is unusable")]
    Listener(#[from] io::Error),
}

/// Serves on `listener` until `stopping` becomes true and every stream has closed. Does not encrypt if `tls` is `None`.
///
/// # Errors
/// [`ServeError`].
pub async fn serve(
    listener: TcpListener,
    tls: Option<Tls>,
    services: Services,
    stopping: watch::Receiver<bool>,
) -> Result<(), ServeError> {
    serve_all(listener, tls, services, None, stopping).await
}

/// Like [`serve`], with the services that the released [`Services`] cannot hold.
pub(crate) async fn serve_all(
    listener: TcpListener,
    tls: Option<Tls>,
    services: Services,
    backups: Option<Arc<Backups>>,
    stopping: watch::Receiver<bool>,
) -> Result<(), ServeError> {
    let Services { desk: router, directory, links, edges, operator, client } = services;
    let secure = tls.is_some();
    let guard = role::Guard { secure };
    let broker = Broker::new(router.clone());
    crate::task::spawn(broker.clone().run(stopping.clone()));
    let live =
        live::Service { broker: broker.clone(), client: client.clone(), guard, stopping: stopping.clone() };
    let broker = broker::Service { broker, guard, stopping: stopping.clone() };
    let observe = observe::Service { router: router.clone(), guard, stopping: stopping.clone() };
    let time_repair = time_repair::Service { router: router.clone(), guard };
    let submit = submit::Service { router, guard, stopping: stopping.clone() };
    let raft_peer =
        raft_peer::Service { directory: directory.clone(), links, guard, stopping: stopping.clone() };
    let failover = backups.clone().map(|backups| failover::Service {
        backups,
        client: client.clone(),
        directory: directory.clone(),
        neighbours: Remote { tls: tls.clone() },
        guard,
        stopping: stopping.clone(),
    });
    let copies = Arc::new(Semaphore::new(1));
    let admin = admin::Service {
        shards: submit.router.shards().clone(),
        operator,
        client,
        directory: directory.clone(),
        guard,
        copies,
        stopping: stopping.clone(),
    };
    let neighbours = Remote { tls: tls.clone() };
    let recovery = recovery::Service { directory: directory.clone(), neighbours, guard };
    let watched = directory::Service { directory, guard, stopping: stopping.clone() };
    let egress = egress::Service { edges, guard, stopping: stopping.clone() };
    let backup = backups.map(|backups| backup::Service { backups, guard, stopping: stopping.clone() });
    let server = Server::builder()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .add_service(SubmitServer::new(submit).max_decoding_message_size(MESSAGE_BYTES_MAX))
        .add_service(observe::Server(ObserveServer::new(observe)))
        .add_service(BrokerServer::new(broker).max_decoding_message_size(MESSAGE_BYTES_MAX))
        .add_service(LiveClientsServer::new(live))
        .add_service(RaftPeerServer::new(raft_peer).max_decoding_message_size(MESSAGE_BYTES_MAX))
        .add_service(DirectoryServer::new(watched))
        .add_service(EgressServer::new(egress.clone()))
        .add_service(ConnectedEdgesServer::new(egress))
        .add_service(TimeRepairServer::new(time_repair))
        .add_service(AdminServer::new(admin))
        .add_optional_service(backup.map(BackupServer::new))
        .add_optional_service(failover.map(FailoverServer::new))
        .add_service(RecoveryServer::new(recovery));
    match tls {
        None => {
            let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
            server.serve_with_incoming_shutdown(incoming, stopped(stopping)).await?;
        }
        Some(files) => {
            let incoming = tls::incoming(listener, files)?;
            server.serve_with_incoming_shutdown(incoming, stopped(stopping)).await?;
        }
    }
    Ok(())
}

/// Resolves once the value is `true`, or once the sender is dropped.
async fn stopped(mut stopping: watch::Receiver<bool>) {
    let _ = stopping.wait_for(|stopping| *stopping).await;
}
