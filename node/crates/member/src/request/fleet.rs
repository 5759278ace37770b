//! Routes the internal queries for readings and for pages of a discovery to the shard that owns their position.

use super::{Kind, RequestRouter, pending};
use crate::subtree::{ShardError, ShardHandle};
use banyan_model::{Path, path::Slot, placement::ShardId, query::Position};
use banyan_program::internal::on_query_threads;
use banyan_proto::{
    convert,
    v1::{self, answer::What},
};
use banyan_raft::ReadProof;
use std::time::Instant;

impl RequestRouter {
    pub(super) fn fleet(
        &self,
        query: v1::FleetQuery,
        claimed: ShardId,
        deadline: Instant,
        respond: pending::Answer,
    ) {
        let slot = Slot(query.from.as_ref().map_or(0, |from| from.slot));
        self.read_at(slot, claimed, deadline, respond, move |shard| async move {
            let page = on_query_threads(async move { shard.fleet_page(query, deadline).await }).await;
            let page = page.unwrap_or_else(|error| {
                tracing::error!(error, "failed to read a page of a fleet query");
                Err(ShardError::Defect)
            });
            Ok(What::Fleet(Box::new(page?)))
        });
    }

    pub(super) fn name_times(
        &self,
        container: Path,
        claimed: ShardId,
        deadline: Instant,
        respond: pending::Answer,
    ) {
        self.read_at(container.slot(), claimed, deadline, respond, move |shard| async move {
            Ok(What::NameTimes(shard.name_times(&container)?.into()))
        });
    }

    pub(super) fn paged_discovery(
        &self,
        v1::PagedDiscovery { query, from, last_slot }: v1::PagedDiscovery,
        claimed: ShardId,
        deadline: Instant,
        respond: pending::Answer,
    ) {
        let query = query.unwrap_or_default();
        let limit = query.limit as usize;
        let (entity, search, _) = match convert::discover(query) {
            Ok(query) => query,
            Err(error) => return respond(What::Refused(error.to_string())),
        };
        let from = Position::from(from.unwrap_or_default());
        self.read_at(from.slot, claimed, deadline, respond, move |shard| async move {
            let (uris, next) =
                shard.discover_page(&entity, &search, (from, Slot(last_slot)), limit, deadline).await?;
            Ok(What::DiscoveryPage(Box::new(v1::DiscoveryPage { uris, next: next.map(Into::into) })))
        });
    }

    /// Reads from the shard that owns a slot, if this node leads it.
    fn read_at<F: Future<Output = Result<What, ShardError>> + Send>(
        &self,
        slot: Slot,
        claimed: ShardId,
        deadline: Instant,
        respond: pending::Answer,
        read: impl FnOnce(ShardHandle) -> F + Send + 'static,
    ) {
        let (responsible, shard) = match self.replica_of_slot(slot, claimed) {
            Ok(replica) => replica,
            Err(elsewhere) => return respond(elsewhere),
        };
        let Some(ticket) = self.register(slot, deadline, Kind::Read, respond) else { return };
        let proof = if self.inner.config.majority_reads { ReadProof::Majority } else { ReadProof::Lease };
        let router = self.clone();
        crate::task::spawn(async move {
            let response = async {
                let shard = router.inner.shards.confirmed(vec![shard], proof).await.pop();
                read(shard.unwrap_or(Err(ShardError::NotLeader { leader: None }))?).await
            };
            ticket.answer(response.await.unwrap_or_else(|error| responsible.encode(Err(error))));
        });
    }
}
