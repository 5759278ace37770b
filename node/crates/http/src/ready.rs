//! Health check of one process by another of the same program, for containers without other tools.

use crate::{Client, ClientConfig, SendError};
use bytes::Bytes;
use http::{Request, StatusCode};
use std::{net::SocketAddr, time::Duration};

const WITHIN: Duration = Duration::from_secs(3);

/// Reason why a process is not ready, or cannot be asked.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    /// Its settings have no port to ask.
    #[error("admin: must be set, for it is what --ready asks")]
    NoAdmin,
    /// It does not run, or hangs.
    #[error("{admin} does not answer")]
    Silent {
        /// Address of the port.
        admin: SocketAddr,
        /// The cause.
        #[source]
        source: SendError,
    },
    /// It reports why it is not ready.
    #[error("{0}")]
    Says(String),
}

/// Asks the `admin` port of a process on this machine for `/readyz`.
///
/// # Errors
/// [`NotReady`].
pub async fn ask(admin: Option<SocketAddr>) -> Result<(), NotReady> {
    let admin = admin.ok_or(NotReady::NoAdmin)?;
    // Linux connects to the loopback address if the unspecified address is given.
    let request = Request::get(format!("http://{admin}/readyz")).body(Bytes::new());
    let request = request.expect("an address and a path are a URI");
    let answer = Client::new(ClientConfig::default()).send(request, WITHIN).await;
    let answer = answer.map_err(|source| NotReady::Silent { admin, source })?;
    match answer.status() {
        StatusCode::OK => Ok(()),
        _ => Err(NotReady::Says(String::from_utf8_lossy(answer.body()).trim().to_owned())),
    }
}
