//! Plain HTTP at a listener for TLS: a sentence instead of an alert, which clients cannot show.

use banyan_net::plain_answer;
use http::StatusCode;
use std::io;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

/// Answers a client that speaks plain HTTP, and waits until it has read the answer. A TLS handshake begins with 22, a request with a letter.
///
/// # Errors
/// The client was refused, or is gone.
pub(super) async fn refuse(socket: &mut TcpStream) -> io::Result<()> {
    let mut first = [0];
    if socket.peek(&mut first).await? == 0 || !first[0].is_ascii_alphabetic() {
        return Ok(());
    }
    let why = "this port expects TLS: the address begins with https://";
    socket.write_all(&plain_answer::last(StatusCode::BAD_REQUEST, why)).await?;
    socket.shutdown().await?;
    // Closing with unread input would reset the connection, and the client might lose the answer.
    let mut rest = [0; 1_024];
    while socket.read(&mut rest).await? > 0 {}
    Err(io::Error::new(io::ErrorKind::InvalidData, "plain HTTP"))
}
