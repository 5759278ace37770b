//! Service connection with Kmr, and mId channels with the resulting Kmc (docs/standard/security.md 4).
//!
//! A channel secured with Kmr is only used to set up the service connection: the response to `POST /m2m/connection` is
//! a connectionParamSet whose key, wrapped with Kmr, must equal the key that this side derived from the TLS exporter.
//! All other requests to the NSCL use channels secured with Kmc, until that key expires or an edge rejects it; then Kmr
//! is used again.
//!
//! Invariants: one service connection is set up at a time, and other tasks that need one wait for it; a Kmc that the
//! response did not confirm is never used; only an alert or a 403 counts as a rejection, and a broken connection
//! discards no key; the lifetime of Kmc follows the NSCL's clock; no error or log line contains a key.

pub use crate::renamed::gateway::connection::*;

use super::uplink::{MidConnectFuture, MidConnector, tcp};
use aws_lc_rs::key_wrap::{AES_256, AesKek, KeyWrap};
use banyan_codec::Limits;
use banyan_http::response;
use banyan_member::{clock, task};
use banyan_model::{
    Body, StatusCode, Timestamp, Value,
    security::{KEY_OCTETS, KeyRef, M2mNodeId, PskIdentity},
    value::Struct,
};
use banyan_net::{Stream, mid::PskConnector, session::Key};
use bytes::Bytes;
use http::{Request, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::{
    fmt, io,
    pin::Pin,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};
use tokio::{net::TcpStream, sync::Semaphore, task::JoinSet, time::Instant};
use zeroize::Zeroizing;

/// Result of [`Handshake::shake`]: the channel, and 32 bytes from its TLS exporter.
pub type HandshakeFuture<'a> = Pin<Box<dyn Future<Output = io::Result<(Box<dyn Stream>, Key)>> + Send + 'a>>;

/// Establishes TLS channels with pre-shared keys and exports keys for service connections.
pub trait Handshake: fmt::Debug + Send + Sync + 'static {
    /// Performs the TLS handshake over a TCP connection. An error of the kind `Other` means that the peer rejected the
    /// key.
    fn shake(&self, socket: TcpStream, identity: PskIdentity, key: Key) -> HandshakeFuture<'_>;
}

impl Handshake for Arc<PskConnector> {
    fn shake(&self, socket: TcpStream, identity: PskIdentity, key: Key) -> HandshakeFuture<'_> {
        Box::pin(async move {
            let (stream, exporter) = self.connect(socket, identity.to_string().as_bytes(), &key).await?;
            Ok((Box::new(stream) as Box<dyn Stream>, exporter))
        })
    }
}

/// M2M Root Key of this node.
#[derive(Clone, Debug)]
pub struct RootKey {
    /// M2M-Node-ID.
    pub node: M2mNodeId,
    /// securityKmrIndex.
    pub index: u32,
    /// FQDN of the MAS that stores the key.
    pub mas: String,
    /// Expiry from securityLifetime; `None` if the operator gave none.
    pub expires: Option<Timestamp>,
    /// Kmr.
    pub key: Key,
}

/// M2M Connection Key.
#[derive(Clone, Debug)]
struct ConnectionKey {
    name: KeyRef,
    key: Key,
    expires: Instant,
}

