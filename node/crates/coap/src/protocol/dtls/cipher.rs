//! Encrypts and decrypts records with the keys of a completed handshake (RFC 5246 6.2.3.3, RFC 5288, RFC 6655).
//!
//! The explicit nonce is the record's epoch and sequence number, so a key must never seal two records with one number.

use super::hello::{Record, session_header};
use aws_lc_rs::tls_prf::{P_SHA256, Secret};
use openssl::{cipher::Cipher as Algorithm, cipher_ctx::CipherCtx, error::ErrorStack, ssl::SslRef};
use std::{cell::RefCell, collections::HashMap, collections::hash_map::Entry};
use zeroize::Zeroizing;

const KEY_BYTES: usize = 16;
const IMPLICIT_NONCE_BYTES: usize = 4;
const EXPLICIT_NONCE_BYTES: usize = 8;
const BLOCK_BYTES: usize = 2 * (KEY_BYTES + IMPLICIT_NONCE_BYTES);

thread_local! {
    /// Sessions share the contexts, each of which is larger than all other state of a session.
    static CONTEXTS: RefCell<HashMap<(Cipher, Sender), CipherCtx>> = RefCell::default();
}

/// A mode of AES-128.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Cipher {
    Ccm8,
    Ccm,
    Gcm,
}

/// The keys of both directions.
#[derive(Clone)]
pub(super) struct RecordKeys {
    pub(super) cipher: Cipher,
    pub(super) block: Zeroizing<[u8; BLOCK_BYTES]>,
}

/// In the order of the key block.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Sender {
    Client,
    Server,
}

impl RecordKeys {
    /// Derives the keys of a completed handshake. Returns `None` for a CBC suite, whose padding only OpenSSL checks in constant time.
    pub(super) fn export(ssl: &SslRef) -> Option<RecordKeys> {
        let cipher = match ssl.current_cipher()?.name() {
            "PSK-AES128-CCM8" | "ECDHE-ECDSA-AES128-CCM8" => Cipher::Ccm8,
            "PSK-AES128-CCM" | "ECDHE-ECDSA-AES128-CCM" => Cipher::Ccm,
            "PSK-AES128-GCM-SHA256" | "ECDHE-ECDSA-AES128-GCM-SHA256" => Cipher::Gcm,
            _ => return None,
        };
        let mut master = Zeroizing::new([0; 48]);
        ssl.session()?.master_key(&mut *master);
        let mut seed = [0; 64];
        ssl.server_random(&mut seed[..32]);
        ssl.client_random(&mut seed[32..]);
        let block =
            Secret::new(&P_SHA256, &*master).ok()?.derive(b"key expansion", &seed, BLOCK_BYTES).ok()?;
        RecordKeys::new(cipher, block.as_ref())
    }

    pub(super) fn new(cipher: Cipher, block: &[u8]) -> Option<RecordKeys> {
        Some(RecordKeys { cipher, block: Zeroizing::new(block.try_into().ok()?) })
    }

    /// Returns the content of a record, unless the client has not sealed it with these keys.
    pub(super) fn open(&self, record: Record<'_>) -> Option<Vec<u8>> {
        let (nonce, rest) = record.ciphertext()?.split_first_chunk()?;
        let (text, tag) = rest.split_at(rest.len().checked_sub(self.tag_bytes())?);
        let mut content = vec![0; text.len()];
        let header = session_header(record.content_type(), record.sequence(), text.len())?;
        let opened = self.with_context(Sender::Client, nonce, |context| {
            context.set_tag(tag)?;
            self.apply(context, &header, text, &mut content)
        });
        opened.ok().map(|()| content)
    }

    /// Returns a whole record, or `None` if its sequence number or its length does not fit into the header.
    pub(super) fn seal(&self, content_type: u8, sequence: u64, content: &[u8]) -> Option<Vec<u8>> {
        let header = session_header(content_type, sequence, content.len())?;
        let nonce = header[3..].first_chunk::<EXPLICIT_NONCE_BYTES>()?;
        let mut body = vec![0; content.len() + self.tag_bytes()];
        let (text, tag) = body.split_at_mut(content.len());
        let sealed = self.with_context(Sender::Server, nonce, |context| {
            self.apply(context, &header, content, text)?;
            context.tag(tag)
        });
        sealed.inspect_err(|error| tracing::warn!(%error, "failed to encrypt a DTLS record")).ok()?;
        Some([&session_header(content_type, sequence, nonce.len() + body.len())?[..], nonce, &body].concat())
    }

    fn tag_bytes(&self) -> usize {
        if self.cipher == Cipher::Ccm8 { 8 } else { 16 }
    }

    /// Runs the cipher. `header` has the length of the content.
    fn apply(
        &self,
        context: &mut CipherCtx,
        header: &[u8],
        input: &[u8],
        output: &mut [u8],
    ) -> Result<(), ErrorStack> {
        let is_gcm = self.cipher == Cipher::Gcm;
        if !is_gcm {
            context.set_data_len(input.len())?;
        }
        context.cipher_update(&[&header[3..11], &header[..3], &header[11..]].concat(), None)?;
        context.cipher_update(input, Some(output))?;
        // CCM has already computed or checked the tag.
        if is_gcm {
            context.cipher_final(&mut [])?;
        }
        Ok(())
    }

    fn with_context(
        &self,
        sender: Sender,
        explicit: &[u8; EXPLICIT_NONCE_BYTES],
        work: impl FnOnce(&mut CipherCtx) -> Result<(), ErrorStack>,
    ) -> Result<(), ErrorStack> {
        let (keys, implicit) = self.block.split_at(2 * KEY_BYTES);
        let key = &keys[sender as usize * KEY_BYTES..][..KEY_BYTES];
        let nonce =
            [&implicit[sender as usize * IMPLICIT_NONCE_BYTES..][..IMPLICIT_NONCE_BYTES], explicit].concat();
        let init = |context: &mut CipherCtx, cipher, key, nonce| match sender {
            Sender::Client => context.decrypt_init(cipher, key, nonce),
            Sender::Server => context.encrypt_init(cipher, key, nonce),
        };
        CONTEXTS.with_borrow_mut(|contexts| {
            let context = match contexts.entry((self.cipher, sender)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    let mut context = CipherCtx::new()?;
                    if self.cipher == Cipher::Gcm {
                        init(&mut context, Some(Algorithm::aes_128_gcm()), None, None)?;
                    } else {
                        init(&mut context, Some(Algorithm::aes_128_ccm()), None, None)?;
                        context.set_iv_length(nonce.len())?;
                        context.set_tag_length(self.tag_bytes())?;
                    }
                    new.insert(context)
                }
            };
            init(context, None, Some(key), Some(&nonce))?;
            work(context)
        })
    }
}
