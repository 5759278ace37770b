//! Mutual authentication between a device and the server.
//!
//! Each side authenticates with a hash of its password and the other side's nonce. The server's nonces are derived from
//! the time, so they need no storage, and any server with the same nonce key can verify them.

use super::element::Element;
use crate::login::Nonces;
use base64::{Engine, prelude::BASE64_STANDARD, prelude::BASE64_STANDARD_NO_PAD};
use md5::{Digest, Md5};
use subtle::ConstantTimeEq;

/// Rotation interval and lifetime of the server's nonces, in seconds.
const NONCE_ROTATION_SECONDS: u64 = 10;
const NONCE_LIFETIME_SECONDS: u64 = 300;

/// An authentication scheme, ordered from weakest to strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Scheme {
    /// `syncml:auth-basic`: the password itself.
    Basic,
    /// `syncml:auth-md5`: one hash per session.
    Md5,
    /// `syncml:auth-MAC`: a hash over every message, in the HTTP header `x-syncml-hmac`.
    Hmac,
}

impl Scheme {
    const ALL: [(Scheme, &'static str); 3] = [
        (Scheme::Basic, "syncml:auth-basic"),
        (Scheme::Md5, "syncml:auth-md5"),
        (Scheme::Hmac, "syncml:auth-MAC"),
    ];

    fn name(self) -> &'static str {
        Scheme::ALL.iter().find(|(scheme, _)| *scheme == self).map_or("", |(_, name)| name)
    }

    fn read(name: &str) -> Option<Scheme> {
        Scheme::ALL
            .iter()
            .find(|(_, scheme_name)| scheme_name.eq_ignore_ascii_case(name))
            .map(|(scheme, _)| *scheme)
    }
}

/// The credentials that a device and the server use with each other. The type has no `Debug`, to keep them out of logs.
#[derive(Clone)]
pub struct Account {
    /// The [`secret`] of the device's user name and password.
    pub device_secret: String,
    /// The server's identifier on the device, used as both ServerID and user name.
    pub server_id: String,
    /// The server's password on the device, which differs for each device.
    pub server_password: String,
    /// The nonce that the device expects next, as returned by [`Session::next_nonce`](super::Session::next_nonce) in
    /// the previous session; initially empty.
    pub next_nonce: String,
    /// The weakest acceptable scheme, in both directions.
    pub weakest: Scheme,
}

/// Returns the hash that is stored instead of a password.
pub fn secret(user: &str, password: &str) -> String {
    BASE64_STANDARD.encode(hash(&[user.as_bytes(), password.as_bytes()]))
}

/// Returns the MD5 hash of the parts with colons between them.
pub(super) fn hash(parts: &[&[u8]]) -> [u8; 16] {
    Md5::digest(parts.join(&b':')).into()
}

/// Returns the digest for `syncml:auth-md5`, or the MAC of a whole message if the hash of its body is given.
fn proof(secret: &str, nonce: &[u8], body: Option<&str>) -> String {
    let mut parts = vec![secret.as_bytes(), nonce];
    parts.extend(body.map(str::as_bytes));
    BASE64_STANDARD.encode(hash(&parts))
}

/// Returns the hash of a message's body for [`Scheme::Hmac`].
pub(super) fn hash_of_body(body: &[u8]) -> String {
    BASE64_STANDARD.encode(hash(&[body]))
}

/// Credentials in a message.
#[derive(Clone)]
pub(super) struct Credentials {
    pub(super) scheme: Scheme,
    proof: String,
}

impl Credentials {
    /// Reads the credentials from the HTTP header `x-syncml-hmac`, or else from the SyncML header.
    pub(super) fn read(hmac: Option<&str>, header: &Element) -> Option<Credentials> {
        if let Some(hmac) = hmac {
            let proof = hmac.split(',').find_map(|field| field.trim().strip_prefix("mac="));
            let proof = proof.unwrap_or_default().trim_matches('"').to_owned();
            return Some(Credentials { scheme: Scheme::Hmac, proof });
        }
        let scheme = Scheme::read(&header.text("Cred/Meta/Type")).filter(|scheme| *scheme != Scheme::Hmac)?;
        Some(Credentials { scheme, proof: header.text("Cred/Data") })
    }

