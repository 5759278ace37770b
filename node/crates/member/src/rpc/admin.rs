//! The service behind `banyan ctl`.

use super::{
    changes::{self, actor_of},
    role::Guard,
    stopped,
};
use crate::directory::{ChangeRefused, Directory};
use banyan_client::{Actor, Client, RequestError};
use banyan_model::{Entity, Path, RequestPrimitive};
use banyan_proto::{
    convert::{self, ConversionError},
    v1::{self, admin_server::Admin, place_question},
};
use banyan_raft::{Copy, CopyError};
use futures_util::{StreamExt, future::BoxFuture, stream, stream::BoxStream};
use std::{sync::Arc, time::Duration};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tonic::{Request, Response, Status};

/// Upper bound for the time that a node may take to step down.
const STEP_DOWN_MAX: Duration = Duration::from_secs(60);

/// Access to the node's status, implemented by the composition root.
pub trait Operator: Send + Sync + 'static {
    /// Returns the node's current status.
    fn status(&self) -> BoxFuture<'_, v1::NodeStatus>;

    /// Transfers all leaderships; returns when this node leads no group, or after `deadline`.
    fn step_down(&self, deadline: Duration) -> BoxFuture<'_, v1::NodeStatus>;

    /// Returns the requests stored for other SCLs in the shards that this node leads.
    fn stored(&self) -> BoxFuture<'_, v1::StoredAnswer>;

    /// Returns the subscriptions at or below a path in the shards that this node leads, with their undelivered entries.
    fn subscriptions(&self, below: Path) -> BoxFuture<'_, v1::SubscriptionsAnswer>;

    /// Returns a snapshot of a group's state if this node is its leader; with `own`, a snapshot of the local replica.
    fn copy(&self, group: u64, own: bool) -> BoxFuture<'_, Result<Arc<Copy>, CopyError>>;

    /// Returns the cluster ID; 0 if there is no cluster yet.
    fn cluster(&self) -> u64;
}

/// Timeout for an explanation, which may first have to find a leader and retrieve accessRights from other SCLs.
const EXPLAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for key requests; importing many keys is slow.
const KEYS_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Service {
    pub(super) operator: Arc<dyn Operator>,
    pub(super) client: Client,
    pub(super) shards: crate::subtree::Shards,
    pub(super) directory: Directory,
    pub(super) guard: Guard,
    /// Allows one snapshot download at a time, held until its last byte, because followers that need a snapshot have
    /// priority.
    pub(super) copies: Arc<Semaphore>,
    pub(super) stopping: watch::Receiver<bool>,
}

#[tonic::async_trait]
impl Admin for Service {
    type CopyStream = BoxStream<'static, Result<v1::CopyPiece, Status>>;

    async fn status(&self, request: Request<v1::StatusRequest>) -> Result<Response<v1::NodeStatus>, Status> {
        self.guard.role(&request)?;
        let v1::StatusRequest { cluster, after_epoch } = request.into_inner();
        let mut status = self.operator.status().await;
        status.directory.take_if(|known| known.cluster == cluster && known.epoch <= after_epoch);
        Ok(Response::new(status))
    }

    async fn step_down(
        &self,
        request: Request<v1::StepDownRequest>,
    ) -> Result<Response<v1::NodeStatus>, Status> {
        self.guard.node(&request)?;
        let deadline = Duration::from_millis(request.into_inner().deadline_ms.into()).min(STEP_DOWN_MAX);
        Ok(Response::new(self.operator.step_down(deadline).await))
    }

    async fn place(&self, request: Request<v1::PlaceQuestion>) -> Result<Response<v1::PlaceAnswer>, Status> {
        self.guard.node(&request)?;
        let actor = actor_of(&request);
        let question = request.into_inner();
        let change = question.kind.as_ref().map(changes::placement);
        let changed = match question.kind {
            Some(place_question::Kind::Leave(members)) => self.directory.leave(members).await,
            _ => self.directory.change(question).await.map(|()| 0),
        };
        // A member that leaves is recorded once, when the request reports that it is done.
        if let (Ok(0), Some(change)) = (&changed, change) {
            changes::record(&self.client, actor, change).await;
        }
        let response = match changed {
            Ok(remaining) => v1::PlaceAnswer {
                remaining: u32::try_from(remaining).unwrap_or(u32::MAX),
                epoch: self.directory.views().borrow().as_ref().map_or(0, |view| view.state.epoch),
                ..Default::default()
            },
            Err(ChangeRefused::NotLeader { leader }) => v1::PlaceAnswer {
                not_leader: true,
                leader_address: leader.unwrap_or_default(),
                ..Default::default()
            },
            Err(ChangeRefused::Refused(refused)) => v1::PlaceAnswer { refused, ..Default::default() },
            Err(error @ ChangeRefused::Unknown(_)) => return Err(Status::unavailable(error.to_string())),
        };
        Ok(Response::new(response))
    }

