//! The watch service: one stream per watch, which the edge reads at its client's pace.
//!
//! tonic's encoder keeps its largest buffer until the stream ends. Each message is therefore encoded here, into a buffer of
//! its own that is charged to the watch's tenant until it has been sent (docs/decisions/0125).

use super::{role::Guard, stopped};
use crate::request::RequestRouter;
use banyan_model::Entity;
use banyan_net::TenantMemory;
use banyan_proto::v1::{
    self,
    observe_server::{self, Observe, ObserveServer},
};
use bytes::{BufMut, Bytes};
use futures_util::{
    FutureExt, StreamExt, TryFutureExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use parking_lot::Mutex;
use prost::Message;
use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};
use tokio::sync::watch;
use tonic::{Request, Response, Status, body::Body, server::NamedService};

/// A gRPC message starts with a compression flag and a 32-bit length.
const PREFIX_BYTES: usize = 5;

pub(super) struct Service {
    pub(super) router: RequestRouter,
    pub(super) guard: Guard,
    pub(super) stopping: watch::Receiver<bool>,
}

/// Sends the [`EncodedMessages`] of a response between the headers and the trailers that tonic has written.
#[derive(Clone)]
pub(super) struct Server(pub(super) ObserveServer<Service>);

/// An extension of a response. Extensions must be `Clone` and `Sync`.
#[derive(Clone)]
struct EncodedMessages(Arc<Mutex<Option<BoxStream<'static, Bytes>>>>);

#[tonic::async_trait]
impl Observe for Service {
    type StreamStream = stream::Empty<Result<v1::Arrivals, Status>>;

    async fn stream(
        &self,
        request: Request<v1::ObserveRequest>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        self.guard.role(&request)?;
        let request = request.into_inner();
        let memory = self.router.watch_memory(&Entity(request.requesting_entity.clone()));
        let arrivals = self.router.observe(request).await;
        let arrivals = arrivals.map_err(|error| Status::resource_exhausted(error.to_string()))?;
        let messages =
            arrivals.map(move |message| encode(&message, &memory)).take_until(stopped(self.stopping.clone()));
        let mut response = Response::new(stream::empty());
        response.extensions_mut().insert(EncodedMessages(Arc::new(Mutex::new(Some(messages.boxed())))));
        Ok(response)
    }
}

impl NamedService for Server {
    const NAME: &str = observe_server::SERVICE_NAME;
}

impl tonic::codegen::Service<http::Request<Body>> for Server {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        self.0.call(request).map_ok(with_messages).boxed()
    }
}

fn with_messages(mut response: http::Response<Body>) -> http::Response<Body> {
    let messages = response.extensions_mut().remove::<EncodedMessages>();
    let Some(messages) = messages.and_then(|messages| messages.0.lock().take()) else { return response };
    let frames = messages.map(|bytes| Ok(Frame::data(bytes)));
    response.map(|trailers| Body::new(StreamBody::new(frames.chain(BodyStream::new(trailers)))))
}

fn encode(message: &v1::Arrivals, memory: &TenantMemory) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).expect("the size of a page is limited"));
    message.encode(&mut bytes).expect("a vector grows as needed");
    if length > TenantMemory::UNCHARGED_BYTES_MAX { memory.charged(bytes.into()) } else { bytes.into() }
}
