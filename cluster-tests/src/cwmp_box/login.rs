//! HTTP authentication (RFC 2617) in both directions: a device authenticates to the edge, and the sender of a
//! connection request authenticates to the device.

use std::collections::BTreeMap;

use base64::{Engine, prelude::BASE64_STANDARD};
use data_encoding::HEXLOWER;
use md5::{Digest, Md5};
use rand::RngExt;

use super::quirks::Quirks;

/// Realm of a device.
const REALM: &str = "device";
const OPAQUE: &str = "b3BhcXVl";

/// The fields of a challenge or of its response.
type Fields = BTreeMap<String, String>;

/// A user and a password.
#[derive(Clone, Debug, Default)]
pub(super) struct Account {
    pub(super) user: String,
    pub(super) password: String,
}

impl Account {
    /// Returns the value of an Authorization header with the password in it.
    pub(super) fn basic(&self) -> String {
        format!("Basic {}", BASE64_STANDARD.encode(format!("{}:{}", self.user, self.password)))
    }
}

/// A challenge from the edge.
#[derive(Clone, Debug)]
pub(super) struct Challenge {
    is_basic: bool,
    fields: Fields,
}

impl Challenge {
    /// Reads the value of a WWW-Authenticate header.
    pub(super) fn read(header: &str) -> Option<Challenge> {
        let (scheme, rest) = header.split_once(' ')?;
        let is_basic = scheme.eq_ignore_ascii_case("basic");
        (is_basic || scheme.eq_ignore_ascii_case("digest"))
            .then(|| Challenge { is_basic, fields: fields(rest) })
    }

    /// Returns true if only the nonce was too old.
    pub(super) fn is_stale(&self) -> bool {
        self.fields.get("stale").is_some_and(|stale| stale.eq_ignore_ascii_case("true"))
    }

    /// Returns the value of an Authorization header. `count`: number of requests with this nonce.
    pub(super) fn answer(
        &self,
        account: &Account,
        method: &str,
        uri: &str,
        count: u32,
        habits: Quirks,
    ) -> String {
        if self.is_basic {
            return account.basic();
        }
        let uri = if habits.empty_uri { "" } else { uri };
        let mut fields = Fields::new();
        let mut set = |name: &str, value: &str| fields.insert(name.to_owned(), value.to_owned());
        set("username", &account.user);
        set("uri", uri);
        for name in ["realm", "nonce", "opaque", "algorithm"] {
            if let Some(value) = self.fields.get(name) {
                set(name, value);
            }
        }
        let offers_auth = |qop: &String| qop.split(',').any(|qop| qop.trim() == "auth");
        if self.fields.get("qop").is_some_and(offers_auth) && !habits.digest_without_qop {
            set("qop", "auth");
            set("nc", &format!("{:08x}", if habits.constant_nc { 1 } else { count }));
            set("cnonce", &format!("{:08x}", rand::rng().random::<u32>()));
        }
        let response = response(&fields, method, &account.password);
        fields.insert("response".to_owned(), response);
        let field = |(name, value): (&String, &String)| match name.as_str() {
            "qop" | "nc" | "algorithm" => format!("{name}={value}"),
            _ => format!("{name}=\"{value}\""),
        };
        format!("Digest {}", fields.iter().map(field).collect::<Vec<_>>().join(", "))
    }
}

/// Returns the challenge for the sender of a connection request.
pub(super) fn challenge(nonce: &str, habits: Quirks) -> String {
    if habits.basic_challenge {
        return format!("Basic realm=\"{REALM}\"");
    }
    let mut fields = vec![format!("realm=\"{REALM}\""), format!("nonce=\"{nonce}\"")];
    if habits.challenge_with_opaque {
        fields.push(format!("opaque=\"{OPAQUE}\""));
    }
    if !habits.challenge_without_qop {
        fields.push("qop=\"auth\"".to_owned());
    }
    format!("Digest {}", fields.join(if habits.challenge_without_commas { " " } else { ", " }))
}

/// Returns true if an Authorization header is a valid response to a device's challenge, for a request with this method
/// and path.
pub(super) fn is_admitted(
    header: &str,
    method: &str,
    path: &str,
    nonce: &str,
    account: &Account,
    habits: Quirks,
) -> bool {
    if account.user.is_empty() {
        return false;
    }
    if habits.basic_challenge {
        return header == account.basic();
    }
    let Some(rest) = header.strip_prefix("Digest ") else { return false };
    let fields = fields(rest);
    let is = |name: &str, value: &str| fields.get(name).is_some_and(|found| found == value);
    let has_more = ["qop", "nc", "cnonce"].iter().any(|name| fields.contains_key(*name));
    let is_short = fields.get("cnonce").is_none_or(|cnonce| cnonce.len() <= 8);
    is("username", &account.user)
        && is("realm", REALM)
        && is("nonce", nonce)
        && is("uri", path)
        && is("response", &response(&fields, method, &account.password))
        && !(has_more && habits.challenge_without_qop)
        && (is_short || !habits.short_cnonce)
        && (is("opaque", OPAQUE) || !habits.challenge_with_opaque)
}

/// Reads `name=value` pairs, with or without quotes and commas.
fn fields(text: &str) -> Fields {
    let mut fields = Fields::new();
    let mut rest = text;
    while let Some((name, after)) = rest.split_once('=') {
        let (value, after) = match after.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            None => after.split_at(after.find([',', ' ']).unwrap_or(after.len())),
        };
        fields.insert(name.trim_matches([',', ' ']).to_ascii_lowercase(), value.to_owned());
        rest = after;
    }
    fields
}

/// Computes the `response` field from the other fields.
fn response(fields: &Fields, method: &str, password: &str) -> String {
    let field = |name: &str| fields.get(name).map_or("", String::as_str);
    let secret = hash(&format!("{}:{}:{password}", field("username"), field("realm")));
    let request = hash(&format!("{method}:{}", field("uri")));
    let nonce = field("nonce");
    match field("qop") {
        "" => hash(&format!("{secret}:{nonce}:{request}")),
        qop => hash(&format!("{secret}:{nonce}:{}:{}:{qop}:{request}", field("nc"), field("cnonce"))),
    }
}

fn hash(text: &str) -> String {
    HEXLOWER.encode(&Md5::digest(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digest_response_matches_the_rfc_example() {
        // The example of RFC 2617, 3.5.
        let fields = fields(
            "username=\"Mufasa\", realm=\"testrealm@host.com\", nonce=\"dcd98b7102dd2f0e8b11d0f600bfb0c093\", \
             uri=\"/dir/index.html\", qop=auth, nc=00000001, cnonce=\"0a4f113b\"",
        );
        assert_eq!(response(&fields, "GET", "Circle Of Life"), "6629fae49393a05397450978507c4ef1");
    }

    #[test]
    fn a_challenge_is_read_with_and_without_commas() {
        for text in
            ["Digest realm=\"a, b\", qop=\"auth,auth-int\", stale=TRUE", "digest realm=\"a, b\" stale=true"]
        {
            let challenge = Challenge::read(text).unwrap();
            assert_eq!(challenge.fields["realm"], "a, b");
            assert!(challenge.is_stale());
        }
        assert!(Challenge::read("Bearer realm=\"a\"").is_none());
    }
}
