//! Responds to the challenge with which a device authenticates a connection request.
//!
//! The response includes only the fields that the challenge calls for, because devices reject an unrequested `qop` and
//! a long `cnonce`. A device may offer several schemes, in one header or in several. Digest is preferred, since Basic
//! exposes the password to eavesdroppers.

use crate::login::hash;
use base64::{Engine, prelude::BASE64_STANDARD};
use std::collections::HashMap;

/// Length of a `cnonce`, in characters.
const CLIENT_NONCE: usize = 8;
const SEPARATORS: [char; 3] = [' ', '\t', ','];

/// The challenges of a response with status 401, in the device's order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Challenges(Vec<Challenge>);

#[derive(Clone, PartialEq, Eq, Debug)]
struct Challenge {
    /// The scheme, in lower case.
    scheme: String,
    /// The fields, keyed by lower-case name.
    fields: HashMap<String, String>,
}

/// Returns the Authorization header for a WWW-Authenticate header; `None` if it offers neither Basic nor Digest. `uri`
/// is the request's path and query, and `random` is a string of hexadecimal digits.
pub fn answer(challenge: &str, user: &str, password: &str, uri: &str, random: &str) -> Option<String> {
    Challenges::read([challenge]).answer(user, password, uri, random)
}

impl Challenges {
    /// Reads all WWW-Authenticate headers of a response.
    pub fn read<'a>(headers: impl IntoIterator<Item = &'a str>) -> Challenges {
        Challenges(headers.into_iter().flat_map(read).collect())
    }

    /// Returns the Authorization header for the first supported challenge. Basic is used only if the device does not
    /// offer Digest. `uri` is the request's path and query, and `random` is a string of hexadecimal digits.
    pub fn answer(&self, user: &str, password: &str, uri: &str, random: &str) -> Option<String> {
        if self.offers("digest") {
            return self.digest(user, password, uri, random);
        }
        let credentials = || BASE64_STANDARD.encode(format!("{user}:{password}"));
        self.offers("basic").then(|| format!("Basic {}", credentials()))
    }

    /// Returns the Authorization header for Digest only, for a password that the device must not learn.
    pub fn digest(&self, user: &str, password: &str, uri: &str, random: &str) -> Option<String> {
        self.0.iter().find_map(|challenge| challenge.digest(user, password, uri, random))
    }

    fn offers(&self, scheme: &str) -> bool {
        self.0.iter().any(|challenge| challenge.scheme == scheme)
    }
}

impl Challenge {
    fn field(&self, name: &str) -> &str {
        self.fields.get(name).map_or("", String::as_str)
    }

    /// Returns the response to a Digest challenge with a supported algorithm.
    fn digest(&self, user: &str, password: &str, uri: &str, random: &str) -> Option<String> {
        let is_session = match self.field("algorithm").to_ascii_lowercase().as_str() {
            "" | "md5" => false,
            "md5-sess" => true,
            _ => return None,
        };
        if self.scheme != "digest" {
            return None;
        }
        let realm = self.field("realm");
        let nonce = self.field("nonce");
        let client = &random[..random.len().min(CLIENT_NONCE)];
        let secret = hash(&format!("{user}:{realm}:{password}"));
        let secret = if is_session { hash(&format!("{secret}:{nonce}:{client}")) } else { secret };
        let request_hash = hash(&format!("GET:{uri}"));
        let mut header =
            format!("Digest username=\"{user}\", realm=\"{realm}\", nonce=\"{nonce}\", uri=\"{uri}\"");
        let response = match self.field("qop") {
            "" => {
                if is_session {
                    header.push_str(&format!(", cnonce=\"{client}\""));
                }
                hash(&format!("{secret}:{nonce}:{request_hash}"))
            }
            _ => {
                header.push_str(&format!(", qop=auth, nc=00000001, cnonce=\"{client}\""));
                hash(&format!("{secret}:{nonce}:00000001:{client}:auth:{request_hash}"))
            }
        };
        header.push_str(&format!(", response=\"{response}\""));
        for name in ["algorithm", "opaque"] {
            match (name, self.field(name)) {
                (_, "") => {}
                ("algorithm", value) => header.push_str(&format!(", algorithm={value}")),
                (name, value) => header.push_str(&format!(", {name}=\"{value}\"")),
            }
        }
        Some(header)
    }
}

