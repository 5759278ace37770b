//! Settings that both sides of TLS-PSK share: versions, cipher suites, and disabled OpenSSL features.

use super::CONNECTION_LABEL;
use crate::{session::Key, tls::openssl_context};
use openssl::{
    error::ErrorStack,
    ssl::{SslContextBuilder, SslMethod, SslRef, SslVersion},
};
use std::io;

/// TLS 1.2 cipher suites in the server's order of preference. The first two have forward secrecy: a stolen key does not
/// decrypt recorded traffic. The last one is the minimum that all devices support.
pub const SUITES: &[&str] = &[
    "ECDHE-PSK-CHACHA20-POLY1305",
    "ECDHE-PSK-AES128-CBC-SHA256",
    "PSK-AES128-GCM-SHA256",
    "PSK-AES128-CCM",
    "PSK-AES128-CCM8",
    "PSK-AES128-CBC-SHA256",
];
/// Added to [`SUITES`] for peers that predate RFC 5487.
pub const LEGACY_SUITE: &str = "PSK-AES128-CBC-SHA";
/// TLS 1.3 cipher suites. Their hash must be SHA-256, to which the key is bound. The key exchange is ECDHE.
pub const SUITES_1_3: &str = "TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256";

const GROUPS: &str = "X25519:P-256:P-384";

/// Failure to set up OpenSSL.
#[derive(Debug, thiserror::Error)]
pub enum PskError {
    /// A cipher suite is unknown, or the process is out of memory.
    #[error("failed to set up TLS with pre-shared keys")]
    OpenSsl(#[from] ErrorStack),
}

/// Returns a context without the features that this channel does not need: certificates, early data, and those that
/// [`openssl_context`] leaves out.
pub(super) fn context(method: SslMethod, suites: &[&str]) -> Result<SslContextBuilder, ErrorStack> {
    let mut context = openssl_context::context(method)?;
    context.set_max_proto_version(Some(SslVersion::TLS1_3))?;
    context.set_max_early_data(0)?;
    // Level 1 would exclude CCM_8, whose tag has 64 bits and which constrained devices use. All allowed algorithms are
    // listed here, so the level has nothing to add.
    context.set_security_level(0);
    context.set_cipher_list(&suites.join(":"))?;
    context.set_ciphersuites(SUITES_1_3)?;
    context.set_groups_list(GROUPS)?;
    Ok(context)
}

/// Returns Kmc of a completed handshake.
pub(super) fn export(ssl: &SslRef) -> io::Result<Key> {
    let mut secret = zeroize::Zeroizing::new([0; banyan_model::security::KEY_OCTETS]);
    // In TLS 1.2, an absent context differs from an empty one.
    ssl.export_keying_material(secret.as_mut(), CONNECTION_LABEL, None)?;
    Ok(Key::new(*secret))
}

/// Returns the failure of a handshake as an I/O error.
pub(super) fn handshake_error(failure: openssl::ssl::Error) -> io::Error {
    failure.into_io_error().unwrap_or_else(io::Error::other)
}
