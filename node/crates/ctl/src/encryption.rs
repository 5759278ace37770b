//! Diagnoses connections that fail because only one side uses TLS.
//!
//! Neither side reports the mismatch: tonic reports an oversized frame or a corrupt message. The command therefore
//! probes how the node responds to plaintext HTTP/2.

use crate::{CtlError, NodeArguments};
use banyan_client::TransportError;
use std::time::Duration;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The HTTP/2 connection preface, with an empty SETTINGS frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

impl NodeArguments {
    /// Replaces a connection error with a TLS mismatch error if the node expects different TLS options.
    pub(crate) async fn explained(&self, error: CtlError) -> CtlError {
        if !matches!(
            error,
            CtlError::Unanswered { .. } | CtlError::Transport { source: TransportError::Connection(_), .. }
        ) {
            return error;
        }
        let has_files = self.tls.files().is_some();
        match timeout(PROBE_TIMEOUT, expects_tls(&self.node)).await {
            Ok(Some(true)) if !has_files => CtlError::TlsExpected(self.node.clone()),
            Ok(Some(false)) if has_files => CtlError::PlaintextExpected(self.node.clone()),
            _ => error,
        }
    }
}

/// Returns true if the server at `address` expects TLS, false if it speaks plaintext HTTP/2, and `None` otherwise.
async fn expects_tls(address: &str) -> Option<bool> {
    let mut stream = TcpStream::connect(address).await.ok()?;
    stream.write_all(PREFACE).await.ok()?;
    let mut head = [0; 4];
    stream.read_exact(&mut head).await.ok()?;
    match head {
        // A TLS alert record, followed by the major version.
        [21, 3, ..] => Some(true),
        // The length of the first frame, followed by its type, SETTINGS.
        [.., 4] => Some(false),
        _ => None,
    }
}
