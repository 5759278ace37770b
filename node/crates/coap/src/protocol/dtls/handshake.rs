//! The handshake with a peer whose address is verified.
//!
//! An unknown identity gets a random key, so that it fails exactly like a wrong key: without a response.

use super::{
    DtlsListener,
    hello::{Prelude, records},
    session::{Datagrams, flush},
};
use crate::protocol::{DatagramPath, psk_owner::PskOwner};
use banyan_net::mid::PskError;
use bytes::Bytes;
use openssl::{
    ex_data::Index,
    ssl::{
        ErrorCode, Ssl, SslContext, SslMethod, SslMode, SslOptions, SslSessionCacheMode, SslStream,
        SslVersion,
    },
};
use std::{
    sync::{Arc, OnceLock, atomic::Ordering},
    time::Duration,
};
use tokio::{sync::mpsc, time::timeout};
use zeroize::Zeroizing;

/// The suite that CoAP requires comes first, because its records are the shortest. LwM2M also requires the last suite.
const SUITES: &str = "PSK-AES128-CCM8:PSK-AES128-CCM:PSK-AES128-GCM-SHA256:PSK-AES128-CBC-SHA256";
/// `SSL_OP_NO_ENCRYPT_THEN_MAC`. With that extension, a record with a wrong MAC closes the session, and anyone can send
/// such a record.
const NO_ENCRYPT_THEN_MAC: SslOptions = SslOptions::from_bits_retain(1 << 19);
const MTU: u32 = 1_200;
/// Interval at which OpenSSL can retransmit its messages.
const TICK: Duration = Duration::from_secs(1);

type KeySlot = Arc<OnceLock<Zeroizing<Vec<u8>>>>;

/// The settings of all handshakes.
pub(super) struct Context {
    context: SslContext,
    key: Index<Ssl, KeySlot>,
}

impl Context {
    pub(super) fn new() -> Result<Context, PskError> {
        let key = Ssl::new_ex_index::<KeySlot>()?;
        let mut context = SslContext::builder(SslMethod::dtls())?;
        context.set_min_proto_version(Some(SslVersion::DTLS1_2))?;
        // OpenSSL's security level 1 excludes the CCM_8 cipher suites.
        context.set_security_level(0);
        context.set_cipher_list(SUITES)?;
        context.set_options(
            SslOptions::NO_TICKET
                | SslOptions::NO_RENEGOTIATION
                | SslOptions::NO_COMPRESSION
                | SslOptions::CIPHER_SERVER_PREFERENCE
                | SslOptions::NO_QUERY_MTU
                | SslOptions::COOKIE_EXCHANGE
                | NO_ENCRYPT_THEN_MAC,
        );
        context.set_session_cache_mode(SslSessionCacheMode::OFF);
        context.set_mode(SslMode::RELEASE_BUFFERS);
        // The listener has sent and checked the real cookie; OpenSSL's own HelloVerifyRequest is discarded.
        context.set_cookie_generate_cb(|_, _| Ok(1));
        context.set_cookie_verify_cb(|_, _| true);
        context.set_psk_server_callback(move |ssl, _, out| {
            let secret = ssl.ex_data(key).and_then(|slot| slot.get());
            let Some((secret, out)) = secret.and_then(|secret| Some((secret, out.get_mut(..secret.len())?)))
            else {
                return Ok(0);
            };
            out.copy_from_slice(secret);
            Ok(secret.len())
        });
        Ok(Context { context: context.build(), key })
    }
}

/// A handshake in progress.
pub(super) struct Handshake<'a> {
    listener: &'a DtlsListener,
    path: DatagramPath,
    stream: SslStream<Datagrams>,
    key: KeySlot,
    /// The identity that the peer has presented, and its owner if known.
    claim: Option<(Vec<u8>, Option<PskOwner>)>,
    /// The listener's count of revocations before the key was looked up.
    revocations: u64,
    is_reported: bool,
}

impl<'a> Handshake<'a> {
    /// Starts a handshake at the point that the stateless cookie exchange has reached.
    pub(super) fn new(
        listener: &'a DtlsListener,
        path: DatagramPath,
        prelude: Prelude,
    ) -> Result<Self, String> {
        let key = KeySlot::default();
        let stream = || {
            let mut ssl = Ssl::new(&listener.context.context)?;
            ssl.set_mtu(MTU)?;
            ssl.set_ex_data(listener.context.key, Arc::clone(&key));
            SslStream::new(ssl, Datagrams::default())
        };
        let stream = stream().map_err(|error| error.to_string())?;
        let mut handshake =
            Handshake { listener, path, stream, key, claim: None, revocations: 0, is_reported: false };
        for hello in prelude.hellos {
            handshake.step(Some(hello.into()))?;
        }
        let datagrams = handshake.stream.get_mut();
        datagrams.output.clear();
        datagrams.sequence_offset = prelude.sequence_offset;
        Ok(handshake)
    }

