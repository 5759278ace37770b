//! The service behind `banyan ctl recover`, also used between nodes while one of them continues alone.

use super::{neighbours::Remote, role::Guard};
use crate::directory::{Directory, RecoveryError};
use banyan_proto::v1;
use tonic::{Request, Response, Status};

pub(super) struct Service {
    pub(super) directory: Directory,
    pub(super) neighbours: Remote,
    pub(super) guard: Guard,
}

#[tonic::async_trait]
impl v1::recovery_server::Recovery for Service {
    async fn survey(&self, request: Request<v1::SurveyRequest>) -> Result<Response<v1::NodeSurvey>, Status> {
        self.guard.node(&request)?;
        Ok(Response::new(self.directory.survey().await))
    }

    async fn give_up(&self, request: Request<v1::GiveUpRequest>) -> Result<Response<v1::NodeSurvey>, Status> {
        self.guard.node(&request)?;
        self.directory.give_up(request.into_inner()).await.map_err(status)?;
        Ok(Response::new(self.directory.survey().await))
    }

    async fn go_on(&self, request: Request<v1::GoOnRequest>) -> Result<Response<v1::GoOnReply>, Status> {
        self.guard.node(&request)?;
        let directory = self.directory.clone();
        let neighbours = self.neighbours.clone();
        // Runs in its own task so that it completes even if the caller disconnects; a half-finished recovery is
        // useless.
        let going =
            crate::task::spawn(async move { directory.go_on_alone(&neighbours, request.into_inner()).await });
        let index = going.await.map_err(|_| Status::unavailable("the node is stopping"))?.map_err(status)?;
        Ok(Response::new(v1::GoOnReply { index }))
    }
}

fn status(error: RecoveryError) -> Status {
    match error {
        RecoveryError::Refused(_) | RecoveryError::Alone(_) => Status::failed_precondition(error.to_string()),
        RecoveryError::Storage(_) => Status::unavailable(error.to_string()),
    }
}
