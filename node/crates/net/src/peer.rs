//! The verified facts about a client's connection.

use crate::session::Session;
use rustls::pki_types::CertificateDer;
use std::{net::SocketAddr, sync::Arc};

/// The other end of a connection, as far as the transport has verified it.
#[derive(Clone, Debug)]
pub struct Peer {
    /// The peer's address.
    pub address: SocketAddr,
    /// The peer's verified certificate chain, leaf first; empty without mutual TLS.
    pub certificates: Vec<CertificateDer<'static>>,
    /// True if the connection is secured by TLS.
    pub secure: bool,
    /// Session of a secure channel on mId.
    pub session: Option<Arc<Session>>,
}