/// Reason why a service connection could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    /// The edge rejected the service connection.
    #[error("the service connection was rejected: {status:?} {info}")]
    Refused {
        /// Status of the response.
        status: StatusCode,
        /// additionalInfo.
        info: String,
    },
    /// The response is not a valid connectionParamSet.
    #[error("{0}: missing or invalid in connectionParamSet")]
    Answer(&'static str),
    /// The key in the response differs from the exported key: either a third party is intercepting the channel, or the
    /// edge has a different key.
    #[error("securityEncryptedM2MKey: does not match the key exported from the TLS channel")]
    OtherKey,
    /// The key belongs to another SCL.
    #[error("sclId: the root key belongs to {0:?}; set scl_id to that value")]
    OtherScl(String),
    /// The NSCL rejected the root key.
    #[error("the root key was rejected")]
    RootRefused(#[source] io::Error),
}

/// Returns true if the error means that the root key is not, or no longer, accepted.
pub(super) fn is_root_key_rejected(error: &io::Error) -> bool {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(
        inner,
        Some(
            ConnectionError::RootRefused(_) | ConnectionError::Refused { status: StatusCode::Forbidden, .. }
        )
    )
}

/// Returns true if an error of [`Handshake::shake`] is a rejection of the key.
fn is_key_alert(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::Other
}

/// Allowance for the age of a `Date` header, which has whole seconds and spends time in transit.
const DATE_AGE_MAX: Duration = Duration::from_secs(2);
/// Minimum lifetime of a Kmc whose response has no `Date`, because the local clock may be ahead.
const UNDATED_LIFETIME_MIN: Duration = Duration::from_secs(600);
/// Maximum size of a response in bytes.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// AES key wrap adds eight bytes (RFC 3394).
const WRAPPED_KEY_BYTES: usize = KEY_OCTETS + 8;

/// Opens mId channels with service connections.
pub struct ServiceConnector<H> {
    handshake: H,
    root: RootKey,
    scl_id: String,
    /// FQDN of the NSCL.
    nscl: String,
    current: Mutex<Option<ConnectionKey>>,
    /// Allows one setup at a time.
    setting_up: Semaphore,
}

impl<H: Handshake> ServiceConnector<H> {
    /// Creates a connector for the SCL `scl_id`, whose node has this root key, to the NSCL with this FQDN.
    pub fn new(handshake: H, root: RootKey, scl_id: &str, nscl: &str) -> ServiceConnector<H> {
        ServiceConnector {
            handshake,
            root,
            scl_id: scl_id.to_owned(),
            nscl: nscl.to_owned(),
            current: Mutex::new(None),
            setting_up: Semaphore::new(1),
        }
    }

    async fn channel(&self, edge: &str) -> io::Result<Box<dyn Stream>> {
        if let Some(stream) = self.with_current(edge).await? {
            return Ok(stream);
        }
        let _alone = self.setting_up.acquire().await.map_err(io::Error::other)?;
        // Another task may have set up a service connection in the meantime.
        if let Some(stream) = self.with_current(edge).await? {
            return Ok(stream);
        }
        let fresh = self.set_up(edge).await.inspect_err(|error| {
            if error.get_ref().is_some_and(|inner| inner.is::<ConnectionError>()) {
                tracing::warn!(edge, %error, "failed to set up a service connection");
            }
        })?;
        tracing::info!(edge, connection = %fresh.name, "service connection set up");
        *self.current.lock() = Some(fresh.clone());
        self.with(edge, &fresh).await
    }

    /// Opens a channel with the current Kmc. Returns `None` if there is no Kmc or the edge rejects it.
    async fn with_current(&self, edge: &str) -> io::Result<Option<Box<dyn Stream>>> {
        let connection = self.current.lock().clone().filter(|connection| Instant::now() < connection.expires);
        let Some(connection) = connection else { return Ok(None) };
        let socket = tcp(edge).await?;
        match self.handshake.shake(socket, self.identity(&connection), connection.key.clone()).await {
            Ok((stream, _)) => Ok(Some(stream)),
            Err(broken) if !is_key_alert(&broken) => Err(broken),
            Err(refused) => {
                tracing::info!(edge, connection = %connection.name, %refused, "edge rejected the connection key");
                let mut current = self.current.lock();
                if current.as_ref().is_some_and(|current| current.name == connection.name) {
                    *current = None;
                }
                Ok(None)
            }
        }
    }

    async fn with(&self, edge: &str, key: &ConnectionKey) -> io::Result<Box<dyn Stream>> {
        let socket = tcp(edge).await?;
        Ok(self.handshake.shake(socket, self.identity(key), key.key.clone()).await?.0)
    }

    fn identity(&self, key: &ConnectionKey) -> PskIdentity {
        PskIdentity { key: key.name.clone(), authority: self.nscl.clone() }
    }

    async fn set_up(&self, edge: &str) -> io::Result<ConnectionKey> {
        let RootKey { node, index, mas, key, .. } = &self.root;
        let identity =
            PskIdentity { key: KeyRef::Kmr { node: *node, index: *index }, authority: mas.clone() };
        let socket = tcp(edge).await?;
        let handshake_result = self.handshake.shake(socket, identity, key.clone()).await;
        let (stream, exporter) = handshake_result.map_err(|failure| {
            if is_key_alert(&failure) {
                io::Error::other(ConnectionError::RootRefused(failure))
            } else {
                failure
            }
        })?;
        let reply = post(stream, "/m2m/connection", mas).await?;
        let date = date(reply.headers());
        let reply = response(reply, &Limits::default());
        let Body::Message(params) = reply.body else {
            let status = reply.status;
            let info = reply.info;
            return Err(io::Error::other(ConnectionError::Refused { status, info }));
        };
        confirmed(&params, &self.root, &exporter, &self.scl_id, date).map_err(io::Error::other)
    }
}

impl<H: Handshake> MidConnector for ServiceConnector<H> {
    fn connect<'a>(&'a self, edge: &'a str) -> MidConnectFuture<'a> {
        Box::pin(self.channel(edge))
    }
}

impl<H: fmt::Debug> fmt::Debug for ServiceConnector<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceConnector")
            .field("root", &self.root)
            .field("nscl", &self.nscl)
            .finish_non_exhaustive()
    }
}

