//! gRPC channels to nodes, in plaintext or over mutual TLS.
//!
//! A certificate identifies a role, not a host: nodes use [`NODE_NAME`] and edges use [`EDGE_NAME`], both issued by the
//! cluster's own CA. An address can therefore change without a new certificate, and a client still knows that its peer
//! is a node.

pub use banyan_program::tls_files::TlsFiles as Tls;

use std::{io, path::PathBuf, time::Duration};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

/// DNS name in the certificate of every node.
pub const NODE_NAME: &str = "banyan-node";
/// DNS name in the certificate of every edge.
pub const EDGE_NAME: &str = "banyan-edge";

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// Failure to connect to a node.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The address is not `host:port`.
    #[error("{0:?} is not a valid host:port address")]
    Address(String),
    /// A TLS file cannot be read.
    #[error("failed to read {path}")]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The node is unreachable, refuses the connection, or has the wrong certificate.
    #[error("no connection")]
    Connection(#[from] tonic::transport::Error),
}

fn read_tls(files: &Tls) -> Result<ClientTlsConfig, TransportError> {
    let read = |path: &PathBuf| {
        std::fs::read(path).map_err(|source| TransportError::File { path: path.clone(), source })
    };
    Ok(ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(read(&files.ca)?))
        .identity(Identity::from_pem(read(&files.certificate)?, read(&files.key)?))
        .domain_name(NODE_NAME))
}

/// Returns the endpoint of the node at `host:port`, without connecting to it.
///
/// # Errors
/// [`TransportError::Address`], [`TransportError::File`], or a certificate that cannot be used.
pub fn endpoint(address: &str, tls: Option<&Tls>) -> Result<Endpoint, TransportError> {
    // tonic chooses TLS by the scheme; a plain client of a TLS server would only get "operation was canceled".
    let scheme = if tls.is_some() { "https" } else { "http" };
    let endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))
        .ok()
        .filter(|endpoint| endpoint.uri().port().is_some() && endpoint.uri().path() == "/")
        .ok_or_else(|| TransportError::Address(address.to_owned()))?
        .tcp_nodelay(true)
        .connect_timeout(CONNECT_TIMEOUT)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true);
    Ok(match tls {
        Some(files) => endpoint.tls_config(read_tls(files)?)?,
        None => endpoint,
    })
}

/// Connects to the node at `host:port`, and returns once TCP, TLS and HTTP/2 are established.
///
/// # Errors
/// [`TransportError`].
pub async fn connect(address: &str, tls: Option<&Tls>) -> Result<Channel, TransportError> {
    let connecting = endpoint(address, tls)?;
    Ok(connecting.connect().await?)
}
