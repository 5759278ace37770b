//! The handshake with a peer whose address is verified.
//!
//! An unknown identity gets a random key, so that it fails exactly like a wrong key: without a response. A certificate is
//! checked when OpenSSL has completed the handshake, but before the final flight is sent.

use super::{
    DtlsListener, HANDSHAKES_MAX, WAITING_MAX,
    context::Secrets,
    datagrams::Datagrams,
    hello::{Prelude, access_denied, records},
    login::{Chain, Login, LoginError, common_name},
    resumption::SavedSession,
};
use crate::protocol::{DatagramPath, psk_owner::PskOwner};
use banyan_net::tls::CertificateDer;
use bytes::Bytes;
use openssl::ssl::{ErrorCode, SslStream};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};
use zeroize::Zeroizing;

/// Interval at which OpenSSL can retransmit its messages, and at which a failed lookup is retried.
const TICK: Duration = Duration::from_secs(1);
/// Handshake timeout while the listener cannot start any more handshakes.
const TIMEOUT_WHEN_FULL: Duration = Duration::from_secs(60);
/// Maximum size of a client's certificates, which stay in memory with the session.
const CHAIN_BYTES_MAX: usize = 8 << 10;

/// A handshake in progress.
pub(super) struct Handshake<'a> {
    listener: &'a DtlsListener,
    path: DatagramPath,
    stream: SslStream<Datagrams>,
    secrets: Arc<Secrets>,
    /// The session that the peer may resume, and its renewed login.
    offer: Option<(SavedSession, Login)>,
    /// The identity that the peer has presented, and its owner if known.
    claim: Option<(Vec<u8>, Option<PskOwner>)>,
    /// True if a ChangeCipherSpec has followed the claim, so that only a wrong key makes the Finished unreadable.
    expects_finished: bool,
    /// The listener's count of revocations before the credential was looked up.
    revocations: u64,
    is_reported: bool,
    early_data: Vec<Bytes>,
}

/// A completed handshake whose final flight is not sent yet.
pub(super) struct Completion {
    pub(super) stream: SslStream<Datagrams>,
    pub(super) login: Login,
    pub(super) revocations: u64,
    /// The records with application data that have arrived during the handshake.
    pub(super) early_data: Vec<Bytes>,
}

impl<'a> Handshake<'a> {
    /// Starts a handshake at the point that the stateless cookie exchange has reached.
    pub(super) async fn start(
        listener: &'a DtlsListener,
        path: DatagramPath,
        prelude: Prelude,
        saved: Option<SavedSession>,
    ) -> Result<Self, String> {
        let secrets = Arc::<Secrets>::default();
        let stream = || {
            let mut ssl = listener.context.new_ssl(Arc::clone(&secrets))?;
            if let Some((files, _)) = &listener.options.certificates {
                files.current().configure(&mut ssl)?;
            }
            SslStream::new(ssl, Datagrams::default())
        };
        let mut handshake = Handshake {
            listener,
            path,
            stream: stream().map_err(|error| error.to_string())?,
            secrets,
            offer: None,
            claim: None,
            expects_finished: false,
            revocations: listener.revocations.load(Ordering::Acquire),
            is_reported: false,
            early_data: Vec::new(),
        };
        for hello in prelude.hellos {
            handshake.step(Some(hello.into()))?;
        }
        let datagrams = handshake.stream.get_mut();
        datagrams.output.clear();
        datagrams.sequence_offset = prelude.sequence_offset;
        if let Some(saved) = saved {
            handshake.offer_resumption(saved).await?;
        }
        Ok(handshake)
    }

    /// Lets OpenSSL resume a session if its credential is still valid. After an error, the peer's next ClientHello starts
    /// another attempt.
    async fn offer_resumption(&mut self, saved: SavedSession) -> Result<(), String> {
        match self.listener.renew_login(&saved.login, self.path.peer).await {
            Ok(login) => {
                if self.listener.keys.may_resume(&login.owner).await? {
                    *self.secrets.session.lock() = Some(saved.der.clone());
                    self.offer = Some((saved, login));
                }
            }
            Err(LoginError::Rejected(why)) => {
                tracing::debug!(peer = %self.path.peer, why, "DTLS session not resumed")
            }
            Err(LoginError::Unavailable(why)) => return Err(why),
        }
        Ok(())
    }

    /// Processes the peer's datagrams until the handshake is complete.
    pub(super) async fn finish(
        mut self,
        datagrams: &mut mpsc::Receiver<Bytes>,
    ) -> Result<Completion, String> {
        let start = Instant::now();
        loop {
            let result = match timeout(TICK, datagrams.recv()).await {
                Ok(datagram) => self.receive(datagram.ok_or("the peer started another handshake")?).await,
                Err(_) => self.step(None),
            };
            if result == Ok(true) {
                let login = self.authenticate().await?;
                let Handshake { stream, revocations, early_data, .. } = self;
                return Ok(Completion { stream, login, revocations, early_data });
            }
            for datagram in std::mem::take(&mut self.stream.get_mut().output) {
                self.listener.socket.send_or_drop(&datagram, self.path);
            }
            if let Err(why) = result {
                self.report_key();
                self.report(&[], HandshakeFailure::Other(&why));
                return Err(why);
            }
            if start.elapsed() > TIMEOUT_WHEN_FULL && self.listener.handshakes.lock().len() >= HANDSHAKES_MAX
            {
                return Err("the handshake timed out while others were waiting".to_owned());
            }
        }
    }

