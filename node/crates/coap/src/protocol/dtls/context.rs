//! OpenSSL's settings for all handshakes. Its callbacks must not block, so they only read the results of earlier lookups.

use super::{channel::MESSAGE_BYTES_MAX, datagrams::MTU, resumption::RESUMABLE_FOR};
use openssl::{
    error::ErrorStack,
    ex_data::Index,
    ssl::{
        Ssl, SslContext, SslContextBuilder, SslMethod, SslMode, SslOptions, SslSession, SslSessionCacheMode,
        SslVersion,
    },
};
use parking_lot::Mutex;
use std::{
    ffi::{c_int, c_long, c_void},
    sync::{Arc, OnceLock},
};
use zeroize::Zeroizing;

/// In each group, the suite that CoAP requires comes first, because its records are the shortest. LwM2M also requires the
/// last one. OpenSSL skips the second group if the listener has no certificate.
const SUITES: &str = "PSK-AES128-CCM8:PSK-AES128-CCM:PSK-AES128-GCM-SHA256:PSK-AES128-CBC-SHA256:\
    ECDHE-ECDSA-AES128-CCM8:ECDHE-ECDSA-AES128-CCM:ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES128-SHA256";
const GROUPS: &str = "P-256:X25519:P-384:P-521";
const SIGNATURES: &str = "ECDSA+SHA256:ECDSA+SHA384:ECDSA+SHA512";
/// `SSL_OP_NO_ENCRYPT_THEN_MAC`. With that extension, a record with a wrong MAC closes the session, and anyone can send
/// such a record.
const NO_ENCRYPT_THEN_MAC: SslOptions = SslOptions::from_bits_retain(1 << 19);

/// The secrets that OpenSSL may request during one handshake.
#[derive(Default)]
pub(super) struct Secrets {
    pub(super) key: OnceLock<Zeroizing<Vec<u8>>>,
    /// The session to resume, in DER.
    pub(super) session: Mutex<Option<Zeroizing<Box<[u8]>>>>,
}

pub(super) struct Context {
    context: SslContext,
    secrets: Index<Ssl, Arc<Secrets>>,
}

impl Context {
    pub(super) fn new() -> Result<Context, ErrorStack> {
        let secrets = Ssl::new_ex_index::<Arc<Secrets>>()?;
        let mut context = SslContext::builder(SslMethod::dtls())?;
        context.set_min_proto_version(Some(SslVersion::DTLS1_2))?;
        // OpenSSL's security level 1 excludes the CCM_8 cipher suites, so explicit lists restrict the algorithms.
        context.set_security_level(0);
        context.set_cipher_list(SUITES)?;
        context.set_groups_list(GROUPS)?;
        context.set_sigalgs_list(SIGNATURES)?;
        context.set_options(
            SslOptions::NO_TICKET
                | SslOptions::NO_RENEGOTIATION
                | SslOptions::NO_COMPRESSION
                | SslOptions::CIPHER_SERVER_PREFERENCE
                | SslOptions::NO_QUERY_MTU
                | SslOptions::COOKIE_EXCHANGE
                | NO_ENCRYPT_THEN_MAC,
        );
        context.set_session_cache_mode(SslSessionCacheMode::SERVER | SslSessionCacheMode::NO_INTERNAL);
        context.set_session_id_context(b"coap")?;
        context.set_mode(SslMode::RELEASE_BUFFERS);
        // The listener has sent and checked the real cookie; OpenSSL's own HelloVerifyRequest is discarded.
        context.set_cookie_generate_cb(|_, _| Ok(1));
        context.set_cookie_verify_cb(|_, _| true);
        context.set_psk_server_callback(move |ssl, _, out| {
            let secret = ssl.ex_data(secrets).and_then(|secrets| secrets.key.get());
            let Some((secret, out)) = secret.and_then(|secret| Some((secret, out.get_mut(..secret.len())?)))
            else {
                return Ok(0);
            };
            out.copy_from_slice(secret);
            Ok(secret.len())
        });
        configure_sessions(&mut context, secrets)?;
        Ok(Context { context: context.build(), secrets })
    }

    pub(super) fn new_ssl(&self, secrets: Arc<Secrets>) -> Result<Ssl, ErrorStack> {
        let mut ssl = Ssl::new(&self.context)?;
        ssl.set_mtu(MTU.into())?;
        ssl.set_ex_data(self.secrets, secrets);
        Ok(ssl)
    }
}

#[allow(unsafe_code, reason = "the openssl crate has no safe bindings for these settings (decision 97)")]
fn configure_sessions(
    context: &mut SslContextBuilder,
    secrets: Index<Ssl, Arc<Secrets>>,
) -> Result<(), ErrorStack> {
    const SSL_CTRL_SET_MAX_SEND_FRAGMENT: c_int = 52;
    unsafe extern "C" {
        fn SSL_CTX_set_timeout(context: *mut c_void, seconds: c_long) -> c_long;
        fn SSL_CTX_ctrl(context: *mut c_void, command: c_int, number: c_long, data: *mut c_void) -> c_long;
    }
    // SAFETY: the session must not belong to another context, and a newly parsed one belongs to none.
    unsafe {
        context.set_get_session_callback(move |ssl, id| {
            let der = ssl.ex_data(secrets)?.session.lock().take()?;
            SslSession::from_der(&der).ok().filter(|session| session.id() == id)
        });
    }
    let seconds = c_long::try_from(RESUMABLE_FOR.as_secs()).expect("a few days");
    // SAFETY: the context is valid and borrowed exclusively, and both calls only store a number in it.
    let result = unsafe {
        SSL_CTX_set_timeout(context.as_ptr().cast(), seconds);
        SSL_CTX_ctrl(
            context.as_ptr().cast(),
            SSL_CTRL_SET_MAX_SEND_FRAGMENT,
            MESSAGE_BYTES_MAX.into(),
            std::ptr::null_mut(),
        )
    };
    if result == 1 { Ok(()) } else { Err(ErrorStack::get()) }
}
