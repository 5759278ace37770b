//! The service behind `banyan ctl shard repair-time`.

use super::{changes, role::Guard};
use crate::request::RequestRouter;
use banyan_model::placement::ShardId;
use banyan_proto::v1::{self, time_repair_server::TimeRepair};
use tonic::{Request, Response, Status};

pub(super) struct Service {
    pub(super) router: RequestRouter,
    pub(super) guard: Guard,
}

#[tonic::async_trait]
impl TimeRepair for Service {
    async fn repair(
        &self,
        request: Request<v1::TimeRepairRequest>,
    ) -> Result<Response<v1::TimeRepairReport>, Status> {
        self.guard.node(&request)?;
        let id = request.get_ref().shard;
        let failed = |why: &str| Status::unavailable(format!("{why}; run the command again"));
        let shard = self.router.shards().get(ShardId(id)).ok_or_else(|| failed("the shard has moved"))?;
        let report = shard.repair_time().await.map_err(|error| failed(&error.to_string()))?;
        let change = ("shard repair-time", format!("shard {id}"));
        changes::record(self.router.client(), changes::actor_of(&request), change).await;
        Ok(Response::new(report))
    }
}
