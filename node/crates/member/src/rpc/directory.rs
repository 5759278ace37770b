//! The cluster metadata service: the shard map and its changes, this node's identity, and the admission of members.

use super::{
    role::{Guard, Role},
    stopped,
};
use crate::directory::{Directory, View};
use banyan_model::placement::NodeId;
use banyan_proto::{
    directory,
    v1::{self, directory_server},
};
use futures_util::{StreamExt, stream, stream::BoxStream};
use std::sync::Arc;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

pub(super) struct Service {
    pub(super) directory: Directory,
    pub(super) guard: Guard,
    pub(super) stopping: watch::Receiver<bool>,
}

/// A node or edge that watches the cluster metadata.
struct MetadataWatcher {
    directory: Directory,
    views: watch::Receiver<Option<Arc<View>>>,
    /// The epoch that the watcher has once it has received all `parts`.
    epoch: u64,
    takes_changes: bool,
    parts: Box<dyn Iterator<Item = v1::DirectoryState> + Send>,
}

impl MetadataWatcher {
    /// Waits for the next message; `None` when the node stops.
    async fn next(&mut self) -> Option<v1::DirectoryState> {
        loop {
            if let Some(part) = self.parts.next() {
                return Some(part);
            }
            let view = self.views.borrow_and_update().clone();
            let Some(view) = view.filter(|view| view.state.epoch > self.epoch) else {
                self.views.changed().await.ok()?;
                continue;
            };
            if !self.takes_changes {
                self.epoch = view.state.epoch;
                return Some(view.state.clone());
            }
            if let Some(change) = self.directory.change_after(self.epoch) {
                self.epoch = change.epoch;
                return Some(v1::DirectoryState::clone(&change));
            }
            self.epoch = view.state.epoch;
            self.parts = Box::new(directory::parts(&view.state));
        }
    }
}

#[tonic::async_trait]
impl directory_server::Directory for Service {
    type WatchStream = BoxStream<'static, Result<v1::DirectoryState, Status>>;

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let (Role::Node | Role::Edge) = self.guard.role(&request)?;
        let v1::WatchRequest { after_epoch, takes_changes } = request.into_inner();
        let follower = MetadataWatcher {
            directory: self.directory.clone(),
            views: self.directory.views(),
            epoch: after_epoch,
            takes_changes,
            parts: Box::new(std::iter::empty()),
        };
        let messages = stream::unfold(follower, |mut follower| async {
            let mut message = follower.next().await?;
            if let Some(settings) = &mut message.settings {
                follower.directory.add_authorities(&mut settings.authorities);
            }
            Some((Ok(message), follower))
        });
        Ok(Response::new(messages.take_until(stopped(self.stopping.clone())).boxed()))
    }

    async fn identify(
        &self,
        request: Request<v1::IdentifyRequest>,
    ) -> Result<Response<v1::NodeInfo>, Status> {
        self.guard.node(&request)?;
        Ok(Response::new(self.directory.info()))
    }

    async fn replicas(
        &self,
        request: Request<v1::ReplicasRequest>,
    ) -> Result<Response<v1::ReplicasReply>, Status> {
        if request.get_ref().clock_only {
            let (Role::Node | Role::Edge) = self.guard.role(&request)?;
            return Ok(Response::new(self.directory.reply_without_replicas()));
        }
        self.guard.node(&request)?;
        Ok(Response::new(self.directory.reply()))
    }

    async fn emptied(
        &self,
        request: Request<v1::EmptiedQuestion>,
    ) -> Result<Response<v1::EmptiedAnswer>, Status> {
        self.guard.node(&request)?;
        Ok(Response::new(self.directory.emptied(request.into_inner())))
    }

    async fn may_stop(&self, request: Request<v1::StopQuestion>) -> Result<Response<v1::StopAnswer>, Status> {
        self.guard.node(&request)?;
        let node = NodeId(request.into_inner().node);
        let allowed = self
            .directory
            .allow_stop(node)
            .ok_or(Status::unavailable("this node does not lead the metadata group"))?;
        Ok(Response::new(v1::StopAnswer { allowed }))
    }

    async fn join(&self, request: Request<v1::NodeInfo>) -> Result<Response<v1::JoinReply>, Status> {
        self.guard.node(&request)?;
        let node = request.into_inner();
        if node.node == 0 || node.address.is_empty() {
            return Err(Status::invalid_argument("a joining node must have an ID and an address"));
        }
        Ok(Response::new(self.directory.admit(node).await))
    }
}
