//! Reads the messages of a watch, each into a buffer of its own (docs/decisions/0118).
//!
//! tonic's decoder allocates as soon as a message starts, and keeps its largest buffer until the stream ends. This reader
//! first waits for memory, while HTTP/2 flow control holds the rest of the message back.

use banyan_program::backoff::Backoff;
use banyan_proto::v1::{self, observe_client::ObserveClient};
use bytes::{Buf, Bytes};
use prost::Message;
use std::{
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{sync::oneshot, time::sleep};
use tonic::{
    Code, Status,
    body::Body,
    codegen::{Body as _, BoxFuture, Service, http},
    transport::{self, Channel},
};

/// A gRPC message starts with a compression flag and a 32-bit length.
const PREFIX_BYTES: usize = 5;
/// The default limit of gRPC.
const MESSAGE_BYTES_MAX: usize = 4 << 20;
const RETRY_DELAY_MIN: Duration = Duration::from_millis(10);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(250);

/// Reserves memory for a message of the given size, until the result is dropped. `None` makes the watch wait.
pub type ReserveMemory = Arc<dyn Fn(usize) -> Option<Box<dyn Send>> + Send + Sync>;

/// The messages that a node sends for one watch.
#[derive(Debug)]
pub(super) struct Messages {
    body: Body,
    /// The unread part of the last HTTP/2 frame.
    unread: Bytes,
}

impl Messages {
    pub(super) async fn open(channel: Channel, request: v1::ObserveRequest) -> Result<Messages, Status> {
        let (sender, body) = oneshot::channel();
        ObserveClient::new(BodyDiverter { channel, sender: Some(sender) }).stream(request).await?;
        let body = body.await.map_err(|_| Status::internal("the response has no body"))?;
        Ok(Messages { body, unread: Bytes::new() })
    }

    /// Returns the next message, or `None` at the end of the stream. This method is not cancel-safe.
    pub(super) async fn next(
        &mut self,
        reserve: Option<&ReserveMemory>,
    ) -> Result<Option<v1::Arrivals>, Status> {
        if !self.has_more().await? {
            return Ok(None);
        }
        let prefix = self.read(PREFIX_BYTES).await?;
        let length = (&prefix[1..]).get_u32() as usize;
        if prefix[0] != 0 || length > MESSAGE_BYTES_MAX {
            return Err(Status::internal(format!("a message of {length} bytes is compressed or too large")));
        }
        let reservation = match reserve {
            Some(reserve) => Some(wait_for_memory(reserve, length).await),
            None => None,
        };
        let buffer = ReservedBuffer { bytes: self.read(length).await?, _reservation: reservation };
        let message = v1::Arrivals::decode(Bytes::from_owner(buffer));
        message.map(Some).map_err(|error| Status::internal(error.to_string()))
    }

    async fn read(&mut self, length: usize) -> Result<Vec<u8>, Status> {
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            if !self.has_more().await? {
                return Err(Status::internal("the stream ended within a message"));
            }
            let count = self.unread.len().min(length - bytes.len());
            bytes.extend_from_slice(&self.unread.split_to(count));
        }
        Ok(bytes)
    }

    /// Waits for unread bytes, and returns false at the end of the stream.
    async fn has_more(&mut self) -> Result<bool, Status> {
        while self.unread.is_empty() {
            let frame = poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await;
            let Some(frame) = frame else { return Ok(false) };
            match frame?.into_data() {
                Ok(data) => self.unread = data,
                Err(frame) => {
                    let status = frame.trailers_ref().and_then(Status::from_header_map);
                    return status.filter(|status| status.code() != Code::Ok).map_or(Ok(false), Err);
                }
            }
        }
        Ok(true)
    }
}

async fn wait_for_memory(reserve: &ReserveMemory, bytes: usize) -> Box<dyn Send> {
    let mut backoff = Backoff::new(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
    loop {
        if let Some(reservation) = reserve(bytes) {
            return reservation;
        }
        sleep(backoff.failed(rand::random())).await;
    }
}

/// The contents of the decoded instances are slices of this buffer, so the reservation ends with the last of them.
struct ReservedBuffer {
    bytes: Vec<u8>,
    _reservation: Option<Box<dyn Send>>,
}

impl AsRef<[u8]> for ReservedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// A channel for one call. tonic encodes the request and checks the response's headers, and `sender` gets the body.
struct BodyDiverter {
    channel: Channel,
    sender: Option<oneshot::Sender<Body>>,
}

impl Service<http::Request<Body>> for BodyDiverter {
    type Response = http::Response<Body>;
    type Error = transport::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let response = self.channel.call(request);
        let sender = self.sender.take().expect("the channel is used for one call");
        Box::pin(async move {
            let (head, body) = response.await?.into_parts();
            // The receiver outlives the call.
            _ = sender.send(body);
            Ok(http::Response::from_parts(head, Body::empty()))
        })
    }
}
