//! The service through which edges get the messages for their MQTT subscribers.

use super::{role::Guard, stopped};
use crate::{broker::Broker, subtree::ShardError};
use banyan_proto::v1::{self, broker_server};
use futures_util::{StreamExt, TryStreamExt, future::ready, stream::BoxStream};
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

pub(super) struct Service {
    pub(super) broker: Broker,
    pub(super) guard: Guard,
    pub(super) stopping: watch::Receiver<bool>,
}

#[tonic::async_trait]
impl broker_server::Broker for Service {
    type FeedStream = BoxStream<'static, Result<v1::FeedEvents, Status>>;
    type ReadStream = BoxStream<'static, Result<v1::TopicPage, Status>>;

    async fn feed(
        &self,
        request: Request<Streaming<v1::FeedRequests>>,
    ) -> Result<Response<Self::FeedStream>, Status> {
        self.guard.role(&request)?;
        let requests =
            request.into_inner().inspect_err(|status| tracing::debug!(%status, "MQTT feed failed"));
        let requests =
            requests.scan((), |(), frame| ready(frame.ok())).take_until(stopped(self.stopping.clone()));
        Ok(Response::new(
            self.broker.feed(requests).map(Ok).take_until(stopped(self.stopping.clone())).boxed(),
        ))
    }

    async fn read(&self, request: Request<v1::TopicRead>) -> Result<Response<Self::ReadStream>, Status> {
        self.guard.role(&request)?;
        let unavailable = |error: ShardError| Status::unavailable(error.to_string());
        let pages = self.broker.read(request.into_inner()).map_err(unavailable)?;
        Ok(Response::new(pages.map_err(unavailable).take_until(stopped(self.stopping.clone())).boxed()))
    }
}
