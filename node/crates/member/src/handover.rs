//! The key handover port: a NAF that ran GBA, or an AAA server that ran EAP, posts the resulting root key (TS 102 690
//! clause 8.3, the access-network assisted procedures). A posted key is imported like a key from an operator.
//!
//! Only clients with a certificate from the configured CA are accepted, and each of them may hand over any key, so use
//! a separate CA. This module wipes a key after passing it to the key group; it cannot wipe copies in the buffers of
//! the HTTP, TLS and gRPC libraries.

mod posted;

#[cfg(test)]
mod tests;

pub use crate::renamed::handover::*;

use banyan_client::{Client, RequestError};
use banyan_http::{Response, Server, ServerConfig, Service};
use banyan_net::{
    Peer,
    tls::{ClientFiles, KeyFiles, ReloadingTls, certificate::common_name},
};
use banyan_proto::v1::{self, keys_answer, keys_question};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Method, Request, StatusCode, header};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use posted::{PostedKey, Refusal};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    net::TcpListener,
    sync::watch,
    time::{Instant, timeout},
};
use zeroize::{Zeroize, Zeroizing};

/// Path that keys are posted to.
const KEYS: &str = "/keys";
/// Maximum body size in bytes.
const BODY_MAX: usize = 4 << 10;
const CONNECTIONS_MAX: usize = 64;
/// Timeout for the handshake and for a request header.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for an idle connection.
const IDLE: Duration = Duration::from_secs(10);
/// Timeout for the body.
const BODY_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the key group's response.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Grace period for in-flight requests when the node stops.
const DRAIN: Duration = Duration::from_secs(1);

/// Settings of the port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Listening address.
    pub listen: SocketAddr,
    /// Certificate and private key of the port.
    pub keys: KeyFiles,
    /// CA that issues the certificates of clients that may hand over keys.
    pub clients: ClientFiles,
}

/// Access to the key group.
pub trait KeyImporter: Send + Sync + 'static {
    /// Imports keys. The reply has one message for each key, empty if the key was accepted.
    fn import(&self, keys: v1::ImportKeys) -> BoxFuture<'_, Result<v1::ImportedKeys, RequestError>>;
}

impl KeyImporter for Client {
    fn import(&self, keys: v1::ImportKeys) -> BoxFuture<'_, Result<v1::ImportedKeys, RequestError>> {
        Box::pin(async {
            let question = keys_question::Kind::Import(keys);
            match self.operate_keys(question, Instant::now() + IMPORT_TIMEOUT).await?.kind {
                Some(keys_answer::Kind::Imported(imported)) => Ok(imported),
                _ => Err(RequestError::Refused("unexpected response to the key import".to_owned())),
            }
        })
    }
}

/// Serves until `stopping` becomes true.
pub async fn serve(
    listener: TcpListener,
    tls: ReloadingTls,
    importer: Arc<dyn KeyImporter>,
    mut stopping: watch::Receiver<bool>,
) {
    let stop = async move {
        // A dropped sender counts as a stop, too.
        let _ = stopping.wait_for(|stopping| *stopping).await;
    };
    let server = Server { config: limits(), channel: Arc::new(tls), ..Server::default() };
    server.serve(listener, Port { importer }, stop).await;
}

fn limits() -> ServerConfig {
    ServerConfig {
        connections_max: CONNECTIONS_MAX,
        source_connections_max: CONNECTIONS_MAX,
        source_half_open_max: CONNECTIONS_MAX,
        streams_max: 1,
        handshake_timeout: HEADER_TIMEOUT,
        header_timeout: HEADER_TIMEOUT,
        idle_timeout: IDLE,
        drain_timeout: DRAIN,
        ..ServerConfig::default()
    }
}

struct Port {
    importer: Arc<dyn KeyImporter>,
}

impl Service for Port {
    async fn call(&self, request: Request<Incoming>, peer: &Peer) -> Response {
        if request.uri().path() != KEYS {
            return refused(StatusCode::NOT_FOUND, &Refusal::of("unknown path: post keys to /keys"));
        }
        if request.method() != Method::POST {
            let mut response =
                refused(StatusCode::METHOD_NOT_ALLOWED, &Refusal::of("method not allowed: use POST"));
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("POST"));
            return response;
        }
        let body = match timeout(BODY_TIMEOUT, body(request.into_body())).await {
            Ok(Ok(body)) => body,
            Ok(Err(status)) => {
                return refused(status, &Refusal::of("the body is unreadable or larger than 4 KiB"));
            }
            Err(_) => {
                return refused(StatusCode::REQUEST_TIMEOUT, &Refusal::of("timed out reading the body"));
            }
        };
        match PostedKey::read(&body) {
            Ok(posted) => self.hand_over(posted, source(peer)).await,
            Err(refusal) => refused(StatusCode::BAD_REQUEST, &refusal),
        }
    }
}

impl Port {
    async fn hand_over(&self, posted: PostedKey, source: String) -> Response {
        let node = posted.node;
        let index = posted.index;
        let key = posted.provisioned();
        let bytes = key.kmr.clone();
        let imported = self.importer.import(v1::ImportKeys { keys: vec![key], source: source.clone() }).await;
        // Fails if another reference to the buffer exists.
        if let Ok(mut bytes) = bytes.try_into_mut() {
            bytes.as_mut().zeroize();
        }
        match imported.as_ref().map(|imported| imported.refused.as_slice()) {
            Ok([why]) if why.is_empty() => {
                tracing::info!(%node, index, source, "imported a root key from the handover port");
                answer(StatusCode::CREATED, Bytes::new())
            }
            Ok([why]) => refused(StatusCode::CONFLICT, &Refusal::from_key_group(why)),
            Ok(_) => unavailable("the key group did not return exactly one result for the key", None),
            Err(error) => unavailable(&error.to_string(), error.retry_after()),
        }
    }
}

/// Reads a body of at most [`BODY_MAX`] bytes into memory that is wiped and never moved.
async fn body(mut body: Incoming) -> Result<Zeroizing<Vec<u8>>, StatusCode> {
    let too_large = |bytes: u64| bytes > BODY_MAX as u64;
    if too_large(body.size_hint().lower()) {
        return Err(StatusCode::PAYLOAD_TOO_LARGE);
    }
    let mut whole = Zeroizing::new(Vec::with_capacity(BODY_MAX));
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|_| StatusCode::BAD_REQUEST)?;
        let Ok(data) = frame.into_data() else { continue };
        if too_large((whole.len() + data.len()) as u64) {
            return Err(StatusCode::PAYLOAD_TOO_LARGE);
        }
        whole.extend_from_slice(&data);
    }
    Ok(whole)
}

/// Returns the name of the peer for the audit log.
fn source(peer: &Peer) -> String {
    let name = peer.certificates.first().and_then(|leaf| common_name(leaf).ok().flatten());
    match name {
        Some(name) => format!("handover {name}"),
        None => format!("handover {}", peer.address),
    }
}

fn unavailable(why: &str, after: Option<Duration>) -> Response {
    tracing::warn!(why, "failed to import a key from the handover port");
    let mut response = refused(StatusCode::SERVICE_UNAVAILABLE, &Refusal::of(why));
    let seconds = after.unwrap_or(RETRY_AFTER).as_secs().max(1);
    response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
    response
}

fn refused(status: StatusCode, refusal: &Refusal) -> Response {
    let mut response = answer(status, refusal.json());
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    response
}

fn answer(status: StatusCode, body: Bytes) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response
}
