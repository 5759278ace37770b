//! The service behind `banyan ctl promote`, `demote` and `shard reject-entry`, and for the checks of the archive.

use super::{Remote, changes, role::Guard, stopped};
use crate::{
    backup::{Backups, FailoverError},
    directory::Directory,
};
use banyan_client::Client;
use banyan_proto::v1::{self, failover_server::Failover};
use std::sync::Arc;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

pub(super) struct Service {
    pub(super) backups: Arc<Backups>,
    pub(super) client: Client,
    pub(super) directory: Directory,
    pub(super) neighbours: Remote,
    pub(super) guard: Guard,
    pub(super) stopping: watch::Receiver<bool>,
}

#[tonic::async_trait]
impl Failover for Service {
    async fn promote(
        &self,
        request: Request<v1::PromoteRequest>,
    ) -> Result<Response<v1::PromoteReport>, Status> {
        self.guard.node(&request)?;
        let force = request.get_ref().force;
        let report = self.backups.clone().promote(force).await?;
        if report.is_changed {
            let action = if force { "promote --force" } else { "promote" };
            changes::record(&self.client, changes::actor_of(&request), (action, "cluster".to_owned())).await;
        }
        Ok(Response::new(report))
    }

    async fn demote(
        &self,
        request: Request<v1::DemoteRequest>,
    ) -> Result<Response<v1::DemoteReport>, Status> {
        self.guard.node(&request)?;
        // The record cannot follow the change, because the cluster is read-only then.
        if self.backups.may_demote() {
            changes::record(&self.client, changes::actor_of(&request), ("demote", "cluster".to_owned()))
                .await;
        }
        self.until_stopped(async { Ok(self.backups.clone().demote().await?) }).await
    }

    async fn reject_entry(
        &self,
        request: Request<v1::RejectEntryRequest>,
    ) -> Result<Response<v1::RejectEntryReport>, Status> {
        self.guard.node(&request)?;
        let entry = *request.get_ref();
        let failure =
            self.directory.reject_entry(&self.neighbours, entry).await.map_err(FailoverError::from)?;
        if let Some(failure) = failure.as_ref().filter(|_| !entry.dry_run) {
            let target = format!("shard {}: {failure}", entry.group);
            changes::record(&self.client, changes::actor_of(&request), ("shard reject-entry", target)).await;
        }
        Ok(Response::new(v1::RejectEntryReport { failure: failure.unwrap_or_default() }))
    }

    async fn await_read_only(
        &self,
        request: Request<v1::AwaitReadOnlyRequest>,
    ) -> Result<Response<v1::AwaitReadOnlyResponse>, Status> {
        self.guard.node(&request)?;
        self.until_stopped(async {
            let time = self.backups.clone().await_read_only().await;
            Ok(v1::AwaitReadOnlyResponse {
                clock_ms: time.map_err(|error| Status::unavailable(error.to_string()))?,
            })
        })
        .await
    }

    async fn last_check(
        &self,
        request: Request<v1::LastCheckRequest>,
    ) -> Result<Response<v1::ArchiveCheck>, Status> {
        self.guard.node(&request)?;
        Ok(Response::new(self.backups.last_check().unwrap_or_default()))
    }
}

impl Service {
    async fn until_stopped<T>(
        &self,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<Response<T>, Status> {
        tokio::select! {
            result = work => result.map(Response::new),
            () = stopped(self.stopping.clone()) => Err(Status::unavailable("the node is stopping")),
        }
    }
}

impl From<FailoverError> for Status {
    fn from(error: FailoverError) -> Status {
        match error {
            FailoverError::Rejected(_) | FailoverError::Running { .. } => {
                Status::failed_precondition(error.to_string())
            }
            FailoverError::Store(why) | FailoverError::Unavailable(why) => Status::unavailable(why),
        }
    }
}
