//! The client side of TLS-PSK, for gateways and tests.

use super::suites::{PskError, SUITES, context, export};
use crate::session::Key;
use banyan_model::security::IDENTITY_OCTETS_MAX;
use openssl::{
    ex_data::Index,
    ssl::{Ssl, SslContext, SslMethod, SslVerifyMode, SslVersion},
};
use parking_lot::Mutex;
use std::{fmt, io, pin::Pin, sync::Arc};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_openssl::SslStream;

/// The alerts with which servers reject an identity or a key (RFC 8446 6.2): bad_record_mac, handshake_failure,
/// illegal_parameter, access_denied, decrypt_error and unknown_psk_identity.
const KEY_ALERTS: [i32; 6] = [20, 40, 47, 49, 51, 115];
/// OpenSSL reports a received alert as its number plus `SSL_AD_REASON_OFFSET`.
const ALERT_REASON_OFFSET: i32 = 1_000;

/// Options that the client offers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectorConfig {
    /// Offers TLS 1.3 in addition to 1.2. Default: yes.
    pub tls_1_3: bool,
    /// TLS 1.2 cipher suites by their OpenSSL names; if empty, only TLS 1.3 is offered. Default: [`SUITES`].
    pub suites: Vec<&'static str>,
}

impl Default for ConnectorConfig {
    fn default() -> ConnectorConfig {
        ConnectorConfig { tls_1_3: true, suites: SUITES.to_vec() }
    }
}

/// Connects to a server that knows the same key.
pub struct PskConnector {
    context: SslContext,
    secret: Index<Ssl, SecretCell>,
}

/// The secret of one handshake, cleared when the handshake finishes.
type SecretCell = Arc<Mutex<Option<Secret>>>;

struct Secret {
    identity: Vec<u8>,
    key: Key,
}

impl PskConnector {
    /// Creates a connector for any number of connections.
    ///
    /// # Errors
    /// [`PskError`].
    pub fn new(config: &ConnectorConfig) -> Result<PskConnector, PskError> {
        let secret = Ssl::new_ex_index::<SecretCell>()?;
        let none = config.suites.is_empty();
        let mut context = context(SslMethod::tls_client(), if none { SUITES } else { &config.suites })?;
        if none {
            context.set_min_proto_version(Some(SslVersion::TLS1_3))?;
        }
        if !config.tls_1_3 {
            context.set_max_proto_version(Some(SslVersion::TLS1_2))?;
        }
        // A TLS 1.3 server may ignore the key and send a certificate, which must not be trusted.
        context.set_verify(SslVerifyMode::PEER);
        context.set_psk_client_callback(move |ssl, _hint, identity, key| {
            let shared = ssl.ex_data(secret).map(|shared| shared.lock());
            let Some(Some(secret)) = shared.as_deref() else { return Ok(0) };
            Ok(secret.write(identity, key).unwrap_or(0))
        });
        Ok(PskConnector { context: context.build(), secret })
    }

    /// Establishes the channel and returns it with Kmc, which both sides derive from it. The caller enforces the
    /// timeout.
    ///
    /// # Errors
    /// `InvalidInput` if the identity is empty, too long or contains a zero, which OpenSSL cannot send. `Other` if the
    /// server rejects the identity or the key with an alert. Any other kind says nothing about the key.
    pub async fn connect<S>(&self, socket: S, identity: &[u8], key: &Key) -> io::Result<(SslStream<S>, Key)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        if identity.is_empty() || identity.len() > IDENTITY_OCTETS_MAX || identity.contains(&0) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "PSK identity is empty, too long or contains a NUL byte",
            ));
        }
        let secret = Secret { identity: identity.to_vec(), key: key.clone() };
        let shared = Arc::new(Mutex::new(Some(secret)));
        let mut ssl = Ssl::new(&self.context)?;
        ssl.set_ex_data(self.secret, Arc::clone(&shared));
        let mut stream = SslStream::new(ssl, socket)?;
        let connected = Pin::new(&mut stream).connect().await;
        *shared.lock() = None;
        connected.map_err(connect_error)?;
        let exporter = export(stream.ssl())?;
        Ok((stream, exporter))
    }
}

/// Distinguishes a rejected key from a peer that closes the connection, fails internally or does not speak TLS.
fn connect_error(failure: openssl::ssl::Error) -> io::Error {
    let causes = failure.ssl_error().map_or(&[][..], |stack| stack.errors());
    if causes.iter().any(|cause| KEY_ALERTS.contains(&(cause.reason_code() - ALERT_REASON_OFFSET))) {
        return io::Error::other(failure);
    }
    failure.into_io_error().unwrap_or_else(|failure| {
        io::Error::new(
            io::ErrorKind::ConnectionAborted,
            format!("the TLS handshake did not complete: {failure}"),
        )
    })
}

impl Secret {
    /// Writes the identity with a terminating zero, and the key, if both fit; returns the key's length.
    fn write(&self, identity: &mut [u8], key: &mut [u8]) -> Option<usize> {
        let (name, end) = identity.split_at_mut_checked(self.identity.len())?;
        *end.first_mut()? = 0;
        name.copy_from_slice(&self.identity);
        let secret = self.key.expose();
        key.get_mut(..secret.len())?.copy_from_slice(secret);
        Some(secret.len())
    }
}

impl fmt::Debug for PskConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PskConnector")
    }
}
