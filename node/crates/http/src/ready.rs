//! Readiness check of a running process by a second invocation of the same binary, for containers without other tools.

use crate::{Client, ClientConfig, SendError};
use bytes::Bytes;
use http::{Request, StatusCode};
use std::{net::SocketAddr, time::Duration};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Reason why a process is not ready, or cannot be queried.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    /// The settings have no `admin` address to query.
    #[error("--ready needs the `admin` address; set it in the configuration")]
    NoAdmin,
    /// The process is not running, or hangs.
    #[error("{admin} does not respond")]
    Silent {
        /// The `admin` address.
        admin: SocketAddr,
        /// The cause.
        #[source]
        source: SendError,
    },
    /// The process reports why it is not ready.
    #[error("{0}")]
    Says(String),
}

/// Requests `/readyz` from the `admin` port of a process on this machine.
///
/// # Errors
/// [`NotReady`].
pub async fn ask(admin: Option<SocketAddr>) -> Result<(), NotReady> {
    let admin = admin.ok_or(NotReady::NoAdmin)?;
    // Linux connects to the loopback address if the unspecified address is given.
    let request = Request::get(format!("http://{admin}/readyz")).body(Bytes::new());
    let request = request.expect("an address and a path form a valid URI");
    let response = Client::new(ClientConfig::default()).send(request, REQUEST_TIMEOUT).await;
    let response = response.map_err(|source| NotReady::Silent { admin, source })?;
    match response.status() {
        StatusCode::OK => Ok(()),
        _ => Err(NotReady::Says(String::from_utf8_lossy(response.body()).trim().to_owned())),
    }
}