    /// Returns true if the handshake is complete.
    async fn receive(&mut self, datagram: Bytes) -> Result<bool, String> {
        let mut rest = datagram.clone();
        let mut is_complete = false;
        for record in records(&datagram) {
            let bytes = rest.split_to(record.size());
            if record.is_application_data() {
                self.early_data.push(bytes);
                self.early_data.truncate(WAITING_MAX);
            } else if !is_complete {
                if let Some(identity) = record.identity().filter(|_| self.claim.is_none())
                    && !self.look_up(identity).await
                {
                    break;
                }
                is_complete = self.step(Some(bytes))?;
                self.expects_finished |= self.claim.is_some() && record.is_change_cipher_spec();
                if !is_complete && self.expects_finished && record.is_finished() {
                    self.report_key();
                }
            }
        }
        Ok(is_complete)
    }

    /// Returns false if the key lookup failed; the peer then retransmits its message.
    async fn look_up(&mut self, identity: &[u8]) -> bool {
        let owner = match self.listener.keys.find(identity, self.path.peer).await {
            Ok(owner) => owner,
            Err(why) => {
                tracing::warn!(peer = %self.path.peer, why, "failed to look up a DTLS key");
                return false;
            }
        };
        let stand_in = || Zeroizing::new(rand::random::<[u8; 16]>().to_vec());
        self.secrets.key.get_or_init(|| owner.as_ref().map_or_else(stand_in, |owner| owner.key.clone()));
        self.claim = Some((identity.to_vec(), owner));
        true
    }

    /// Returns the login of a completed handshake. Only OpenSSL's result selects the credential, because a peer can offer
    /// a session ID or an identity whose secret it does not have, and then use another credential.
    async fn authenticate(&mut self) -> Result<Login, String> {
        let ssl = self.stream.ssl();
        let login = if ssl.session_reused() {
            let (saved, login) = self.offer.take().ok_or("an unknown session was resumed")?;
            self.stream.get_mut().fragment_bytes_max = saved.fragment_bytes_max;
            login
        } else if ssl.current_cipher().is_some_and(|suite| suite.name().starts_with("PSK-")) {
            let owner = self.claim.take().and_then(|(_, owner)| owner);
            Login::from(owner.ok_or("the handshake completed without a known key")?)
        } else {
            self.check_certificate().await?
        };
        Ok(login)
    }

    async fn check_certificate(&mut self) -> Result<Login, String> {
        let chain = self.peer_chain()?;
        let why = loop {
            if chain.iter().map(|certificate| certificate.len()).sum::<usize>() > CHAIN_BYTES_MAX {
                break format!("the certificate chain is longer than {CHAIN_BYTES_MAX} bytes");
            }
            match self.listener.certificate_login(&chain, self.path.peer).await {
                Ok(login) => return Ok(login),
                Err(LoginError::Rejected(why)) => break why,
                Err(LoginError::Unavailable(why)) => {
                    tracing::debug!(peer = %self.path.peer, why, "failed to look up a DTLS certificate");
                    sleep(TICK).await;
                }
            }
        };
        self.report(&common_name(&chain), HandshakeFailure::Other(&why));
        if let Some(record) = self.stream.get_ref().output.first().and_then(|flight| records(flight).next()) {
            self.listener.socket.send_or_drop(&access_denied(record), self.path);
        }
        Err(why)
    }

    fn peer_chain(&self) -> Result<Chain, String> {
        let ssl = self.stream.ssl();
        let leaf = ssl.peer_certificate().ok_or("the client presented no certificate")?;
        let chain = std::iter::once(&*leaf).chain(ssl.peer_cert_chain().into_iter().flatten());
        chain
            .map(|certificate| {
                certificate.to_der().map(CertificateDer::from).map_err(|error| error.to_string())
            })
            .collect()
    }

    /// Returns true if the handshake is complete.
    fn step(&mut self, record: Option<Bytes>) -> Result<bool, String> {
        self.stream.get_mut().input = record;
        match self.stream.accept() {
            Ok(()) => Ok(true),
            Err(error) if error.code() == ErrorCode::WANT_READ => Ok(false),
            Err(error) => {
                let reason = error.ssl_error().and_then(|stack| stack.errors().first()?.reason());
                Err(reason.map_or_else(|| error.to_string(), str::to_owned))
            }
        }
    }

    fn report_key(&mut self) {
        let Some((identity, owner)) = self.claim.clone() else { return };
        let failure = match owner {
            Some(owner) => HandshakeFailure::WrongKey { expected_bytes: owner.key.len() },
            None => HandshakeFailure::Other("unknown identity"),
        };
        self.report(&identity, failure);
    }

    /// Reports to the operator, once, why the peer is rejected.
    fn report(&mut self, identity: &[u8], failure: HandshakeFailure<'_>) {
        if !std::mem::replace(&mut self.is_reported, true) {
            self.listener.keys.refused(identity, self.path.peer, &failure.to_string());
            (self.listener.options.on_failure)(identity, self.path.peer, failure);
        }
    }
}

/// The reason for rejecting a peer.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum HandshakeFailure<'a> {
    #[error("wrong key; the expected key has {expected_bytes} bytes")]
    WrongKey { expected_bytes: usize },
    #[error("{0}")]
    Other(&'a str),
}