    /// Processes the peer's datagrams until the handshake is complete. The final flight is not sent yet.
    pub(super) async fn finish(
        mut self,
        datagrams: &mut mpsc::Receiver<Bytes>,
    ) -> Result<(SslStream<Datagrams>, PskOwner, u64), String> {
        loop {
            let datagram = match timeout(TICK, datagrams.recv()).await {
                Ok(datagram) => Some(datagram.ok_or("the peer started another handshake")?),
                Err(_) => None,
            };
            let all = || records(datagram.as_deref().unwrap_or_default());
            let has_finished = all().any(|record| record.is_finished());
            if let Some(identity) =
                all().find_map(|record| record.identity()).filter(|_| self.claim.is_none())
                && !self.look_up(identity).await
            {
                continue;
            }
            let result = self.step(datagram);
            if result == Ok(true) {
                let owner = self.confirmed_owner().await?;
                return Ok((self.stream, owner, self.revocations));
            }
            flush(&mut self.stream, &self.listener.socket, self.path);
            match (result, &self.claim) {
                (Err(why), None) => return Err(self.report(&why)),
                (Err(why), Some(_)) => return Err(self.report_key().unwrap_or(why)),
                (Ok(_), Some(_)) if has_finished => drop(self.report_key()),
                (Ok(_), _) => {}
            }
        }
    }

    /// Returns false if the key lookup failed; the peer then retransmits its message.
    async fn look_up(&mut self, identity: &[u8]) -> bool {
        self.revocations = self.listener.revocations.load(Ordering::Acquire);
        let owner = match self.listener.keys.find(identity, self.path.peer).await {
            Ok(owner) => owner,
            Err(why) => {
                tracing::warn!(peer = %self.path.peer, why, "failed to look up a DTLS key");
                return false;
            }
        };
        let stand_in = || Zeroizing::new(rand::random::<[u8; 16]>().to_vec());
        self.key.get_or_init(|| owner.as_ref().map_or_else(stand_in, |owner| owner.key.clone()));
        self.claim = Some((identity.to_vec(), owner));
        true
    }

    /// Returns the owner of the key with which the peer authenticated. The key is looked up again if any key was
    /// revoked in the meantime.
    async fn confirmed_owner(&mut self) -> Result<PskOwner, String> {
        let owner = self
            .claim
            .take()
            .and_then(|(_, owner)| owner)
            .ok_or("the handshake completed without a known key")?;
        let revocations = self.listener.revocations.load(Ordering::Acquire);
        if std::mem::replace(&mut self.revocations, revocations) == revocations {
            return Ok(owner);
        }
        let current = self.listener.keys.find(&owner.identity, self.path.peer).await?;
        current.filter(|current| current.key == owner.key).ok_or_else(|| "the key was revoked".to_owned())
    }

    /// Returns true if the handshake is complete.
    fn step(&mut self, datagram: Option<Bytes>) -> Result<bool, String> {
        self.stream.get_mut().input = datagram;
        match self.stream.accept() {
            Ok(()) => Ok(true),
            Err(error) if error.code() == ErrorCode::WANT_READ => Ok(false),
            Err(error) => {
                let reason = error.ssl_error().and_then(|stack| stack.errors().first()?.reason());
                Err(reason.map_or_else(|| error.to_string(), str::to_owned))
            }
        }
    }

    fn report_key(&mut self) -> Option<String> {
        let why = match &self.claim.as_ref()?.1 {
            Some(owner) => format!("wrong key; the expected key has {} bytes", owner.key.len()),
            None => "unknown identity".to_owned(),
        };
        Some(self.report(&why))
    }

    /// Reports to the operator, once, why the peer is rejected.
    fn report(&mut self, why: &str) -> String {
        if !std::mem::replace(&mut self.is_reported, true) {
            let identity = self.claim.as_ref().map_or(&[][..], |(identity, _)| identity);
            self.listener.keys.refused(identity, self.path.peer, why);
        }
        why.to_owned()
    }
}