    async fn usage(&self, request: Request<v1::UsageRequest>) -> Result<Response<v1::UsageResponse>, Status> {
        self.guard.role(&request)?;
        Ok(Response::new(self.shards.usage(request.into_inner().subtrees_max as usize).await))
    }

    async fn stored(
        &self,
        request: Request<v1::StoredQuestion>,
    ) -> Result<Response<v1::StoredAnswer>, Status> {
        self.guard.role(&request)?;
        Ok(Response::new(self.operator.stored().await))
    }

    async fn subscriptions(
        &self,
        request: Request<v1::SubscriptionsQuestion>,
    ) -> Result<Response<v1::SubscriptionsAnswer>, Status> {
        self.guard.role(&request)?;
        let below = request.into_inner().below.map_or_else(Path::scl_base, Path::from);
        Ok(Response::new(self.operator.subscriptions(below).await))
    }

    async fn keys(&self, request: Request<v1::KeysQuestion>) -> Result<Response<v1::KeysAnswer>, Status> {
        self.guard.node(&request)?;
        let v1::Actor { name, source } = actor_of(&request);
        let kind =
            request.into_inner().kind.ok_or_else(|| Status::invalid_argument("the key request is empty"))?;
        let operation = self.client.operate_keys(kind, tokio::time::Instant::now() + KEYS_TIMEOUT);
        match Actor::operator(name, &source).run(operation).await {
            Ok(response) => Ok(Response::new(response)),
            Err(RequestError::Refused(why)) => Err(Status::failed_precondition(why)),
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    }

    async fn explain(
        &self,
        request: Request<v1::ExplainRequest>,
    ) -> Result<Response<v1::Explanation>, Status> {
        self.guard.role(&request)?;
        let v1::ExplainRequest { requesting_entity, method, target } = request.into_inner();
        let unknown = |error: ConversionError| Status::invalid_argument(error.to_string());
        let method = convert::method(method).map_err(unknown)?;
        let target = target.ok_or_else(|| unknown(ConversionError::Missing("target")))?;
        let primitive = RequestPrimitive::new(method, target.into(), Entity(requesting_entity));
        match self.client.explain(&primitive, tokio::time::Instant::now() + EXPLAIN_TIMEOUT).await {
            Ok(explanation) => Ok(Response::new(explanation)),
            Err(RequestError::Refused(why)) => Err(Status::failed_precondition(why)),
            Err(error) => Err(Status::unavailable(error.to_string())),
        }
    }

    async fn copy(&self, request: Request<v1::CopyRequest>) -> Result<Response<Self::CopyStream>, Status> {
        self.guard.node(&request)?;
        let Ok(permit) = self.copies.clone().try_acquire_owned() else {
            return Err(Status::unavailable("this node is already sending a snapshot to another client"));
        };
        let v1::CopyRequest { group, own_replica } = request.into_inner();
        let copy = self.operator.copy(group, own_replica).await.map_err(|error| match error {
            CopyError::NotLeader(_) => Status::failed_precondition("this node does not lead the group"),
            CopyError::Failed(_) => Status::unavailable(error.to_string()),
        })?;
        let (term, index) = copy.at();
        let start = v1::CopyStart {
            cluster: self.operator.cluster(),
            term,
            index,
            bytes: copy.bytes(),
            crc32: copy.checksum(),
        };
        let start = v1::CopyPiece { kind: Some(v1::copy_piece::Kind::Start(start)) };
        let pieces = stream::once(async { Ok(start) }).chain(pieces(copy, permit));
        Ok(Response::new(pieces.take_until(stopped(self.stopping.clone())).boxed()))
    }
}

/// Streams the content of a snapshot at the receiver's pace.
fn pieces(
    copy: Arc<Copy>,
    permit: OwnedSemaphorePermit,
) -> impl futures_util::Stream<Item = Result<v1::CopyPiece, Status>> {
    stream::try_unfold((copy, permit, 0), |(copy, permit, offset)| async move {
        let data = copy.read(offset).await.map_err(|error| Status::unavailable(error.to_string()))?;
        if data.is_empty() {
            return Ok(None);
        }
        let next = offset + data.len() as u64;
        let piece = v1::CopyPiece { kind: Some(v1::copy_piece::Kind::Data(data)) };
        Ok(Some((piece, (copy, permit, next))))
    })
}
