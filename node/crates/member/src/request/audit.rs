//! Routes a request that has an actor, so that it is recorded in the audit log (docs/decisions/0095).

use super::{Kind, RequestRouter, busy, pending};
use crate::subtree::audit_record;
use banyan_model::{RequestId, RequestPrimitive, group, placement::ShardId};
use banyan_proto::v1::{self, keys_question};
use std::time::Instant;

impl RequestRouter {
    pub(super) fn route_audited(
        &self,
        (request, actor): (RequestPrimitive, v1::Actor),
        claimed: ShardId,
        id: RequestId,
        deadline: Instant,
        respond: pending::Answer,
    ) {
        let Some(subtree) = request.subtree().filter(|_| self.has_registry()) else {
            return self.route_to_shard(request, claimed, id, deadline, respond);
        };
        let (responsible, shard) = match self.replica_of(&subtree, claimed) {
            Ok(replica) => replica,
            Err(elsewhere) => return respond(elsewhere),
        };
        if let Err(error) = self.check_registry(&shard) {
            return respond(responsible.encode(Err(error)));
        }
        if !group::leads_to_members(&request.target) && request.later().is_none() {
            let guard = self.inner.shards.actors().enter(id, actor);
            let respond = Box::new(move |what| {
                respond(what);
                drop(guard);
            });
            return self.route_to_shard(request, claimed, id, deadline, respond);
        }
        // The changes happen in other shards or later, so the request itself is recorded before it starts.
        let Some(ticket) = self.register(subtree.slot(), deadline, Kind::Write, respond) else { return };
        let record = audit_record(actor, &request, shard.scl().address(&request.target));
        // A retry has the same ID, so a reader sees one change.
        let record =
            v1::AuditRecord { id: id.session ^ id.sequence, failure: "requested".to_owned(), ..record };
        let router = self.clone();
        crate::task::spawn(async move {
            match router
                .client()
                .operate_keys(keys_question::Kind::RecordAudit(record), deadline.into())
                .await
            {
                Ok(_) => router.route_to_shard(
                    request,
                    claimed,
                    id,
                    deadline,
                    Box::new(|what| ticket.answer(what)),
                ),
                Err(_) => {
                    ticket.answer(busy(router.inner.config.retry_after, "failed to write to the audit log"))
                }
            }
        });
    }
}
