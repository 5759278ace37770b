//! The HTTP client as exported by releases up to 0.3.0, which also supports `coap://` addresses. The `banyan-http`
//! client supports them only if it is given a CoAP transport.

use banyan_coap::protocol::CoapTransport;
use banyan_http::{AnswerBody, Caller, ClientConfig, SendError};
use bytes::Bytes;
use http::{Request, Response};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::sync::Semaphore;

/// An HTTP/1.1 client with a connection pool. It sends `coap://` requests over CoAP, and is cheap to clone.
#[derive(Clone, Debug)]
pub struct Client(banyan_http::Client);

impl Client {
    /// Creates a client without connections.
    pub fn new(config: ClientConfig) -> Client {
        Client(banyan_http::Client::new(config).with_transport(Arc::new(CoapTransport)))
    }

    /// See [`banyan_http::Client::never_calls`].
    pub fn never_calls(&self, uri: &str) -> Option<&'static str> {
        self.0.never_calls(uri)
    }

    /// See [`banyan_http::Client::may_call`].
    pub fn may_call(&self, address: SocketAddr) -> bool {
        self.0.may_call(address)
    }

    /// See [`banyan_http::Client::send`].
    pub async fn send(&self, request: Request<Bytes>, limit: Duration) -> Result<Response<Bytes>, SendError> {
        self.0.send(request, limit).await
    }

    /// See [`banyan_http::Client::open`].
    pub async fn open(
        &self,
        request: Request<Bytes>,
        limit: Duration,
    ) -> Result<Response<AnswerBody>, SendError> {
        self.0.open(request, limit).await
    }

    /// See [`banyan_http::Client::send_for_head`].
    pub async fn send_for_head(
        &self,
        request: Request<Bytes>,
        limit: Duration,
    ) -> Result<Response<()>, SendError> {
        self.0.send_for_head(request, limit).await
    }
}

/// A [`banyan_http::Relay`] that uses this crate's `Client`.
#[derive(Clone, Debug)]
pub struct Relay {
    /// Sends the requests.
    pub client: Client,
    /// Identity of this SCL in outgoing requests.
    pub caller: Caller,
    /// Timeout for a response.
    pub timeout: Duration,
    /// Permits for the requests in flight.
    pub room: Arc<Semaphore>,
}

impl From<Relay> for banyan_http::Relay {
    fn from(Relay { client, caller, timeout, room }: Relay) -> banyan_http::Relay {
        banyan_http::Relay { client: client.0, caller, timeout, room }
    }
}
