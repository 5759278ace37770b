//! Format and look-up of the cluster's bearer tokens.
//!
//! A token is `bny_` and 43 characters of base64url: 256 random bits. A plain SHA-256 is sufficient to store it:
//! passwords need a slow digest because they can be guessed, which does not apply here. Text in another format is
//! refused without a look-up.

use aws_lc_rs::digest;
use banyan_model::{
    Entity, Refusal,
    security::{TOKEN_CHARACTERS, TOKEN_PREFIX},
};
use std::{fmt, pin::Pin};

/// SHA-256 of a token.
pub type Digest = [u8; 32];

/// Future that [`TokenLookup::look_up`] returns.
pub type LookUpFuture<'a> = Pin<Box<dyn Future<Output = Result<Option<Entity>, Refusal>> + Send + 'a>>;

/// Looks up tokens by their digest, within a limited time.
pub trait TokenLookup: fmt::Debug + Send + Sync + 'static {
    /// Returns the entity of a token; `None` if the token is unknown, expired or revoked.
    ///
    /// # Errors
    /// The look-up is not possible at the moment.
    fn look_up(&self, digest: Digest) -> LookUpFuture<'_>;
}

/// Returns true if a text has the format of the cluster's tokens.
pub(super) fn is_well_formed(token: &str) -> bool {
    let is_base64url = |octet: u8| octet.is_ascii_alphanumeric() || octet == b'-' || octet == b'_';
    let random = token.strip_prefix(TOKEN_PREFIX);
    random.is_some_and(|random| random.len() == TOKEN_CHARACTERS && random.bytes().all(is_base64url))
}

pub(super) fn sha256(bytes: &[u8]) -> Digest {
    let mut octets = [0; 32];
    octets.copy_from_slice(digest::digest(&digest::SHA256, bytes).as_ref());
    octets
}
