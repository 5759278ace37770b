//! The service for continuous backup and for `banyan ctl restore`.

use super::{changes::actor_of, role::Guard, stopped};
use crate::backup::{Backups, ResourceError};
use banyan_program::error_chain::with_causes;
use banyan_proto::v1::{self, backup_server::Backup};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use std::sync::Arc;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

pub(super) struct Service {
    pub(super) backups: Arc<Backups>,
    pub(super) guard: Guard,
    pub(super) stopping: watch::Receiver<bool>,
}

#[tonic::async_trait]
impl Backup for Service {
    type RestoreResourceStream = BoxStream<'static, Result<v1::RestoreProgress, Status>>;

    async fn cursors(
        &self,
        request: Request<v1::CursorsRequest>,
    ) -> Result<Response<v1::ShippingCursors>, Status> {
        self.guard.node(&request)?;
        Ok(Response::new(self.backups.cursors(request.into_inner())))
    }

    async fn record_backup(
        &self,
        request: Request<v1::BackupRecord>,
    ) -> Result<Response<v1::BackupRecord>, Status> {
        self.guard.node(&request)?;
        let record = request.into_inner();
        let backups = self.backups.clone();
        let stored = tokio::task::spawn_blocking(move || backups.record_backup(record.begun_ms)).await;
        let stored = stored.map_err(|error| Status::unavailable(error.to_string()))?;
        stored.map(|()| Response::new(record)).map_err(|error| Status::unavailable(error.to_string()))
    }

    async fn restore_resource(
        &self,
        request: Request<v1::RestoreRequest>,
    ) -> Result<Response<Self::RestoreResourceStream>, Status> {
        self.guard.node(&request)?;
        let actor = actor_of(&request);
        let (sender, receiver) = watch::channel(v1::RestoreProgress::default());
        let progress = stream::unfold(receiver, |mut receiver| async {
            receiver.changed().await.ok()?;
            let progress = receiver.borrow_and_update().clone();
            Some((Ok(progress), receiver))
        });
        let restore = self.backups.clone().restore_resource(request.into_inner(), actor, sender);
        let result = stream::once(restore).map(|result| match result {
            Ok(report) => Ok(v1::RestoreProgress { report: Some(report), ..Default::default() }),
            Err(error @ ResourceError::Unavailable(_)) => Err(Status::unavailable(with_causes(&error))),
            Err(error) => Err(Status::failed_precondition(with_causes(&error))),
        });
        Ok(Response::new(stream::select(progress, result).take_until(stopped(self.stopping.clone())).boxed()))
    }
}
