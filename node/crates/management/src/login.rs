//! HTTP authentication of devices: Basic, and the variants of Digest (RFC 2617) that devices use.
//!
//! A nonce is a timestamp with an HMAC, so it needs no storage, and every edge with the same key accepts it. A Digest
//! response is accepted if its hash matches its own fields, even without `qop`, with `nc` always 1, or with an empty
//! `uri`.

use aws_lc_rs::hmac;
use base64::{Engine, prelude::BASE64_STANDARD, prelude::BASE64_URL_SAFE_NO_PAD};
use data_encoding::HEXLOWER;
use md5::{Digest, Md5};
use std::collections::HashMap;
use subtle::ConstantTimeEq;

/// The realm of devices.
pub const REALM: &str = "banyan";
/// Lifetime of a nonce, in seconds.
const NONCE_LIFETIME_SECONDS: u64 = 300;
/// Size of the HMAC in a nonce, in bytes. The whole nonce has 24 characters, because some devices store at most 32.
const MAC_BYTES: usize = 10;

/// Generates and verifies nonces.
#[derive(Debug)]
pub struct Nonces(hmac::Key);

/// State of a nonce.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Nonce {
    /// The nonce is valid.
    Fresh,
    /// The nonce has expired.
    Stale,
    /// The nonce was not generated with this key.
    Unknown,
}

impl Nonces {
    /// Creates a generator. Edges that share `secret` accept each other's nonces.
    pub fn new(secret: &[u8]) -> Nonces {
        Nonces(hmac::Key::new(hmac::HMAC_SHA256, secret))
    }

    /// Returns a nonce. `now` is the Unix time in seconds.
    pub fn make(&self, now: u64) -> String {
        let time = now.to_be_bytes();
        let mac = hmac::sign(&self.0, &time);
        BASE64_URL_SAFE_NO_PAD.encode([&time[..], &mac.as_ref()[..MAC_BYTES]].concat())
    }

    /// Returns the state of a nonce.
    pub fn check(&self, nonce: &str, now: u64) -> Nonce {
        let Ok(bytes) = BASE64_URL_SAFE_NO_PAD.decode(nonce) else { return Nonce::Unknown };
        let Some((time, mac)) = bytes.split_first_chunk::<8>() else { return Nonce::Unknown };
        let expected = hmac::sign(&self.0, time);
        if mac.len() != MAC_BYTES || !bool::from(expected.as_ref()[..MAC_BYTES].ct_eq(mac)) {
            return Nonce::Unknown;
        }
        let age = now.saturating_sub(u64::from_be_bytes(*time));
        if age <= NONCE_LIFETIME_SECONDS { Nonce::Fresh } else { Nonce::Stale }
    }

    /// Returns the value of WWW-Authenticate for a 401.
    pub fn challenge(&self, now: u64, is_stale: bool) -> String {
        let stale = if is_stale { ", stale=true" } else { "" };
        let nonce = self.make(now);
        format!(
            "Digest realm=\"{REALM}\", domain=\"/\", nonce=\"{nonce}\", algorithm=MD5, qop=\"auth\"{stale}"
        )
    }
}

/// Credentials in an Authorization header.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Login {
    /// Basic: the password itself.
    Basic {
        /// The user.
        user: String,
        /// The password.
        password: String,
    },
    /// Digest: a hash with the password in it.
    Digest(Response),
}

/// The fields of a Digest response, keyed by lower-case name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response(HashMap<String, String>);

/// Derives the user and password for connection requests from a device's own credentials. The password differs, because
/// devices store it in readable form.
pub fn for_connection_requests(user: &str, password: &str) -> (String, String) {
    let key = hmac::Key::new(hmac::HMAC_SHA256, password.as_bytes());
    let mac = hmac::sign(&key, format!("connection request {user}").as_bytes());
    (user.to_owned(), HEXLOWER.encode(&mac.as_ref()[..16]))
}

impl Login {
    /// Reads an Authorization header; `None` if it has neither Basic nor Digest.
    pub fn read(header: &str) -> Option<Login> {
        let (scheme, rest) = header.trim().split_once(' ')?;
        if scheme.eq_ignore_ascii_case("basic") {
            let pair = String::from_utf8(BASE64_STANDARD.decode(rest.trim()).ok()?).ok()?;
            let (user, password) = pair.split_once(':')?;
            return Some(Login::Basic { user: user.to_owned(), password: password.to_owned() });
        }
        scheme.eq_ignore_ascii_case("digest").then(|| Login::Digest(Response(fields(rest))))
    }

