//! Decides whether the credential of a peer is valid now: after a handshake, before a resumption or a takeover, and when the
//! certificate files change.

use super::{DtlsListener, SWEEP_EVERY};
use crate::protocol::PskOwner;
use banyan_http::identity::CredentialWatch;
use banyan_net::{
    Peer,
    tls::{CertificateDer, certificate},
};
use banyan_program::clock;
use futures_util::future::BoxFuture;
use std::{
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
};
use tokio::{task::yield_now, time::sleep};

/// A client's certificates, leaf first.
pub(super) type Chain = Arc<[CertificateDer<'static>]>;

/// Maps verified certificates to entities.
pub(crate) trait CertificateLookup: Send + Sync + 'static {
    /// Returns the owner of the peer's certificate, whose commonName is `name`.
    fn find<'a>(
        &'a self,
        name: &'a [u8],
        peer: &'a Peer,
    ) -> BoxFuture<'a, Result<CertificateOwner, LoginError>>;
}

pub(crate) struct CertificateOwner {
    pub(crate) entity: String,
    /// Ends when the certificate expires or no longer belongs to the entity.
    pub(crate) watch: CredentialWatch,
}

pub(crate) enum LoginError {
    Rejected(String),
    /// The lookup failed, and can be retried.
    Unavailable(String),
}

/// An authenticated peer. A session shares it with the state from which it can be resumed.
#[derive(Clone)]
pub(super) struct Login {
    pub(super) owner: Arc<PskOwner>,
    pub(super) certificate: Option<Arc<CertificateLogin>>,
}

impl From<PskOwner> for Login {
    fn from(owner: PskOwner) -> Login {
        Login { owner: Arc::new(owner), certificate: None }
    }
}

pub(super) struct CertificateLogin {
    pub(super) chain: Chain,
    /// The listener's certificate.
    pub(super) server: Arc<[u8]>,
    pub(super) watch: CredentialWatch,
}

/// Returns the name under which a certificate is reported to the operator.
pub(super) fn common_name(chain: &Chain) -> Vec<u8> {
    chain.first().and_then(|leaf| certificate::common_name(leaf).ok()?).unwrap_or_default().into_bytes()
}

impl DtlsListener {
    /// Authenticates a peer that has the private key of a chain's leaf.
    pub(super) async fn certificate_login(
        &self,
        chain: &Chain,
        address: SocketAddr,
    ) -> Result<Login, LoginError> {
        let Some((files, owners)) = &self.options.certificates else {
            return Err(LoginError::Rejected("coap.client_ca is not set".to_owned()));
        };
        let files = files.current();
        files.verify(chain).map_err(|error| LoginError::Rejected(error.to_string()))?;
        let peer = Peer { address, certificates: chain.to_vec(), secure: true, session: None };
        let CertificateOwner { entity, watch } = owners.find(&common_name(chain), &peer).await?;
        // The verifier accepts a certificate during its last second, in which the watch has already ended.
        if watch.has_ended() {
            return Err(LoginError::Rejected("the certificate has expired or was revoked".to_owned()));
        }
        let identity = certificate::sha256(&chain[0]).to_vec();
        Ok(Login {
            owner: Arc::new(PskOwner { identity, key: Vec::new().into(), entity, origin: None }),
            certificate: Some(Arc::new(CertificateLogin {
                chain: Arc::clone(chain),
                server: files.leaf(),
                watch,
            })),
        })
    }

    /// Checks that the credential of an earlier login still authenticates the same entity.
    pub(super) async fn renew_login(
        &self,
        earlier: &Login,
        address: SocketAddr,
    ) -> Result<Login, LoginError> {
        let chain = earlier.certificate.as_ref().map(|certificate| &certificate.chain);
        self.current_login(chain, &earlier.owner.identity, address, |owner| owner.is_same(&earlier.owner))
            .await
    }

    /// Looks up a certificate or else a PSK identity, whose owner must be the expected one.
    pub(super) async fn current_login(
        &self,
        chain: Option<&Chain>,
        identity: &[u8],
        address: SocketAddr,
        is_expected: impl Fn(&PskOwner) -> bool,
    ) -> Result<Login, LoginError> {
        let current = match chain {
            Some(chain) => Some(self.certificate_login(chain, address).await?),
            None => {
                self.keys.find(identity, address).await.map_err(LoginError::Unavailable)?.map(Login::from)
            }
        };
        current
            .filter(|Login { owner, .. }| is_expected(owner) && !owner.has_expired(clock::now_ms()))
            .ok_or_else(|| {
                LoginError::Rejected("the credential has expired, or was revoked or changed".to_owned())
            })
    }

    /// Closes the sessions whose certificates a new revocation list or a new set of CAs rejects.
    pub(super) async fn follow_certificate_files(&self) {
        let Some((files, _)) = &self.options.certificates else { return };
        let mut applied = files.current();
        loop {
            sleep(SWEEP_EVERY).await;
            let current = files.current();
            if Arc::ptr_eq(&current, &applied) {
                continue;
            }
            applied = current;
            self.revocations.fetch_add(1, Ordering::AcqRel);
            let sessions: Vec<_> = self.sessions.lock().iter().cloned().collect();
            for session in sessions {
                let Some(certificate) = &session.certificate else { continue };
                if let Err(error) = applied.verify(&certificate.chain) {
                    tracing::debug!(source = %session.address(), %error, "DTLS session closed");
                    session.close();
                }
                yield_now().await;
            }
        }
    }
}