/// Sends a single POST over a channel, and then closes the channel.
pub(super) async fn post(
    stream: Box<dyn Stream>,
    path: &str,
    host: &str,
) -> io::Result<http::Response<Bytes>> {
    let request = Request::post(path)
        .header(header::HOST, host)
        .header(header::ACCEPT, "application/xml")
        .body(Empty::<Bytes>::new())
        .map_err(io::Error::other)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    // Dropping the set aborts the connection driver when this function returns.
    let mut driver = JoinSet::new();
    task::spawn_in(&mut driver, connection);
    let (head, body) = sender.send_request(request).await.map_err(io::Error::other)?.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(io::Error::other)?;
    Ok(http::Response::from_parts(head, body.to_bytes()))
}

/// Returns the Kmc of a response if it equals the exported key.
fn confirmed(
    params: &Struct,
    root: &RootKey,
    exporter: &Key,
    scl_id: &str,
    date: Option<Timestamp>,
) -> Result<ConnectionKey, ConnectionError> {
    let number = |name: &'static str| match params.get(name) {
        Some(Value::Long(number)) => Ok(*number),
        _ => Err(ConnectionError::Answer(name)),
    };
    if params.name != "ConnectionParamSet" {
        return Err(ConnectionError::Answer("connectionParamSet"));
    }
    let connection = number("securityConnectionId")?.cast_unsigned();
    let index = number("securityKmcIndex")?;
    let index = u32::try_from(index).map_err(|_| ConnectionError::Answer("securityKmcIndex"))?;
    let Some(Value::Datetime(expires)) = params.get("securityLifetime") else {
        return Err(ConnectionError::Answer("securityLifetime"));
    };
    match params.text("sclId") {
        Some(own) if own == scl_id => {}
        Some(other) => return Err(ConnectionError::OtherScl(other.to_owned())),
        None => return Err(ConnectionError::Answer("sclId")),
    }
    let Some(Value::Binary { bytes, .. }) = params.get("securityEncryptedM2MKey") else {
        return Err(ConnectionError::Answer("securityEncryptedM2MKey"));
    };
    match unwrapped(&root.key, bytes) {
        Some(key) if key == *exporter => {}
        _ => return Err(ConnectionError::OtherKey),
    }
    let expires = Instant::now() + lifetime(*expires, date);
    Ok(ConnectionKey { name: KeyRef::Kmc { connection, index }, key: exporter.clone(), expires })
}

/// Returns the time in a response's `Date` header.
pub(super) fn date(headers: &http::HeaderMap) -> Option<Timestamp> {
    let date = httpdate::parse_http_date(headers.get(header::DATE)?.to_str().ok()?).ok()?;
    Some(Timestamp(date.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()?))
}

/// Returns how long to use a Kmc, given the NSCL's current time. Too long a time costs only one rejected handshake.
fn lifetime(expires: Timestamp, date: Option<Timestamp>) -> Duration {
    let left_at =
        |now: Timestamp| Duration::from_millis(expires.0.saturating_sub(now.0).max(0).cast_unsigned());
    match date {
        Some(date) => left_at(date).saturating_sub(DATE_AGE_MAX),
        None => left_at(clock::now()).max(UNDATED_LIFETIME_MIN),
    }
}

/// Unwraps a key (RFC 3394).
pub(super) fn unwrapped(wrapping: &Key, wrapped: &[u8]) -> Option<Key> {
    if wrapped.len() != WRAPPED_KEY_BYTES {
        return None;
    }
    let kek = AesKek::new(&AES_256, wrapping.expose()).ok()?;
    let mut secret = Zeroizing::new([0; KEY_OCTETS]);
    Key::from_slice(kek.unwrap(wrapped, secret.as_mut_slice()).ok()?)
}

#[cfg(test)]
mod tests;
