//! The server side of TLS-PSK.
//!
//! If a peer sends several identities (TLS 1.3), the first known one is used. If none is known, the first identity gets
//! a dummy key, derived from the identity and a per-process secret. The handshake then fails exactly as with a wrong
//! key, with the same alerts and timing, so that a peer cannot enumerate the nodes.

use super::{
    FallibleKeyLookup, KeysUnavailable,
    gate::HandshakeGate,
    scan::PskIdentities,
    suites::{LEGACY_SUITE, PskError, SUITES, context, export, handshake_error},
};
use crate::{
    AcceptFuture, Channel, Peer, Stream,
    session::{Key, KeyOwner, Session},
};
use aws_lc_rs::hmac;
use openssl::{
    ex_data::Index,
    ssl::{AlpnError, Ssl, SslContext, SslMethod, select_next_proto},
};
use parking_lot::Mutex;
use std::{
    fmt,
    future::poll_fn,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::AsyncWriteExt,
    net::TcpStream,
    time::{Instant, sleep_until},
};
use tokio_openssl::SslStream;
use tracing::debug;

/// Minimum delay before the alert of a failed handshake: well above the duration of a lookup, and short enough for a
/// legitimate peer with a mistyped key.
const ALERT_DELAY: Duration = Duration::from_millis(50);

/// Server options.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PskConfig {
    /// Accepts [`LEGACY_SUITE`] from peers that support nothing better. Default: no.
    pub legacy: bool,
}

/// Channel for peers that have a key known to `L`.
pub struct Psk<L> {
    context: SslContext,
    answers: Index<Ssl, Arc<Mutex<LookupResults>>>,
    lookup: L,
    stand_in: hmac::Key,
}

/// The lookup results of one handshake, read by OpenSSL's callback.
#[derive(Default)]
struct LookupResults {
    answers: Vec<LookupResult>,
    /// Index of the result that OpenSSL used.
    used_index: Option<usize>,
}

struct LookupResult {
    identity: Vec<u8>,
    key: Key,
    /// `None` for a dummy key.
    owner: Option<KeyOwner>,
}

enum Step {
    Identified(PskIdentities),
    Done,
}

impl<L: FallibleKeyLookup> Psk<L> {
    /// Creates the channel for a listener. Key lookups count toward the server's handshake timeout.
    ///
    /// # Errors
    /// [`PskError`].
    pub fn new(lookup: L, config: PskConfig) -> Result<Psk<L>, PskError> {
        let answers = Ssl::new_ex_index::<Arc<Mutex<LookupResults>>>()?;
        let mut suites = SUITES.to_vec();
        suites.extend(config.legacy.then_some(LEGACY_SUITE));
        let mut context = context(SslMethod::tls_server(), &suites)?;
        // This also covers TLS 1.3: OpenSSL uses the same callback if no other is set, and the key with SHA-256.
        context.set_psk_server_callback(move |ssl, identity, key| {
            let answers = ssl.ex_data(answers).zip(identity);
            Ok(answers.map_or(0, |(answers, identity)| answers.lock().write_key(identity, key)))
        });
        context.set_alpn_select_callback(|_, offered| {
            select_next_proto(b"\x02h2\x08http/1.1", offered).ok_or(AlpnError::NOACK)
        });
        let mut secret = zeroize::Zeroizing::new([0; banyan_model::security::KEY_OCTETS]);
        openssl::rand::rand_bytes(secret.as_mut())?;
        let stand_in = hmac::Key::new(hmac::HMAC_SHA256, secret.as_ref());
        Ok(Psk { context: context.build(), answers, lookup, stand_in })
    }

