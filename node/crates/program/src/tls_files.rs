//! The settings for mutual TLS files.

use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// PEM files for mutual TLS within the cluster. They are read for every new connection, so a renewed certificate needs
/// no restart.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields)]
pub struct TlsFiles {
    /// CA certificates of nodes and edges.
    pub ca: PathBuf,
    /// Certificate chain of this process.
    pub certificate: PathBuf,
    /// Private key for the certificate.
    pub key: PathBuf,
}
