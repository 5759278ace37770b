//! HTTP client for notifications to contacts and all other outgoing requests.
//!
//! Subscribers choose the contacts, so the reachable addresses can be restricted. The check applies to the resolved
//! address, so a host name cannot bypass it. For the same reason, redirects are not followed.
//!
//! Many peers are small devices that implement only part of HTTP, so the client writes headers in the form that they
//! expect and parses their responses leniently.

mod connector;
mod failover;
mod forward_failure;
mod response_memory;
mod response_stream;
mod transport;
mod uplink;

pub use forward_failure::forward_failure;
pub use response_memory::ResponseMemory;
pub use transport::Transport;
pub use uplink::{ConnectFuture, UPLINK_TIMEOUT, Uplink};

use banyan_net::TenantMemory;
use banyan_program::error_chain::with_causes;
use bytes::{Bytes, BytesMut};
use connector::Connector;
use failover::AddressHistory;
use http::{Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Body, Incoming};
use hyper_util::{
    client::legacy,
    rt::{TokioExecutor, TokioTimer},
};
use response_stream::BrokenHeader;
use rustls::ClientConfig as TlsConfig;
use std::{error::Error, net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::timeout;

/// Range of addresses to which the client may connect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Reach {
    /// All addresses.
    #[default]
    Any,
    /// All addresses except cloud metadata services, which serve credentials: link-local addresses and a few others.
    Private,
    /// `Private` without loopback, unspecified, multicast and broadcast addresses.
    Routable,
    /// `Routable` without private ranges.
    Public,
}

/// Configuration of the client.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// Trusted roots for `https` contacts. If `None`, `https` requests fail.
    pub tls: Option<Arc<TlsConfig>>,
    /// Addresses to which the client may connect.
    pub reach: Reach,
    /// Listeners of this process to which the client must not connect. An unspecified address covers that port on every
    /// address of this machine.
    pub never: Vec<SocketAddr>,
    /// Uplink for the authorities that it covers. The settings above do not apply to those authorities.
    pub uplink: Option<Arc<dyn Uplink>>,
    /// Timeout for the TCP connect and TLS handshake. Default 5 s.
    pub connect_timeout: Duration,
    /// Time after which an idle connection is closed. Default 30 s.
    pub idle_timeout: Duration,
    /// Maximum number of idle connections per host. Default 16.
    pub idle_per_host_max: usize,
    /// Maximum size of a response body, in bytes. Default 4 MiB.
    pub answer_bytes_max: usize,
}

impl Default for ClientConfig {
    fn default() -> ClientConfig {
        ClientConfig {
            tls: None,
            reach: Reach::Any,
            never: Vec::new(),
            uplink: None,
            connect_timeout: Duration::from_secs(5),
            idle_timeout: Duration::from_secs(30),
            idle_per_host_max: 16,
            answer_bytes_max: 4 << 20,
        }
    }
}

/// Failure of a request.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The address is not `http(s)://host...`: a retry cannot help.
    #[error("not a valid http or https URL with a host: {uri}")]
    Address {
        /// The address as given.
        uri: String,
    },
    /// The connection failed or broke. The request may have arrived.
    // The message includes the causes, so they are not also a source; they would be printed twice.
    #[error("{}", reason(.0))]
    Transport(legacy::Error),
    /// The connection broke while the response body was being read. The request did arrive.
    #[error("connection closed before the response was complete")]
    Answer(#[source] hyper::Error),
    /// The connection broke in the response header, after the status line. The request did arrive.
    #[error("connection closed before the response header was complete")]
    Header,
    /// The response body is larger than [`ClientConfig::answer_bytes_max`].
    #[error("response is larger than {bytes_max} bytes")]
    TooLarge {
        /// The limit.
        bytes_max: usize,
    },
    /// A request through a [`Transport`] (CoAP) got no response. The request may have arrived.
    #[error("{0}")]
    Coap(String),
    /// The response was not complete before the timeout. The request may have arrived.
    #[error("no response within {waited:?}")]
    Timeout {
        /// The timeout.
        waited: Duration,
    },
}

