//! Mutual TLS for the node's gRPC port. The files are watched, so a renewed certificate needs no restart.

use banyan_client::Tls;
use banyan_net::tls::{ClientFiles, KeyFiles, ReloadingTls, TlsError};
use futures_util::{Stream, stream};
use std::{io, sync::Arc, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Semaphore, mpsc},
    task::JoinSet,
    time::timeout,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

const HANDSHAKES_MAX: usize = 256;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Returns connections that have completed the handshake with a certificate signed by the cluster's CA.
///
/// # Errors
/// [`TlsError`] if the files are unusable.
pub(super) fn incoming(
    listener: TcpListener,
    files: Tls,
) -> Result<impl Stream<Item = io::Result<TlsStream<TcpStream>>>, TlsError> {
    let clients = ClientFiles { roots: files.ca, revoked: None };
    let files =
        ReloadingTls::read(KeyFiles { certificate: files.certificate, key: files.key }, Some(clients))?;
    let (sender, receiver) = mpsc::channel(HANDSHAKES_MAX);
    let accepting = AcceptTask(crate::task::spawn(accept(listener, files, sender)));
    Ok(stream::unfold((receiver, accepting), |(mut receiver, accepting)| async move {
        let connection = receiver.recv().await?;
        Some((Ok(connection), (receiver, accepting)))
    }))
}

/// Stops the accepting task when the stream is dropped.
struct AcceptTask(tokio::task::JoinHandle<()>);

impl Drop for AcceptTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn accept(listener: TcpListener, files: ReloadingTls, ready: mpsc::Sender<TlsStream<TcpStream>>) {
    let permits = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    let mut handshakes = JoinSet::new();
    loop {
        while handshakes.try_join_next().is_some() {}
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let accepted = listener.accept().await.and_then(|(socket, from)| {
            socket.set_nodelay(true)?;
            Ok((socket, from))
        });
        let (socket, from) = match accepted {
            Ok(accepted) => accepted,
            // File descriptors have run out, or the peer was gone before it was accepted: the listener still works.
            Err(failure) => {
                tracing::warn!(%failure, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let acceptor = TlsAcceptor::from(files.current());
        let ready = ready.clone();
        crate::task::spawn_in(&mut handshakes, async move {
            match timeout(HANDSHAKE_TIMEOUT, acceptor.accept(socket)).await {
                // A stopping server accepts no more connections.
                Ok(Ok(connection)) => drop(ready.send(connection).await),
                Ok(Err(failure)) => tracing::debug!(%from, %failure, "TLS handshake failed"),
                Err(_) => tracing::debug!(%from, "TLS handshake timed out"),
            }
            drop(permit);
        });
    }
}
