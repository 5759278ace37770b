//! Routes a query for the readings of many containers to the shard at its current position.

use super::{Kind, RequestRouter, ResponsibleShard, pending};
use crate::subtree::ShardError;
use banyan_model::{path::Slot, placement::ShardId};
use banyan_proto::v1::{self, answer::What};
use banyan_raft::ReadProof;
use std::time::Instant;

impl RequestRouter {
    pub(super) fn fleet(
        &self,
        query: v1::FleetQuery,
        claimed: ShardId,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        let slot = Slot(query.from.as_ref().map_or(0, |from| from.slot));
        let responsible = self.inner.views.borrow().as_ref().and_then(|view| {
            Some(ResponsibleShard { shard: view.map.shards.shard_of(slot)?.id, epoch: view.map.shards.epoch })
        });
        let Some(responsible) = responsible else {
            return answer(What::NotLeader(v1::NotLeader { shard: claimed.0, leader: 0, map_epoch: 0 }));
        };
        let Some(shard) = self.inner.shards.get(responsible.shard) else {
            return answer(responsible.not_leader(None));
        };
        let Some(ticket) = self.register(slot, deadline, Kind::Read, answer) else { return };
        let proof = if self.inner.config.majority_reads { ReadProof::Majority } else { ReadProof::Lease };
        let router = self.clone();
        crate::task::spawn(async move {
            let page = async {
                let shard = router.inner.shards.confirmed(vec![shard], proof).await.pop();
                shard
                    .unwrap_or(Err(ShardError::NotLeader { leader: None }))?
                    .fleet_page(query, deadline)
                    .await
            };
            ticket.answer(match page.await {
                Ok(page) => What::Fleet(Box::new(page)),
                Err(error) => responsible.encode(Err(error)),
            });
        });
    }
}
