//! The HTTP binding (TS 102 921 Annex C): HTTP/1.1 and HTTP/2, plain or TLS.
//!
//! [`Server`] transports HTTP messages and knows nothing about ETSI. [`Binding`] is the service that maps them to
//! primitives: target, identity, media types, body, conditions and query for a request; status line, headers and body
//! for a response. [`Caller`] and [`response()`] are the reverse mapping, for this SCL's own requests, which [`Client`]
//! sends.
//!
//! Requests are rejected in this order: the address is malformed (400), the requestingEntity is missing or not accepted
//! (402, 401, 403), the target is not below sclBase (404), the method is not supported (405), no format is acceptable
//! (406), the body is too large, too slow or exceeds the memory budget for bodies (413, 408, 503). For writes, the body
//! is read before the format is checked. The tree rejects everything else, after authorization: a malformed body or
//! query is passed to it as a `Refusal`.
//!
//! [`handler`] is the interface to the component that responds. [`identity`] and [`request`] also serve the protocols that are
//! translated to HTTP or follow its rules.
//!
//! This crate is internal: only the paths that `banyan-binding` re-exports are covered by the compatibility promise.

mod accept;
mod activity;
mod binding;
mod body;
mod channel_message;
mod channel_request;
mod claims;
mod client;
mod correlation;
mod discovery;
mod events;
mod guard;
mod gzip;
mod history;
mod hold;
mod intake;
#[doc(hidden)]
pub mod internal;
mod misdirected;
mod names;
mod outgoing;
mod readings;
mod relay;
mod response;
mod server;
mod spelling;
mod tap;
mod upgrade;

pub mod channel_http;
pub mod handler;
pub mod identity;
pub mod memory;
pub mod polled;
pub mod ready;
pub mod request;

pub use activity::sending_ended;
pub use binding::{Binding, Config};
pub use channel_message::{OutgoingChannelRequest, channel_response, request_notify};
pub use channel_request::{ReceivedChannelRequest, asked};
pub use client::{
    AnswerBody, Client, ClientConfig, ConnectFuture, Reach, ResponseMemory, SendError, Transport,
    UPLINK_TIMEOUT, Uplink, forward_failure,
};
pub use handler::Handler;
pub use intake::{BufferedBody, RequestBody};
pub use names::CORRELATION_ID;
pub use outgoing::{Caller, response, status_code};
pub use relay::{Hop, Relay, with_relay_shares};
pub use request::target::{is_for_apoc, own_channel};
pub use response::{ErrorText, http_status, refusal, response_notify};
pub use server::{Server, ServerConfig, Service};
pub use spelling::HeaderSpelling;
pub use tap::{RequestDetails, RequestTap};
pub use upgrade::upgrade;

pub use body::ResponseBody;

/// Response with a body that may be a listing.
pub type Response = http::Response<ResponseBody>;

use identity::Identity;
use std::sync::Arc;
use tokio::net::TcpListener;

/// Serves the mapping on a listener until `stop` resolves and the in-flight requests have finished (limited by
/// [`ServerConfig::drain_timeout`]).
pub async fn serve<H: Handler, I: Identity>(
    listener: TcpListener,
    server: Server,
    binding: Arc<Binding<H, I>>,
    stop: impl Future<Output = ()>,
) {
    server.serve(listener, binding, stop).await;
}