    /// Returns true if the credentials match the secret. `body` is the hash of the message's body.
    pub(super) fn prove(&self, secret: &str, body: &str, nonces: &Nonces, now: u64) -> bool {
        let is_given = |expected: String| expected.as_bytes().ct_eq(self.proof.as_bytes()).into();
        let body = match self.scheme {
            Scheme::Basic => {
                let password = BASE64_STANDARD.decode(&self.proof).unwrap_or_default();
                return BASE64_STANDARD.encode(hash(&[&password])).as_bytes().ct_eq(secret.as_bytes()).into();
            }
            Scheme::Md5 => None,
            Scheme::Hmac => Some(body),
        };
        let times = (0..=NONCE_LIFETIME_SECONDS / NONCE_ROTATION_SECONDS)
            .map(|age| now.saturating_sub(age * NONCE_ROTATION_SECONDS));
        times.map(|time| nonce(nonces, time)).any(|nonce| is_given(proof(secret, nonce.as_bytes(), body)))
    }
}

/// Returns the server's nonce at a time.
fn nonce(nonces: &Nonces, now: u64) -> String {
    nonces.make(now - now % NONCE_ROTATION_SECONDS)
}

/// An authentication challenge.
#[derive(Clone)]
pub(super) struct Challenge {
    pub(super) scheme: Scheme,
    /// The nonce in Base64, as it is sent.
    pub(super) nonce: String,
}

impl Challenge {
    /// Returns a challenge for a device.
    pub(super) fn new(scheme: Scheme, nonces: &Nonces, now: u64) -> Challenge {
        Challenge { scheme, nonce: BASE64_STANDARD.encode(nonce(nonces, now)) }
    }

    /// Reads the challenge in a status.
    pub(super) fn read(status: &Element) -> Option<Challenge> {
        let scheme = Scheme::read(&status.text("Chal/Meta/Type"))?;
        Some(Challenge { scheme, nonce: status.text("Chal/Meta/NextNonce") })
    }

    /// Returns the element for a status.
    pub(super) fn write(&self) -> Element {
        let meta = [
            Element::leaf("Format", "b64"),
            Element::leaf("Type", self.scheme.name()),
            Element::leaf("NextNonce", &self.nonce),
        ];
        Element::branch("Chal", [Element::branch("Meta", meta)])
    }

    /// Returns the server's credentials for the header of a message; none with [`Scheme::Hmac`].
    pub(super) fn credentials(&self, account: &Account) -> Option<Element> {
        let id = &account.server_id;
        let password = &account.server_password;
        let data = match self.scheme {
            Scheme::Basic => BASE64_STANDARD.encode(format!("{id}:{password}")),
            Scheme::Md5 => proof(&secret(id, password), &decode_nonce(&self.nonce), None),
            Scheme::Hmac => return None,
        };
        let meta = [Element::leaf("Format", "b64"), Element::leaf("Type", self.scheme.name())];
        Some(Element::branch("Cred", [Element::branch("Meta", meta), Element::leaf("Data", data)]))
    }

    /// Returns the value of `x-syncml-hmac` for a message; none without [`Scheme::Hmac`].
    pub(super) fn hmac(&self, account: &Account, body: &[u8]) -> Option<String> {
        if self.scheme != Scheme::Hmac {
            return None;
        }
        let id = &account.server_id;
        let secret = secret(id, &account.server_password);
        let proof = proof(&secret, &decode_nonce(&self.nonce), Some(&hash_of_body(body)));
        Some(format!("algorithm=MD5, username=\"{id}\", mac={proof}"))
    }
}

/// Decodes a device's nonce. A nonce that is not valid Base64 is used verbatim.
pub(super) fn decode_nonce(nonce: &str) -> Vec<u8> {
    BASE64_STANDARD_NO_PAD.decode(nonce.trim_end_matches('=')).unwrap_or_else(|_| nonce.as_bytes().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_matches_the_example_in_the_standard() {
        assert_eq!(proof(&secret("Bruce2", "OhBehave"), b"Nonce", None), "Zz6EivR3yeaaENcRN6lpAQ==");
    }

    #[test]
    fn a_nonce_is_read_with_and_without_padding() {
        for (nonce, bytes) in [("bjE=", "n1"), ("bjE", "n1"), ("", ""), ("no Base64", "no Base64")] {
            assert_eq!(decode_nonce(nonce), bytes.as_bytes(), "{nonce}");
        }
    }
}
