//! Turns an accepted connection into a stream and a peer: in plaintext, over TLS, or over another channel that
//! authenticates the peer.

use crate::{Peer, tls::ReloadingTls};
use std::{fmt, io, net::SocketAddr, pin::Pin};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::TlsAcceptor;

/// Stream of an established channel.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// Future that [`Channel::accept`] returns.
pub type AcceptFuture<'a> = Pin<Box<dyn Future<Output = io::Result<(Box<dyn Stream>, Peer)>> + Send + 'a>>;

/// Secures accepted connections. The server enforces the timeout; dropping the future aborts the handshake.
pub trait Channel: fmt::Debug + Send + Sync + 'static {
    /// Performs the handshake.
    ///
    /// # Errors
    /// The handshake failed; the peer gets only the alert that was sent.
    fn accept(&self, socket: TcpStream, address: SocketAddr) -> AcceptFuture<'_>;

    /// Returns true if the channel has a handshake, which is rate-limited per network.
    fn shakes_hands(&self) -> bool {
        true
    }
}

/// Plain TCP, without authentication.
#[derive(Clone, Copy, Debug, Default)]
pub struct Plain;

impl Channel for Plain {
    fn accept(&self, socket: TcpStream, address: SocketAddr) -> AcceptFuture<'_> {
        let peer = Peer { address, certificates: Vec::new(), secure: false, session: None };
        Box::pin(async { Ok((Box::new(socket) as Box<dyn Stream>, peer)) })
    }

    fn shakes_hands(&self) -> bool {
        false
    }
}

impl Channel for ReloadingTls {
    fn accept(&self, socket: TcpStream, address: SocketAddr) -> AcceptFuture<'_> {
        let revocations = self.watch_revocations();
        let acceptor = TlsAcceptor::from(self.current());
        Box::pin(async move {
            let stream = acceptor.accept(socket).await?;
            let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
            let certificates = certificates.iter().map(|one| one.clone().into_owned()).collect();
            let peer = Peer { address, certificates, secure: true, session: None };
            Ok((revocations.guard(stream, &peer.certificates)?, peer))
        })
    }
}
