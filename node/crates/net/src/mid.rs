//! The secure mId channel with pre-shared keys (TS 102 690 clause 8): TLS-PSK with Kmr or Kmc.
//!
//! OpenSSL performs the handshake, because rustls has no TLS-PSK (docs/decisions/0022). OpenSSL requests keys in
//! synchronous callbacks, which must not block. [`Psk`] therefore reads the peer's identity before OpenSSL does,
//! queries [`KeyLookup`], and resumes the handshake when the result arrives. [`PskConnector`] is the client side, for
//! gateways.
//!
//! Invariants: no handshake succeeds without a key from [`KeyLookup`]; the session names the owner of the key that was
//! used; a peer cannot distinguish an unknown identity from a wrong key; a failed lookup is never reported as a wrong
//! key.

mod gate;
mod psk;
mod psk_connector;
mod scan;
mod suites;

pub use psk::{Psk, PskConfig};
pub use psk_connector::{ConnectorConfig, PskConnector};
pub use suites::{LEGACY_SUITE, PskError, SUITES, SUITES_1_3};

use crate::session::{Key, KeyOwner};
use std::net::SocketAddr;

/// Label of the exporter (RFC 5705) that derives Kmc from a service connection, without a context.
pub const CONNECTION_LABEL: &str = "EXPORTER-ETSI-TC-M2M-Connection";

/// Looks up keys by the PSK identity that a peer sends.
pub trait KeyLookup: Send + Sync + 'static {
    /// Returns the key and the owner of an identity (1 to 128 bytes, not necessarily UTF-8). Returns `None` if the
    /// identity is unknown, expired or revoked; the peer must not be able to distinguish these cases. A slow lookup
    /// delays only its own handshake, up to the handshake timeout. `peer` is the address that sent the identity.
    fn key(&self, identity: &[u8], peer: SocketAddr) -> impl Future<Output = Option<(Key, KeyOwner)>> + Send;
}

/// A [`KeyLookup`] whose store can be unavailable.
pub trait FallibleKeyLookup: Send + Sync + 'static {
    /// Like [`KeyLookup::key`]. After an error, the connection is reset without an alert.
    fn try_key(
        &self,
        identity: &[u8],
        peer: SocketAddr,
    ) -> impl Future<Output = Result<Option<(Key, KeyOwner)>, KeysUnavailable>> + Send;
}

impl<L: KeyLookup> FallibleKeyLookup for L {
    async fn try_key(
        &self,
        identity: &[u8],
        peer: SocketAddr,
    ) -> Result<Option<(Key, KeyOwner)>, KeysUnavailable> {
        Ok(self.key(identity, peer).await)
    }
}

/// A lookup failed, so the identity may or may not have a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the key store is unavailable")]
pub struct KeysUnavailable;
