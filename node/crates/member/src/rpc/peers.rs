//! Keeps connections to peers. Of two nodes, the one with the lower ID connects.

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

const PAUSE_MIN: Duration = Duration::from_millis(50);
/// Longest pause between attempts; short, so that a returning peer can take part in an election.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// Duration after which a connection counts as stable, so that the next pause is short again.
const SOUND_AFTER: Duration = Duration::from_secs(5);

/// Connects to every peer in the directory with a higher ID, and reconnects for as long as the future is polled.
pub async fn keep_linked(directory: Directory, links: Arc<Links>, tls: Option<Tls>) {
    let mut peers = directory.peers();
    let mut tasks = JoinSet::new();
    let mut dialled: BTreeMap<NodeId, (String, AbortHandle)> = BTreeMap::new();
    loop {
        let addresses = peers.borrow_and_update().clone();
        // The peer has left or has a new address: its connection ends with its task.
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

/// Number of consecutive failures after which one line is logged.
const SILENT_TO_TELL: u32 = 3;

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
    /// The peer belongs to another cluster, was removed, or runs an incompatible release: connecting again does not
    /// help.
    #[error("it refuses: {0}")]
    Refused(String),
    #[error("no answer in time")]
    Timeout,
    #[error("it is node {0:016x}")]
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
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        let mut was_refused = false;
        let mut silent = 0_u32;
        loop {
            let start = Instant::now();
            match self.link(node, &address).await {
                // The end of a connection is logged where it was made.
                Ok(()) => (was_refused, silent) = (false, SILENT_TO_TELL),
                Err(error) => {
                    let refused = matches!(error, DialError::Refused(_));
                    let error = &error as &dyn std::error::Error;
                    silent = silent.saturating_add(1);
                    if refused && !was_refused {
                        tracing::warn!(peer = %node, address, error, "peer refuses a link");
                    } else if silent == SILENT_TO_TELL {
                        tracing::warn!(peer = %node, address, error, "peer is not reachable");
                    } else {
                        tracing::debug!(peer = %node, address, error, "peer not linked");
                    }
                    was_refused = refused;
                }
            }
            if start.elapsed() >= SOUND_AFTER {
                backoff.succeeded();
            }
            sleep(backoff.failed(rand::random())).await;
        }
    }

    /// Connects and stays until the connection ends.
    async fn link(&self, node: NodeId, address: &str) -> Result<(), DialError> {
        let channel = banyan_client::connect(address, self.tls.as_ref()).await?;
        // Frames are sent on the stream of the greeting, but only after the other side has greeted, too.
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
            timeout(raft_peer::GREETING_TIMEOUT, greeted).await.map_err(|_| DialError::Timeout)??;
        if peer != node {
            return Err(DialError::Another(peer.0));
        }
        let link = self.links.attach(peer);
        if linked.send(link.outgoing).is_err() {
            return Err(DialError::Timeout);
        }
        tracing::info!(%peer, address, "linked to peer");
        raft_peer::receive(frames, link.incoming).await;
        tracing::warn!(%peer, address, "peer lost");
        Ok(())
    }
}
