//! Watches: the shard leader streams the new instances of containers to an edge (docs/decisions/0071).

use super::{RequestRouter, ResponsibleShard};
use crate::subtree::{Arrived, FirstInstance, Observer, ShardError, ShardHandle};
use banyan_model::{
    Entity, Path, Timestamp,
    path::Slot,
    placement::{NodeId, ShardId},
};
use banyan_net::{FairPermit, FairPool, TenantId, TenantMemory};
use banyan_proto::v1;
use futures_util::{Stream, future::Either, stream};
use tokio::task::JoinSet;

/// This node has reached its limit of watches, in total or for this tenant.
#[derive(Debug, thiserror::Error)]
#[error("too many watches at this node (request.observers_max)")]
pub struct TooManyObservers;

impl RequestRouter {
    /// Returns a stream of the new instances that an edge watches, produced as the edge consumes them. The last message
    /// reports that this node does not lead the shard.
    ///
    /// # Errors
    /// [`TooManyObservers`].
    pub async fn observe(
        &self,
        request: v1::ObserveRequest,
    ) -> Result<impl Stream<Item = v1::Arrivals> + Send + use<>, TooManyObservers> {
        let Some(permit) = self.take_share(&self.inner.observers, &Entity(request.requesting_entity.clone()))
        else {
            self.inner.refused.observers.inc();
            return Err(TooManyObservers);
        };
        let last = |not_leader| v1::Arrivals { not_leader: Some(not_leader), ..v1::Arrivals::default() };
        let v1::ObserveRequest {
            scope,
            shard,
            last_slot,
            requesting_entity,
            since_ms,
            newest,
            with_retained,
        } = request;
        let scope = scope.map(Path::from).unwrap_or_default();
        let (responsible, shard) = match self.observed(&scope, ShardId(shard), Slot(last_slot)) {
            Ok(found) => found,
            Err(not_leader) => return Ok(Either::Left(stream::iter([last(not_leader)]))),
        };
        shard.group().wake().await;
        let newest = (newest > 0).then_some(FirstInstance::Newest(newest));
        let first = since_ms.map(|since| FirstInstance::Since(Timestamp(since))).or(newest);
        let watched = (!scope.holds_subtrees()).then(|| scope.clone());
        match shard.observe(scope, Entity(requesting_entity), first, with_retained).await {
            // The shard was split after the check above but before the watch was registered, so the split could not
            // close the watch. Redirect the edge instead.
            Ok(_) if watched.is_none() && !shard.reaches(Slot(last_slot)) => {
                Ok(Either::Left(stream::iter([last(responsible.redirection(None))])))
            }
            Ok(observer) => {
                let mut registration = JoinSet::new();
                if let Some(watched) = watched {
                    let task = self.clone().register_watch(shard, watched, observer.permission_check());
                    crate::task::spawn_in(&mut registration, task);
                }
                let open =
                    Some(OpenWatch { observer, responsible, _permit: permit, _registration: registration });
                Ok(Either::Right(stream::unfold(open, next)))
            }
            Err(error) => Ok(Either::Left(stream::iter([last(responsible.not_leading(&error))]))),
        }
    }

    /// Counts a read of stored MQTT messages as a watch.
    pub(crate) fn take_watch(&self, entity: &Entity) -> Result<FairPermit, ShardError> {
        self.take_share(&self.inner.observers, entity).ok_or_else(|| {
            self.inner.refused.observers.inc();
            let why = "too many watches at this node (request.observers_max)";
            ShardError::Busy { retry_after: self.inner.config.retry_after, why }
        })
    }

    /// Acquires one unit of a pool for an entity's tenant. The edges also limit each tenant, but a tenant can use many
    /// edges.
    pub(super) fn take_share(&self, pool: &FairPool, entity: &Entity) -> Option<FairPermit> {
        pool.take_for(self.tenant_of(entity), 1)
    }

    /// Returns the memory for the unsent messages of an entity's watches.
    pub(crate) fn watch_memory(&self, entity: &Entity) -> TenantMemory {
        TenantMemory::new(self.inner.shards.watch_budget(), self.tenant_of(entity))
    }

    fn tenant_of(&self, entity: &Entity) -> TenantId {
        let view = self.inner.views.borrow();
        view.as_ref().map_or_else(|| TenantId::named(&entity.0), |view| TenantId::of(&view.map.scl, entity))
    }

    /// Returns this node's replica of the shard with the watched containers.
    fn observed(
        &self,
        scope: &Path,
        claimed: ShardId,
        last: Slot,
    ) -> Result<(ResponsibleShard, ShardHandle), v1::NotLeader> {
        let responsible = if scope.holds_subtrees() {
            self.shard_in_map(claimed)
        } else {
            self.responsible_for(&scope.subtree())
        };
        let Some(responsible) = responsible else {
            return Err(v1::NotLeader { shard: claimed.0, leader: 0, map_epoch: 0 });
        };
        let shard = self.inner.shards.get(responsible.shard);
        let shard = shard.filter(|shard| !scope.holds_subtrees() || shard.reaches(last));
        shard.map(|shard| (responsible, shard)).ok_or_else(|| responsible.redirection(None))
    }
}

struct OpenWatch {
    observer: Observer,
    responsible: ResponsibleShard,
    _permit: FairPermit,
    /// The retries of the registration end with the watch.
    _registration: JoinSet<()>,
}

/// Waits for the next message. `open` is `None` after the last message.
async fn next(open: Option<OpenWatch>) -> Option<(v1::Arrivals, Option<OpenWatch>)> {
    let mut watch = open?;
    Some(match watch.observer.next().await {
        Ok(Arrived { container, retained, complete_before, is_unreadable }) => {
            let (container, instances) = container.unzip();
            let arrivals = v1::Arrivals {
                container: container.as_ref().map(Into::into),
                instances: instances.into_iter().flatten().map(Into::into).collect(),
                complete_before_ms: complete_before.map(|time| time.0),
                not_leader: None,
                unreadable: is_unreadable,
                retained,
            };
            (arrivals, Some(watch))
        }
        Err(error) => {
            let not_leader = Some(watch.responsible.not_leading(&error));
            (v1::Arrivals { not_leader, ..v1::Arrivals::default() }, None)
        }
    })
}

impl ResponsibleShard {
    /// Returns the redirect that an edge receives when its watch closes. The edge then reopens the watch, here or
    /// elsewhere.
    fn not_leading(&self, error: &ShardError) -> v1::NotLeader {
        let leader: Option<NodeId> = match error {
            ShardError::NotLeader { leader } => *leader,
            _ => None,
        };
        self.redirection(leader)
    }
}
