//! The settings that all listeners share.

use super::{Cors, CredentialEntry, Egress, FurtherCredentials, Issuer, Limits, ServerTls};
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, time::Duration};

/// An edge's settings without the sections of its protocols. The fields have the names of their settings.
#[derive(Clone, Debug)]
#[cfg_attr(test, derive(Default))]
pub struct SharedConfig {
    /// The HTTP listener without TLS.
    pub listen: Option<SocketAddr>,
    /// Listeners without TLS may use every address of the machine.
    pub plaintext_anywhere: bool,
    /// Clients need not authenticate.
    pub open: bool,
    /// The cluster's bearer tokens are accepted.
    pub tokens: bool,
    /// Passwords and tokens are accepted without TLS.
    pub plaintext_credentials: bool,
    /// Client certificates may be X.509 version 1.
    pub version_1_certificates: bool,
    /// The DTLS listener accepts client certificates.
    pub has_dtls_client_ca: bool,
    /// Scheme and authority at which others reach this SCL.
    pub public_uri: Option<String>,
    /// The edition in which representations are written.
    pub edition: Edition,
    /// Text is shown as `textContent`.
    pub text_content: bool,
    /// Timeout for a request.
    pub request_timeout_ms: u64,
    /// Timeout for a long poll.
    pub poll_timeout_ms: u64,
    /// Timeout for requests in flight when the edge stops.
    pub drain_timeout_ms: u64,
    /// `[tls]`.
    pub tls: Option<ServerTls>,
    /// `[[credentials]]`.
    pub credentials: Vec<CredentialEntry>,
    /// The contents of the `--credentials` file.
    pub further: Option<FurtherCredentials>,
    /// `[[issuers]]`.
    pub issuers: Vec<Issuer>,
    /// `[limits]`.
    pub limits: Limits,
    /// `[egress]`.
    pub egress: Egress,
    /// `[cors]`.
    pub cors: Cors,
}

/// An edition of TS 102 921.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub enum Edition {
    /// V2.1.1.
    #[default]
    #[serde(rename = "2.1.1")]
    V2,
    /// V1.1.1.
    #[serde(rename = "1.1.1")]
    V1,
}

impl From<Edition> for banyan_codec::Edition {
    fn from(edition: Edition) -> banyan_codec::Edition {
        match edition {
            Edition::V2 => banyan_codec::Edition::V2,
            Edition::V1 => banyan_codec::Edition::V1,
        }
    }
}

/// Converts a setting in milliseconds.
pub fn millis(setting: u64) -> Duration {
    Duration::from_millis(setting)
}