    /// Returns the name of the user.
    pub fn user(&self) -> &str {
        match self {
            Login::Basic { user, .. } => user,
            Login::Digest(response) => response.field("username"),
        }
    }

    /// Returns true if the credentials match the password. Does not check the nonce.
    pub fn proves(&self, method: &str, password: &str) -> bool {
        match self {
            Login::Basic { password: given, .. } => given.as_bytes().ct_eq(password.as_bytes()).into(),
            Login::Digest(response) => response.proves(method, password),
        }
    }
}

impl Response {
    fn field(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Returns the nonce of the corresponding challenge.
    pub fn nonce(&self) -> &str {
        self.field("nonce")
    }

    fn proves(&self, method: &str, password: &str) -> bool {
        let user = self.field("username");
        let nonce = self.nonce();
        let secret = hash(&format!("{user}:{}:{password}", self.field("realm")));
        let request_hash = hash(&format!("{method}:{}", self.field("uri")));
        let expected = match self.field("qop") {
            "" => hash(&format!("{secret}:{nonce}:{request_hash}")),
            qop => {
                let count = self.field("nc");
                let client = self.field("cnonce");
                hash(&format!("{secret}:{nonce}:{count}:{client}:{qop}:{request_hash}"))
            }
        };
        let response = self.field("response").to_ascii_lowercase();
        self.field("realm") == REALM && bool::from(expected.as_bytes().ct_eq(response.as_bytes()))
    }
}

pub(crate) fn hash(text: &str) -> String {
    HEXLOWER.encode(&Md5::digest(text.as_bytes()))
}

/// Returns the fields of `a="b, c", d=e`.
pub(crate) fn fields(mut text: &str) -> HashMap<String, String> {
    let mut fields = HashMap::new();
    while let Some((name, rest)) = text.split_once('=') {
        let rest = rest.trim_start();
        let (value, after) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            // Some devices omit the commas.
            None => rest.split_once([',', ' ', '\t']).unwrap_or((rest, "")),
        };
        let name = name.trim_matches([' ', '\t', ',']).to_ascii_lowercase();
        fields.insert(name, value.trim().to_owned());
        text = after;
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nonce_is_valid_at_every_edge_with_the_same_key_for_some_minutes() {
        let one = Nonces::new(b"k");
        let other = Nonces::new(b"k");
        let nonce = one.make(1_000);
        assert_eq!(nonce.len(), 24);
        assert_eq!(other.check(&nonce, 1_200), Nonce::Fresh);
        assert_eq!(other.check(&nonce, 1_301), Nonce::Stale);
        assert_eq!(Nonces::new(b"x").check(&nonce, 1_000), Nonce::Unknown);
        for wrong in ["", "?", &nonce[1..]] {
            assert_eq!(one.check(wrong, 1_000), Nonce::Unknown, "{wrong}");
        }
    }

    #[test]
    fn every_digest_variant_with_a_correct_hash_is_accepted() {
        // The example in RFC 2617 3.5 with another realm, in the variants that devices send.
        let answer = |qop: &str, uri: &str| {
            let secret = hash(&format!("Mufasa:{REALM}:Circle Of Life"));
            let asked = hash(&format!("POST:{uri}"));
            let hashed = match qop {
                "" => hash(&format!("{secret}:n:{asked}")),
                _ => hash(&format!("{secret}:n:00000001:0a4f:{qop}:{asked}")),
            };
            let more = if qop.is_empty() {
                String::new()
            } else {
                format!(", qop={qop}, nc=00000001, cnonce=\"0a4f\"")
            };
            format!(
                "Digest username=\"Mufasa\",realm=\"{REALM}\", nonce=\"n\", uri=\"{uri}\"{more}, response=\"{}\"",
                hashed.to_uppercase()
            )
        };
        for header in
            [answer("auth", "/"), answer("", "/"), answer("auth", ""), answer("", "http://acs:7547/x?a=b,c")]
        {
            let login = Login::read(&header).unwrap();
            assert_eq!(login.user(), "Mufasa");
            assert!(login.proves("POST", "Circle Of Life"), "{header}");
            assert!(
                !login.proves("POST", "circle of life") && !login.proves("GET", "Circle Of Life"),
                "{header}"
            );
        }
        let basic = Login::read("basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==").unwrap();
        assert!(
            basic.user() == "Aladdin" && basic.proves("POST", "open sesame") && !basic.proves("POST", "open")
        );
        assert_eq!(Login::read("Bearer x"), None);
    }
}
