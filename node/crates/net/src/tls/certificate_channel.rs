//! Certificate-based mId sessions (TS 102 690 clause 8): a TLS client certificate authenticates the node, and an
//! exporter derives a key.
//!
//! In TLS 1.3, the client finishes its handshake and exports a key before the server has checked its certificate. A
//! session therefore exists only after the server has finished too, and only the client knows the key that it exported
//! in a rejected handshake.

use super::ReloadingTls;
use crate::{
    AcceptFuture, Channel, Peer, Stream,
    session::{Key, KeyOwner, Session},
};
use rustls::pki_types::CertificateDer;
use std::{fmt, io, net::SocketAddr, sync::Arc};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use zeroize::Zeroizing;

/// Maps verified certificates to their owners.
pub trait Owners: Send + Sync + 'static {
    /// Returns the owner, if this listener accepts it.
    ///
    /// # Errors
    /// The reason for the rejection, which is logged.
    fn owner(&self, certificate: &CertificateDer<'_>) -> Result<KeyOwner, String>;
}

/// Requires a client certificate and creates a session for it.
pub struct CertificateChannel<O> {
    tls: ReloadingTls,
    label: &'static str,
    owners: O,
}

impl<O: Owners> CertificateChannel<O> {
    /// Creates the channel. `tls` must come from [`ReloadingTls::exporting`]; `label` is the exporter label.
    pub fn new(tls: ReloadingTls, label: &'static str, owners: O) -> CertificateChannel<O> {
        CertificateChannel { tls, label, owners }
    }

    async fn handshake(&self, socket: TcpStream, address: SocketAddr) -> io::Result<(Box<dyn Stream>, Peer)> {
        let revocations = self.tls.watch_revocations();
        let stream = TlsAcceptor::from(self.tls.current()).accept(socket).await?;
        let connection = stream.get_ref().1;
        let certificates = connection.peer_certificates().unwrap_or_default();
        let leaf =
            certificates.first().ok_or_else(|| io::Error::other("the client presented no certificate"))?;
        let owner = self.owners.owner(leaf).map_err(io::Error::other)?;
        let mut secret = Zeroizing::new([0_u8; banyan_model::security::KEY_OCTETS]);
        connection
            .export_keying_material(secret.as_mut(), self.label.as_bytes(), None)
            .map_err(io::Error::other)?;
        let certificates = certificates.iter().map(|one| one.clone().into_owned()).collect();
        let session = Arc::new(Session::new(owner, Key::new(*secret)));
        let peer = Peer { address, certificates, secure: true, session: Some(session) };
        Ok((revocations.guard(stream, &peer.certificates)?, peer))
    }
}

impl<O: Owners> Channel for CertificateChannel<O> {
    fn accept(&self, socket: TcpStream, address: SocketAddr) -> AcceptFuture<'_> {
        Box::pin(self.handshake(socket, address))
    }
}

impl<O> fmt::Debug for CertificateChannel<O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateChannel").field("label", &self.label).finish_non_exhaustive()
    }
}