/// Returns the causes of a failure without hyper's own text, such as "client error (Connect)", which does not help an
/// operator.
fn reason(failure: &legacy::Error) -> String {
    failure.source().map_or_else(|| failure.to_string(), with_causes)
}

/// Timeout for draining an unused response body.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// Returns the request if its URI is http or https and has a host.
fn checked(request: Request<Bytes>) -> Result<Request<Bytes>, SendError> {
    let uri = request.uri();
    match uri.scheme_str() {
        Some("http" | "https") if uri.host().is_some_and(|host| !host.is_empty()) => Ok(request),
        _ => Err(SendError::Address { uri: uri.to_string() }),
    }
}

/// An HTTP/1.1 client over pooled keep-alive connections. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Client {
    pool: legacy::Client<Connector, Full<Bytes>>,
    connector: Connector,
    history: Arc<AddressHistory>,
    transport: Option<Arc<dyn Transport>>,
    answer_bytes_max: usize,
}

impl Client {
    /// Creates a client without connections.
    pub fn new(config: ClientConfig) -> Client {
        let connector =
            Connector::new(config.tls, config.reach, config.never, config.uplink, config.connect_timeout);
        let pool = legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(config.idle_timeout)
            .pool_max_idle_per_host(config.idle_per_host_max)
            // Some devices match `Authorization:` case-sensitively.
            .http1_title_case_headers(true)
            // Some devices fold a header over several lines, or send lines that are not headers.
            .http1_allow_obsolete_multiline_headers_in_responses(true)
            .http1_allow_spaces_after_header_name_in_responses(true)
            .http1_ignore_invalid_headers_in_responses(true)
            .build(connector.clone());
        Client {
            pool,
            connector,
            history: Arc::default(),
            transport: None,
            answer_bytes_max: config.answer_bytes_max,
        }
    }

    /// Sends the requests for the transport's URI scheme through it.
    #[must_use]
    pub fn with_transport(self, transport: Arc<dyn Transport>) -> Client {
        Client { transport: Some(transport), ..self }
    }

