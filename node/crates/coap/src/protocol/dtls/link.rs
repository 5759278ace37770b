//! The results of a link's DTLS handshake.

use super::login::CertificateLogin;
use crate::protocol::{Link, link::Route};

impl Link {
    /// Returns true if the link's DTLS session was established by an abbreviated handshake, or continues a stored one.
    pub fn is_resumed(&self) -> bool {
        matches!(&self.route, Route::Dtls(session) if session.is_resumed)
    }

    /// Returns true if the peer has authenticated with a certificate.
    pub fn has_certificate(&self) -> bool {
        self.certificate().is_some()
    }

    /// Returns the listener's certificate in DER, if the peer has authenticated with a certificate.
    pub fn server_certificate(&self) -> Option<Vec<u8>> {
        Some(self.certificate()?.server.to_vec())
    }

    /// Returns the peer's certificate in DER.
    pub fn peer_certificate(&self) -> Option<Vec<u8>> {
        Some(self.certificate()?.chain.first()?.to_vec())
    }

    /// Returns true if another edge can continue the link's DTLS session.
    pub(in crate::protocol) fn is_stored(&self) -> bool {
        matches!(&self.route, Route::Dtls(session) if session.is_stored())
    }

    /// Makes the link's DTLS session end with this edge, because no other can send the notifications of an observer.
    pub(crate) fn add_observer(&self) {
        if let Route::Dtls(session) = &self.route {
            session.add_observer();
        }
    }

    fn certificate(&self) -> Option<&CertificateLogin> {
        let Route::Dtls(session) = &self.route else { return None };
        session.certificate.as_deref()
    }
}