    async fn handshake(&self, socket: TcpStream, address: SocketAddr) -> io::Result<(Box<dyn Stream>, Peer)> {
        let responses = Arc::new(Mutex::new(LookupResults::default()));
        let mut ssl = Ssl::new(&self.context)?;
        ssl.set_ex_data(self.answers, Arc::clone(&responses));
        let mut stream = SslStream::new(ssl, HandshakeGate::new(socket))?;
        let mut identified_at = None;
        loop {
            let identities = match poll_fn(|context| step(&mut stream, context)).await {
                Ok(Step::Identified(identities)) => identities,
                Ok(Step::Done) => break,
                Err(failure) => {
                    send_alert(stream.get_mut(), identified_at).await;
                    return Err(failure);
                }
            };
            identified_at.get_or_insert_with(Instant::now);
            let Ok(response) = self.look_up(identities, address).await else {
                // Gateways before 0.5.0 take any alert, and even an orderly close, for a rejection of their key.
                stream.get_ref().socket().set_zero_linger()?;
                return Err(io::Error::other(KeysUnavailable));
            };
            responses.lock().answers.extend(response);
        }
        stream.get_mut().open();
        // There are no certificates, so a successful handshake used a key, and the peer can only have a known one.
        let owner = responses
            .lock()
            .take_owner()
            .ok_or_else(|| io::Error::other("handshake completed without a known key"))?;
        let session = Session::new(owner, export(stream.ssl())?);
        let peer = Peer { address, certificates: Vec::new(), secure: true, session: Some(Arc::new(session)) };
        Ok((Box::new(stream), peer))
    }

    /// Looks up the first known identity. If none is known, returns the first identity with a dummy key.
    async fn look_up(
        &self,
        identities: PskIdentities,
        peer: SocketAddr,
    ) -> Result<Option<LookupResult>, KeysUnavailable> {
        // Always computed, so that an unknown identity takes no longer.
        let stand_in = identities.first().and_then(|first| {
            let key = Key::from_slice(hmac::sign(&self.stand_in, first).as_ref())?;
            Some(LookupResult { identity: first.clone(), key, owner: None })
        });
        for identity in identities {
            if let Some((key, owner)) = self.lookup.try_key(&identity, peer).await? {
                return Ok(Some(LookupResult { identity, key, owner: Some(owner) }));
            }
        }
        Ok(stand_in)
    }
}

impl<L: FallibleKeyLookup> Channel for Psk<L> {
    fn accept(&self, socket: TcpStream, address: SocketAddr) -> AcceptFuture<'_> {
        Box::pin(self.handshake(socket, address))
    }
}

impl<L> fmt::Debug for Psk<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Psk")
    }
}

/// Drives the handshake until it finishes or the peer has sent identities.
fn step(
    stream: &mut SslStream<HandshakeGate<TcpStream>>,
    context: &mut Context<'_>,
) -> Poll<io::Result<Step>> {
    let progress = Pin::new(&mut *stream).poll_accept(context);
    if let Some(identities) = stream.get_mut().next_identities() {
        return Poll::Ready(Ok(Step::Identified(identities)));
    }
    progress.map(|result| result.map(|()| Step::Done).map_err(handshake_error))
}

/// Sends the alert of a failed handshake. The alert is delayed to a multiple of [`ALERT_DELAY`] after the identity
/// arrived, so that it does not reveal the duration of the lookup.
async fn send_alert(gate: &mut HandshakeGate<TcpStream>, identified_at: Option<Instant>) {
    let Some((socket, alert)) = gate.take_alert() else { return };
    if let Some(start) = identified_at {
        let steps = start.elapsed().as_nanos() / ALERT_DELAY.as_nanos() + 1;
        sleep_until(start + ALERT_DELAY * u32::try_from(steps).unwrap_or(u32::MAX)).await;
    }
    // Errors do not matter: the peer may be gone.
    if let Err(gone) = socket.write_all(&alert).await {
        debug!(%gone, "failed to send a TLS alert to a peer");
    }
}

impl LookupResults {
    /// Writes the key of the identity that OpenSSL requests, and returns its length, or 0 if the identity was not
    /// looked up.
    fn write_key(&mut self, identity: &[u8], key: &mut [u8]) -> usize {
        let index = self.answers.iter().position(|response| as_c_string(&response.identity) == identity);
        let Some(secret) = index.map(|index| self.answers[index].key.expose()) else { return 0 };
        let Some(target) = key.get_mut(..secret.len()) else { return 0 };
        target.copy_from_slice(secret);
        self.used_index = index;
        secret.len()
    }

    /// Returns the owner of the key that was used, and drops the keys.
    fn take_owner(&mut self) -> Option<KeyOwner> {
        let LookupResults { answers: mut responses, used_index } = std::mem::take(self);
        responses.get_mut(used_index?)?.owner.take()
    }
}

/// Returns an identity as OpenSSL's callback sees it: a C string, which ends at the first zero.
fn as_c_string(identity: &[u8]) -> &[u8] {
    identity.split(|byte| *byte == 0).next().unwrap_or_default()
}