    /// Returns the reason why requests to an absolute http or https URI can never be sent, as far as that is known
    /// without resolving names. `None` if the URI may be allowed.
    pub fn never_calls(&self, uri: &str) -> Option<&'static str> {
        self.connector.never_calls(&uri.parse().ok()?)
    }

    /// Sends a request to an absolute URI and reads the whole response, both within `limit`.
    pub async fn send(&self, request: Request<Bytes>, limit: Duration) -> Result<Response<Bytes>, SendError> {
        if let Some(transport) = self.transport_for(&request) {
            return Box::pin(self.send_by(transport, request, limit)).await;
        }
        let exchange = self.exchange(checked(request)?.map(Full::new));
        timeout(limit, exchange).await.unwrap_or(Err(SendError::Timeout { waited: limit }))
    }

    /// Sends a request and returns the response as soon as its head has arrived. The body may be long or endless.
    ///
    /// # Errors
    /// No head arrived within `limit`.
    pub async fn open(
        &self,
        request: Request<Bytes>,
        limit: Duration,
    ) -> Result<Response<AnswerBody>, SendError> {
        let response = timeout(limit, self.pool.request(checked(request)?.map(Full::new))).await;
        let response = response.map_err(|_| SendError::Timeout { waited: limit })?;
        let bytes_max = self.answer_bytes_max;
        Ok(response.map_err(SendError::Transport)?.map(|incoming| AnswerBody { incoming, bytes_max }))
    }

    /// Sends a request and returns only the response head. An invalid or truncated body is ignored.
    ///
    /// # Errors
    /// No head arrived within `limit`.
    pub async fn send_for_head(
        &self,
        request: Request<Bytes>,
        limit: Duration,
    ) -> Result<Response<()>, SendError> {
        if let Some(transport) = self.transport_for(&request) {
            return Ok(Box::pin(self.send_by(transport, request, limit)).await?.map(drop));
        }
        let request = checked(request)?.map(Full::new);
        let response = timeout(limit, self.pool.request(request)).await;
        let response = response.map_err(|_| SendError::Timeout { waited: limit })?;
        let (head, body) = response.map_err(SendError::Transport)?.into_parts();
        // The connection can be reused only if the body was read to its end.
        let rest = Limited::new(body, self.answer_bytes_max).collect();
        if !matches!(timeout(DRAIN_TIMEOUT, rest).await, Ok(Ok(_))) {
            tracing::debug!("failed to drain the response body");
        }
        Ok(Response::from_parts(head, ()))
    }

    /// Returns true if the client may connect to an address.
    pub fn may_call(&self, address: SocketAddr) -> bool {
        self.connector.may_call(address)
    }

    fn transport_for(&self, request: &Request<Bytes>) -> Option<&dyn Transport> {
        self.transport.as_deref().filter(|transport| request.uri().scheme_str() == Some(transport.scheme()))
    }

    async fn send_by(
        &self,
        transport: &dyn Transport,
        request: Request<Bytes>,
        limit: Duration,
    ) -> Result<Response<Bytes>, SendError> {
        let exchange = async {
            let addresses = self.connector.addresses(request.uri(), transport.default_port()).await;
            let addresses = addresses.map_err(|error| SendError::Coap(with_causes(&error)))?;
            transport.send(&request, addresses, self.answer_bytes_max).await.map_err(SendError::Coap)
        };
        timeout(limit, exchange).await.unwrap_or(Err(SendError::Timeout { waited: limit }))
    }

    async fn exchange(&self, mut request: Request<Full<Bytes>>) -> Result<Response<Bytes>, SendError> {
        let memory = request.extensions_mut().remove();
        let (head, incoming) = self.pool.request(request).await.map_err(SendError::Transport)?.into_parts();
        let body = AnswerBody { incoming, bytes_max: self.answer_bytes_max }.collect_within(memory).await?;
        if head.extensions.get::<BrokenHeader>().is_some_and(BrokenHeader::is_set) {
            return Err(SendError::Header);
        }
        Ok(Response::from_parts(head, body))
    }
}

/// A streaming response body.
#[derive(Debug)]
pub struct AnswerBody {
    incoming: Incoming,
    bytes_max: usize,
}

impl AnswerBody {
    /// Returns the next chunk; `None` at the end.
    ///
    /// # Errors
    /// [`SendError::Answer`].
    pub async fn next(&mut self) -> Result<Option<Bytes>, SendError> {
        while let Some(frame) = self.incoming.frame().await {
            if let Ok(data) = frame.map_err(SendError::Answer)?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// Returns the whole body.
    ///
    /// # Errors
    /// [`SendError::Answer`], [`SendError::TooLarge`].
    pub async fn collect(self) -> Result<Bytes, SendError> {
        self.collect_within(None).await
    }

    /// Like [`AnswerBody::collect`], but pauses a large body until there is memory for it.
    async fn collect_within(mut self, mut memory: Option<ResponseMemory>) -> Result<Bytes, SendError> {
        let declared = self.incoming.size_hint().exact().and_then(|length| usize::try_from(length).ok());
        let length_max = declared.unwrap_or(usize::MAX).min(self.bytes_max);
        let mut bytes = BytesMut::new();
        let mut _share = None;
        while let Some(data) = self.next().await? {
            if bytes.len() + data.len() > self.bytes_max {
                return Err(SendError::TooLarge { bytes_max: self.bytes_max });
            }
            let known_length = declared.unwrap_or(bytes.len() + data.len());
            if let Some(memory) = memory.take_if(|_| known_length > TenantMemory::UNCHARGED_BYTES_MAX) {
                _share = Some(memory.reserve(length_max).await);
                bytes.reserve(known_length.min(length_max) - bytes.len());
            }
            bytes.extend_from_slice(&data);
        }
        Ok(bytes.freeze())
    }
}
