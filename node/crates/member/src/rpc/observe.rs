//! The watch service: one stream per watch, which the edge reads at its client's pace.

use super::{role::Guard, stopped};
use crate::request::RequestRouter;
use banyan_proto::v1::{self, observe_server::Observe};
use futures_util::{StreamExt, stream::BoxStream};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

pub(super) struct Service {
    pub(super) router: RequestRouter,
    pub(super) guard: Guard,
    pub(super) stopping: watch::Receiver<bool>,
}

#[tonic::async_trait]
impl Observe for Service {
    type StreamStream = BoxStream<'static, Result<v1::Arrivals, Status>>;

    async fn stream(
        &self,
        request: Request<v1::ObserveRequest>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        self.guard.role(&request)?;
        let arrivals = self.router.observe(request.into_inner()).await;
        let arrivals = arrivals.map_err(|error| Status::resource_exhausted(error.to_string()))?;
        Ok(Response::new(arrivals.map(Ok).take_until(stopped(self.stopping.clone())).boxed()))
    }
}
