//! Responds to plain HTTP on a TLS listener with an error message instead of a TLS alert, which clients cannot display.

use banyan_net::plain_answer;
use http::StatusCode;
use std::io;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

/// Rejects a client that sends plain HTTP, and waits until it has read the response. A TLS handshake starts with the
/// byte 22, an HTTP request with a letter.
///
/// # Errors
/// The client was rejected or has disconnected.
pub(super) async fn refuse(socket: &mut TcpStream) -> io::Result<()> {
    let mut first = [0];
    if socket.peek(&mut first).await? == 0 || !first[0].is_ascii_alphabetic() {
        return Ok(());
    }
    let why = "this port expects TLS; use a URL that starts with https://";
    socket.write_all(&plain_answer::last(StatusCode::BAD_REQUEST, why)).await?;
    socket.shutdown().await?;
    // Closing with unread input would reset the connection, and the client might lose the response.
    let mut rest = [0; 1_024];
    while socket.read(&mut rest).await? > 0 {}
    Err(io::Error::new(io::ErrorKind::InvalidData, "plain HTTP"))
}
