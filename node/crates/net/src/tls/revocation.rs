//! Closes an open connection when its client certificate, or an intermediate CA in its chain, is revoked.

use super::certificate::{self, CertificateId};
use crate::Stream;
use futures_util::{
    FutureExt,
    future::{BoxFuture, Fuse, FusedFuture},
};
use rustls::pki_types::CertificateDer;
use std::{
    collections::HashSet,
    io,
    pin::Pin,
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::watch,
};

/// A subscription to a listener's future revocation lists. Create it before the handshake, so that no update is missed.
pub(crate) struct RevocationWatch(pub(super) Option<watch::Receiver<HashSet<CertificateId>>>);

impl RevocationWatch {
    /// Returns a stream whose reads and writes fail once a certificate of `chain` is revoked.
    ///
    /// # Errors
    /// A certificate cannot be parsed.
    pub(crate) fn guard(
        self,
        stream: impl Stream + 'static,
        chain: &[CertificateDer<'_>],
    ) -> io::Result<Box<dyn Stream>> {
        let Some(mut lists) = self.0.filter(|_| !chain.is_empty()) else { return Ok(Box::new(stream)) };
        let ids: Vec<CertificateId> =
            chain.iter().map(certificate::id).collect::<Result<_, _>>().map_err(io::Error::other)?;
        let revoked = async move {
            while lists.changed().await.is_ok() {
                if ids.iter().any(|id| lists.borrow().contains(id)) {
                    return;
                }
            }
            // The listener has stopped, and its connections are being drained.
            std::future::pending().await
        };
        Ok(Box::new(Revocable { stream, revoked: revoked.boxed().fuse() }))
    }
}

struct Revocable<S> {
    stream: S,
    revoked: Fuse<BoxFuture<'static, ()>>,
}

impl<S: Unpin> Revocable<S> {
    /// Returns the inner stream unless the certificate is revoked, and wakes the task when that happens.
    fn checked(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut S>> {
        if self.revoked.is_terminated() || self.revoked.poll_unpin(context).is_ready() {
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "the client certificate was revoked",
            ));
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl<S: Stream> AsyncRead for Revocable<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.checked(context)?.poll_read(context, buffer)
    }
}

impl<S: Stream> AsyncWrite for Revocable<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.checked(context)?.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.checked(context)?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.checked(context)?.poll_shutdown(context)
    }
}
