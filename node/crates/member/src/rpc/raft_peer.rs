//! The Raft service between two nodes: the server side, and the handshake and frame handling of both sides.

use super::{OLDEST_VERSION, VERSION, role::Guard, stopped};
use crate::directory::Directory;
use banyan_model::placement::NodeId;
use banyan_proto::v1::{self, raft_peer_server::RaftPeer};
use banyan_raft::{FrameSink, Links};
use futures_util::{StreamExt, stream, stream::BoxStream};
use std::{ops::RangeInclusive, sync::Arc, time::Duration};
use tokio::{sync::watch, time::timeout};
use tonic::{Request, Response, Status, Streaming};

pub(super) const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Service {
    pub(super) directory: Directory,
    pub(super) links: Arc<Links>,
    pub(super) guard: Guard,
    pub(super) stopping: watch::Receiver<bool>,
}

#[tonic::async_trait]
impl RaftPeer for Service {
    type StreamStream = BoxStream<'static, Result<v1::RaftFrame, Status>>;

    async fn stream(
        &self,
        request: Request<Streaming<v1::RaftFrame>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        self.guard.node(&request)?;
        let mut frames = request.into_inner();
        let peer = greeted(&self.directory, &mut frames).await?;
        if peer >= self.directory.node() {
            return Err(Status::failed_precondition("the node with the lower ID must open the connection"));
        }
        let link = self.links.attach(peer);
        tracing::info!(%peer, "connected to peer");
        let stopping = self.stopping.clone();
        crate::task::spawn(async move {
            tokio::select! {
                () = receive(frames, link.incoming) => tracing::warn!(%peer, "lost connection to peer"),
                () = stopped(stopping) => {}
            }
        });
        let frames_out = stream::iter([greeting(&self.directory, None)]).chain(link.outgoing);
        Ok(Response::new(frames_out.map(Ok).boxed()))
    }
}

/// Returns the Hello frame that each side sends first. `to` is the node being dialed.
pub(super) fn greeting(directory: &Directory, to: Option<NodeId>) -> v1::RaftFrame {
    let hello = v1::Hello {
        cluster: directory.cluster(),
        node: directory.node().0,
        version: VERSION,
        oldest: OLDEST_VERSION,
        release: directory.info().version,
        to: to.map_or(0, |node| node.0),
    };
    v1::RaftFrame { hello: Some(hello), messages: Vec::new(), ..v1::RaftFrame::default() }
}

/// Reads the peer's Hello frame. Accepts only a node of the same cluster with a compatible protocol version.
pub(super) async fn greeted(
    directory: &Directory,
    frames: &mut Streaming<v1::RaftFrame>,
) -> Result<NodeId, Status> {
    let first = timeout(HELLO_TIMEOUT, frames.message())
        .await
        .map_err(|_| Status::deadline_exceeded("timed out waiting for the Hello frame"))??;
    let hello = first
        .and_then(|frame| frame.hello)
        .ok_or(Status::invalid_argument("the first frame must be Hello"))?;
    let cluster = directory.cluster();
    if cluster == 0 {
        return Err(Status::unavailable("the cluster is not initialized yet"));
    }
    if hello.cluster != cluster {
        let why = format!("cluster ID mismatch: expected {cluster:016x}, got {:016x}", hello.cluster);
        return Err(Status::failed_precondition(why));
    }
    let versions = OLDEST_VERSION..=VERSION;
    if common_version(&hello, &versions).is_none() {
        let v1::Hello { version, oldest, release, .. } = hello;
        let ours = directory.info().version;
        let first = versions.start();
        let last = versions.end();
        return Err(Status::failed_precondition(format!(
            "incompatible node protocol: release {release} supports versions {oldest} to {version}, release {ours} \
             supports {first} to {last}; upgrade through an intermediate release"
        )));
    }
    // Checked before the connection is registered, because a misdirected connection would replace a working one to the
    // same peer.
    if hello.to != 0 && hello.to != directory.node().0 {
        let why =
            format!("node ID mismatch: dialed {}, but this is node {}", NodeId(hello.to), directory.node());
        return Err(Status::failed_precondition(why));
    }
    if directory.is_removed(NodeId(hello.node)) {
        return Err(Status::failed_precondition("the node was removed from the cluster"));
    }
    if hello.node == 0 || hello.node == directory.node().0 {
        return Err(Status::failed_precondition("a node cannot connect to itself"));
    }
    Ok(NodeId(hello.node))
}

/// Returns the newest version that both sides support. While there is only one version, no other code needs the result.
fn common_version(theirs: &v1::Hello, ours: &RangeInclusive<u32>) -> Option<u32> {
    let oldest = if theirs.oldest == 0 { theirs.version } else { theirs.oldest };
    let newest = theirs.version.min(*ours.end());
    (newest >= oldest && ours.contains(&newest)).then_some(newest)
}

/// Forwards frames until either side closes the connection.
pub(super) async fn receive(mut frames: Streaming<v1::RaftFrame>, incoming: FrameSink) {
    loop {
        match frames.message().await {
            Ok(Some(frame)) => {
                if !incoming.received(frame) {
                    return;
                }
            }
            Ok(None) => return,
            Err(status) => return tracing::debug!(%status, "Raft stream from a peer failed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_use_the_newest_version_that_both_support() {
        for (theirs, ours, common) in [
            ((0, 1), 1..=1, Some(1)),
            ((1, 2), 1..=1, Some(1)),
            ((1, 2), 2..=3, Some(2)),
            ((2, 2), 1..=1, None),
            ((0, 2), 1..=1, None),
            ((1, 1), 2..=3, None),
        ] {
            let hello = v1::Hello { oldest: theirs.0, version: theirs.1, ..Default::default() };
            assert_eq!(common_version(&hello, &ours), common, "{theirs:?} and {ours:?}");
        }
    }
}
