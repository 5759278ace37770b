//! Secure channel of mId with pre-shared keys (TS 102 690 clause 8): TLS-PSK with Kmr or Kmc.
//!
//! OpenSSL does the handshake, because rustls has no TLS-PSK (docs/decisions/0022). It
//! asks for keys in synchronous callbacks, which must not block. Therefore [`Psk`] reads the peer's identity before
//! OpenSSL does, asks [`KeyLookup`], and lets OpenSSL continue when the answer is there. [`PskConnector`] is the client
//! side, for gateways.
//!
//! Invariants: no handshake succeeds without a key from [`KeyLookup`]; the session names the owner of the key that was
//! used; a peer cannot distinguish an unknown identity from a wrong key.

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
    /// Returns the key of an identity (1 to 128 octets, possibly no UTF-8) and its owner. `None` if the identity is
    /// unknown, expired or revoked, which the peer must not be able to distinguish. The look-up may take long: only its
    /// own handshake waits, within the time limit for handshakes. `peer` is the address that sent the identity.
    fn key(&self, identity: &[u8], peer: SocketAddr) -> impl Future<Output = Option<(Key, KeyOwner)>> + Send;
}