/// Parses a header with one or more challenges: `Basic realm="a, b", Digest realm=c nonce="d"`. Some devices omit the
/// commas, so a word without `=` starts the next challenge.
fn read(header: &str) -> Vec<Challenge> {
    let mut challenges: Vec<Challenge> = Vec::new();
    let mut rest = header.trim_start_matches(SEPARATORS);
    while !rest.is_empty() {
        let (word, after) = rest.split_at(rest.find([' ', '\t', ',', '=']).unwrap_or(rest.len()));
        rest = match after.trim_start().strip_prefix('=') {
            Some(value) => {
                let value = value.trim_start();
                let (value, after) = match value.strip_prefix('"') {
                    Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
                    None => value.split_at(value.find(SEPARATORS).unwrap_or(value.len())),
                };
                if let Some(challenge) = challenges.last_mut() {
                    challenge.fields.insert(word.to_ascii_lowercase(), value.trim().to_owned());
                }
                after
            }
            None => {
                challenges.push(Challenge { scheme: word.to_ascii_lowercase(), fields: HashMap::new() });
                after
            }
        };
        rest = rest.trim_start_matches(SEPARATORS);
    }
    challenges
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::login::fields;

    #[test]
    fn a_response_has_only_the_fields_that_the_challenge_calls_for() {
        let ask = |challenge: &str| answer(challenge, "u", "p", "/cr?id=1", "0123456789abcdef");
        let secret = hash("u:box:p");
        let asked = hash("GET:/cr?id=1");
        let begin = "Digest username=\"u\", realm=\"box\", nonce=\"n\", uri=\"/cr?id=1\"";

        let plain = hash(&format!("{secret}:n:{asked}"));
        let expected = format!("{begin}, response=\"{plain}\"");
        assert_eq!(ask("Digest realm=\"box\", nonce=\"n\"").as_deref(), Some(expected.as_str()));

        let with_qop = hash(&format!("{secret}:n:00000001:01234567:auth:{asked}"));
        let expected = format!(
            "{begin}, qop=auth, nc=00000001, cnonce=\"01234567\", response=\"{with_qop}\", algorithm=MD5, opaque=\"o\""
        );
        for challenge in [
            "Digest realm=\"box\", nonce=\"n\", qop=\"auth,auth-int\", algorithm=MD5, opaque=\"o\"",
            "digest qop=auth nonce=\"n\" opaque=\"o\" algorithm=MD5 realm=\"box\"",
        ] {
            assert_eq!(ask(challenge).as_deref(), Some(expected.as_str()), "{challenge}");
        }
        assert_eq!(ask("Basic realm=\"box\"").as_deref(), Some("Basic dTpw"));
        assert_eq!(ask("Bearer"), None);
    }
    #[test]
    fn the_first_digest_with_a_known_algorithm_is_used() {
        let sha = "Digest realm=\"b, c\", nonce=\"1\", algorithm=SHA-256";
        let md5 = "Digest realm=\"b\", nonce=\"2\", algorithm=MD5";
        let basic = "Basic realm=\"b\"";
        let both = format!("{basic}, {sha}, {md5}");
        let nonce = |headers: &[&str]| {
            let header = Challenges::read(headers.iter().copied()).answer("u", "p", "/", "0123456789")?;
            Some(fields(header.strip_prefix("Digest ")?)["nonce"].clone())
        };
        for headers in [&[basic, sha, md5][..], &[&both], &[md5, sha], &["Negotiate abc==", md5, basic]] {
            assert_eq!(nonce(headers).as_deref(), Some("2"), "{headers:?}");
        }
        let answer = |headers: &[&str]| Challenges::read(headers.iter().copied()).answer("u", "p", "/", "01");
        assert_eq!(answer(&[basic, sha]), None, "no password in the clear beside Digest");
        assert_eq!(answer(&["Bearer", basic]).as_deref(), Some("Basic dTpw"));
        assert_eq!(Challenges::read([basic]).digest("u", "p", "/", "01"), None);
    }

    #[test]
    fn md5_sess_hashes_the_nonces_into_the_secret() {
        let secret = hash(&format!("{}:n:01234567", hash("u:box:p")));
        let asked = hash("GET:/x");
        for (qop, expected) in [
            ("", hash(&format!("{secret}:n:{asked}"))),
            (", qop=\"auth\"", hash(&format!("{secret}:n:00000001:01234567:auth:{asked}"))),
        ] {
            let challenge = format!("Digest realm=\"box\", nonce=\"n\", algorithm=MD5-sess{qop}");
            let header = answer(&challenge, "u", "p", "/x", "0123456789").expect("an answer");
            let fields = fields(header.strip_prefix("Digest ").expect("Digest"));
            assert_eq!(
                (fields["response"].as_str(), fields["cnonce"].as_str()),
                (expected.as_str(), "01234567")
            );
            assert_eq!(fields["algorithm"], "MD5-sess");
        }
    }
}
