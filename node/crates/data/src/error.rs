//! Reasons why a command fails, and what scripts learn of them.

use banyan_http::SendError;
use banyan_net::tls::TlsError;
use std::{io, path::PathBuf};

/// Failure of a command.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// The edge cannot be reached, or its answer broke off.
    #[error("{edge} does not answer")]
    Silent {
        /// Address of the edge.
        edge: String,
        /// The cause.
        #[source]
        source: SendError,
    },
    /// The edge cannot answer now, and the same request may succeed later.
    #[error("{edge} cannot do this now: {why}")]
    Busy {
        /// Address of the edge.
        edge: String,
        /// What it says.
        why: String,
    },
    /// There is no such resource, or the user may not know of it.
    #[error("{0}: there is no such resource, or you may not see it")]
    Missing(String),
    /// The container exists, but has no readings.
    #[error("the cluster does not know readings yet: it does when all members run release 0.3.0 or later")]
    NoReadings,
    /// The edge wants to know who asks.
    #[error(
        "{edge} wants to know who asks: give --token-file, or --certificate and --key, or a --profile that has them"
    )]
    Stranger {
        /// Address of the edge.
        edge: String,
    },
    /// The edge refused the request.
    #[error("{address}: refused with {status}: {why}")]
    Refused {
        /// The resource.
        address: String,
        /// The HTTP status.
        status: u16,
        /// What the edge says.
        why: String,
    },
    /// The answer is not what an edge answers.
    #[error("{edge} answers something else than an edge: {why}")]
    Unexpected {
        /// Address of the edge.
        edge: String,
        /// What is wrong with it.
        why: String,
    },
    /// The command cannot be carried out with these options.
    #[error("{0}")]
    Usage(String),
    /// The answer to a question was no.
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
    #[error("no connection with TLS")]
    Tls(#[from] TlsError),
    /// Standard output cannot be written.
    #[error("the answer cannot be printed")]
    Print(#[source] io::Error),
    /// The program that reads standard output has ended, which is no failure.
    #[error("the reader is gone")]
    ReaderGone,
}

impl DataError {
    /// Returns the exit code of the process: 2 for a wrong command line, 3 if there was no answer and the command can be
    /// repeated, 4 if the edge refused, else 1.
    pub fn exit_code(&self) -> u8 {
        match self {
            DataError::Usage(_) => 2,
            DataError::Silent { .. } | DataError::Busy { .. } | DataError::NoReadings => 3,
            DataError::Stranger { .. } | DataError::Refused { .. } => 4,
            _ => 1,
        }
    }
}
