//! Errors of the data commands, and their exit codes.

use banyan_http::SendError;
use banyan_net::tls::TlsError;
use std::{io, path::PathBuf};

/// Failure of a command.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// The edge is unreachable, or its response was interrupted.
    #[error("request to {edge} failed")]
    Silent {
        /// Address of the edge.
        edge: String,
        /// The cause.
        #[source]
        source: SendError,
    },
    /// The edge is temporarily unavailable; a retry may succeed.
    #[error("{edge} is temporarily unavailable: {why}")]
    Busy {
        /// Address of the edge.
        edge: String,
        /// The edge's message.
        why: String,
    },
    /// The resource does not exist, or is hidden from the user.
    #[error("{0}: resource not found, or you lack permission to see it")]
    Missing(String),
    /// The container exists, but the cluster does not support readings yet.
    #[error("the cluster does not support readings yet; all members must run release 0.3.0 or later")]
    NoReadings,
    /// The edge requires authentication.
    #[error(
        "{edge} requires authentication: pass --token-file, or --certificate and --key, or a --profile that has them"
    )]
    Stranger {
        /// Address of the edge.
        edge: String,
    },
    /// The edge rejected the request.
    #[error("{address}: rejected with {status}: {why}")]
    Refused {
        /// The resource.
        address: String,
        /// The HTTP status.
        status: u16,
        /// The edge's message.
        why: String,
    },
    /// The response is not one that an edge would send.
    #[error("unexpected response from {edge}, which may not be an edge: {why}")]
    Unexpected {
        /// Address of the edge.
        edge: String,
        /// What is wrong with the response.
        why: String,
    },
    /// The arguments are invalid for this command.
    #[error("{0}")]
    Usage(String),
    /// The user declined the confirmation prompt.
    #[error("nothing was deleted")]
    Declined,
    /// A file cannot be read.
    #[error("failed to read {}", file.display())]
    File {
        /// The file.
        file: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// Certificates cannot be used.
    #[error("failed to set up TLS")]
    Tls(#[from] TlsError),
    /// Standard output cannot be written.
    #[error("failed to write to standard output")]
    Print(#[source] io::Error),
    /// The process that reads standard output has exited, which is not a failure.
    #[error("standard output was closed")]
    ReaderGone,
}

impl DataError {
    /// Returns the process exit code: 2 for an invalid command line, 3 if the edge was unavailable and the command can
    /// be retried, 4 if the edge rejected the request, and 1 otherwise.
    pub fn exit_code(&self) -> u8 {
        match self {
            DataError::Usage(_) => 2,
            DataError::Silent { .. } | DataError::Busy { .. } | DataError::NoReadings => 3,
            DataError::Stranger { .. } | DataError::Refused { .. } => 4,
            _ => 1,
        }
    }
}
