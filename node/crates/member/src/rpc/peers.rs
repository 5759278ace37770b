//! Maintains connections to peers. In each pair of nodes, the one with the lower ID connects.

use super::{MESSAGE_BYTES_MAX, raft_peer};
use crate::directory::Directory;
use banyan_client::{Tls, TransportError};
use banyan_model::placement::NodeId;
use banyan_program::backoff::Backoff;
use banyan_proto::v1::raft_peer_client::RaftPeerClient;
use banyan_raft::{FrameStream, Links};
use futures_util::{StreamExt, stream};
use std::{collections::BTreeMap, future::ready, sync::Arc, time::Duration};
use tokio::{
    sync::oneshot,
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, timeout},
};
use tonic::{Code, Status};

const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// Maximum reconnect delay; short, so that a returning peer can take part in an election.
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// Duration after which a connection counts as stable, which resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// Connects to every cluster member with a higher ID, and reconnects for as long as the future is polled.
pub async fn keep_linked(directory: Directory, links: Arc<Links>, tls: Option<Tls>) {
    let mut peers = directory.peers();
    let mut tasks = JoinSet::new();
    let mut dialled: BTreeMap<NodeId, (String, AbortHandle)> = BTreeMap::new();
    loop {
        let addresses = peers.borrow_and_update().clone();
        // If the peer has left or has a new address, aborting the task closes its connection.
        dialled.retain(|node, (address, task)| {
            let same = addresses.get(node) == Some(address);
            if !same {
                task.abort();
            }
            same
        });
        for (node, address) in addresses.into_iter().filter(|(node, _)| *node > directory.node()) {
            dialled.entry(node).or_insert_with(|| {
                let dial = Dial { directory: directory.clone(), links: links.clone(), tls: tls.clone() };
                let task = crate::task::spawn_in(&mut tasks, dial.keep(node, address.clone()));
                (address, task)
            });
        }
        while tasks.try_join_next().is_some() {}
        if peers.changed().await.is_err() {
            return;
        }
    }
}

/// Number of consecutive failures after which a warning is logged, once.
const FAILURES_BEFORE_WARNING: u32 = 3;

struct Dial {
    directory: Directory,
    links: Arc<Links>,
    tls: Option<Tls>,
}

#[derive(Debug, thiserror::Error)]
enum DialError {
    #[error("not reachable")]
    Transport(#[from] TransportError),
    #[error("{0}")]
    Status(String),
    /// The peer belongs to another cluster, was removed, or runs an incompatible release, so reconnecting does not
    /// help.
    #[error("rejected by the peer: {0}")]
    Refused(String),
    #[error("handshake timed out")]
    Timeout,
    #[error("the address belongs to node {0:016x}")]
    Another(u64),
}

impl From<Status> for DialError {
    fn from(status: Status) -> DialError {
        match status.code() {
            Code::FailedPrecondition => DialError::Refused(status.message().to_owned()),
            code => DialError::Status(format!("{code}: {}", status.message())),
        }
    }
}

impl Dial {
    async fn keep(self, node: NodeId, address: String) {
        let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
        let mut was_refused = false;
        let mut silent = 0_u32;
        loop {
            let start = Instant::now();
            match self.link(node, &address).await {
                // `link` has already logged the disconnect.
                Ok(()) => (was_refused, silent) = (false, FAILURES_BEFORE_WARNING),
                Err(error) => {
                    let refused = matches!(error, DialError::Refused(_));
                    let error = &error as &dyn std::error::Error;
                    silent = silent.saturating_add(1);
                    if refused && !was_refused {
                        tracing::warn!(peer = %node, address, error, "peer rejected the connection");
                    } else if silent == FAILURES_BEFORE_WARNING {
                        tracing::warn!(peer = %node, address, error, "peer is not reachable");
                    } else {
                        tracing::debug!(peer = %node, address, error, "failed to connect to peer");
                    }
                    was_refused = refused;
                }
            }
            if start.elapsed() >= STABLE_AFTER {
                backoff.succeeded();
            }
            sleep(backoff.failed(rand::random())).await;
        }
    }

    /// Connects and forwards frames until the connection closes.
    async fn link(&self, node: NodeId, address: &str) -> Result<(), DialError> {
        let channel = banyan_client::connect(address, self.tls.as_ref()).await?;
        // Frames are sent on the handshake's stream, but only after the peer has sent its Hello.
        let (linked, outgoing) = oneshot::channel::<FrameStream>();
        let outgoing = stream::once(outgoing).filter_map(|outgoing| ready(outgoing.ok())).flatten();
        let frames_out = stream::iter([raft_peer::greeting(&self.directory, Some(node))]).chain(outgoing);
        let mut client = RaftPeerClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let greeted = async {
            let mut frames = client.stream(frames_out).await?.into_inner();
            let peer = raft_peer::greeted(&self.directory, &mut frames).await?;
            Ok::<_, Status>((peer, frames))
        };
        let (peer, frames) =
            timeout(raft_peer::HELLO_TIMEOUT, greeted).await.map_err(|_| DialError::Timeout)??;
        if peer != node {
            return Err(DialError::Another(peer.0));
        }
        let link = self.links.attach(peer);
        if linked.send(link.outgoing).is_err() {
            return Err(DialError::Timeout);
        }
        tracing::info!(%peer, address, "connected to peer");
        raft_peer::receive(frames, link.incoming).await;
        tracing::warn!(%peer, address, "lost connection to peer");
        Ok(())
    }
}
