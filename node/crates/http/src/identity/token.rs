//! Format and lookup of the cluster's bearer tokens.
//!
//! A token is `bny_` followed by 43 base64url characters: 256 random bits. Storing a plain SHA-256 is sufficient,
//! because unlike a password a token cannot be guessed and needs no slow hash. Text in any other format is rejected
//! without a lookup.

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

/// Looks up tokens by their digest, with a timeout.
pub trait TokenLookup: fmt::Debug + Send + Sync + 'static {
    /// Returns the entity of a token; `None` if the token is unknown, expired or revoked.
    ///
    /// # Errors
    /// The lookup is temporarily impossible.
    fn look_up(&self, digest: Digest) -> LookUpFuture<'_>;
}

/// Returns true if a text has the format of the cluster's tokens.
pub(super) fn is_well_formed(token: &str) -> bool {
    let is_base64url = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    let random = token.strip_prefix(TOKEN_PREFIX);
    random.is_some_and(|random| random.len() == TOKEN_CHARACTERS && random.bytes().all(is_base64url))
}

pub(super) fn sha256(bytes: &[u8]) -> Digest {
    let mut octets = [0; 32];
    octets.copy_from_slice(digest::digest(&digest::SHA256, bytes).as_ref());
    octets
}
