//! The requestingEntity, and the names of this SCL in URIs.

use crate::{
    path::{self, decode_segment, push_encoded},
    uri::Uri,
};
use std::borrow::Cow;

/// A normalized requestingEntity, holderRef or other reference. An address of this SCL is reduced to its path
/// (`/m2m/applications/a`), and any other absolute URI is in its [`normal`] form.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Entity(pub String);

/// The names of this SCL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scl {
    /// SCL-ID.
    pub id: String,
    /// The path of sclBase, without a trailing slash: `/m2m`.
    pub base: String,
    /// The `host[:port]` values that refer to this SCL. If empty, every authority matches (the open mode of `dev`).
    pub authorities: Vec<String>,
    /// Time at which the cluster was initialized, used as the creationTime of sclBase and its collections.
    pub founded_at: crate::Timestamp,
}

impl Scl {
    /// Normalizes a URI. `http://<own authority>/m2m/x` and `/m2m/x` become `/m2m/x`, and any other absolute URI is
    /// converted to its [`normal`] form. Trailing slashes are removed.
    pub fn normalise(&self, uri: &str) -> Entity {
        let uri = uri.trim().trim_end_matches('/');
        Entity(match self.local_part(uri) {
            Some(below) => [&self.base, below].concat(),
            None => normal(uri).into_owned(),
        })
    }

    /// Returns the part of a URI below sclBase; `None` if the URI is not of this SCL.
    fn local_part<'a>(&self, uri: &'a str) -> Option<&'a str> {
        let path = match Uri::parse(uri) {
            Some(Uri { scheme, authority, path, .. }) => self.is_ours(scheme, authority).then_some(path)?,
            None => uri,
        };
        self.below_base(path)
    }

    /// Normalizes the name of a requestingEntity or holder like [`Scl::normalise`]. A bare name refers to an
    /// application.
    pub fn entity(&self, name: &str) -> Entity {
        let bare = Some(name.trim()).filter(|name| !name.contains(['/', ':']));
        match bare.and_then(crate::Path::parse).as_ref().map(crate::Path::segments) {
            Some([id]) => {
                Entity(self.address(&crate::Path::scl_base().child("applications").child(id.as_str())))
            }
            _ => self.normalise(name),
        }
    }

    /// Returns true if `host[:port]` in a URI with this scheme refers to this SCL.
    pub fn is_ours(&self, scheme: &str, authority: &str) -> bool {
        let authority = normal_authority(scheme, authority);
        self.authorities.is_empty()
            || self.authorities.iter().any(|own| normal_authority(scheme, own) == authority)
    }

    /// Returns the part of a path after sclBase, regardless of percent-encoding; `None` if the path is not below
    /// sclBase.
    pub fn below_base<'a>(&self, path: &'a str) -> Option<&'a str> {
        let mut below = path;
        for own in self.base.split('/').skip(1) {
            let rest = below.strip_prefix('/')?;
            let (segment, rest) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
            if segment != own && decode_segment(segment) != decode_segment(own) {
                return None;
            }
            below = rest;
        }
        (below.is_empty() || below.starts_with('/')).then_some(below)
    }

    /// Returns the path below sclBase of a local reference; `None` for a reference to another SCL.
    pub fn local_path(&self, uri: &str) -> Option<crate::Path> {
        crate::Path::parse(self.local_part(uri.trim().trim_end_matches('/'))?)
    }

    /// Returns the address of a path as it appears in representations: `/m2m/applications/a`.
    pub fn address(&self, path: &crate::Path) -> String {
        self.address_below(path, &[])
    }

    /// Returns the address of a path with the segments of `below` appended.
    pub(crate) fn address_below(&self, path: &crate::Path, below: &[&str]) -> String {
        self.address_of(path.segments().iter().map(String::as_str).chain(below.iter().copied()))
    }

    /// Returns the address of the path with these segments.
    pub(crate) fn address_of<'a>(&self, segments: impl Iterator<Item = &'a str> + Clone) -> String {
        let length = self.base.len() + segments.clone().map(|segment| 1 + segment.len()).sum::<usize>();
        let mut address = String::with_capacity(length);
        address.push_str(&self.base);
        for segment in segments {
            address.push('/');
            push_encoded(segment, &mut address);
        }
        address
    }
}

/// Normalizes an absolute URI for comparison: converts the scheme and host to lower case, and removes the default port
/// and trailing slashes. Other text only loses surrounding whitespace and trailing slashes.
pub fn normal(uri: &str) -> Cow<'_, str> {
    let uri = uri.trim().trim_end_matches('/');
    let Some(Uri { scheme, authority, path, .. }) = Uri::parse(uri) else { return Cow::Borrowed(uri) };
    let authority_normal = normal_authority(scheme, authority);
    if authority_normal == authority && !scheme.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return Cow::Borrowed(uri);
    }
    Cow::Owned(format!("{}://{authority_normal}{path}", scheme.to_ascii_lowercase()))
}

/// Normalizes `host[:port]` for comparison in URIs with this scheme. User information keeps its case.
pub fn normal_authority<'a>(scheme: &str, authority: &'a str) -> Cow<'a, str> {
    let port = DEFAULT_PORTS.iter().find(|(of, _)| of.eq_ignore_ascii_case(scheme)).map(|(_, port)| *port);
    let without_port = match authority.rsplit_once(':') {
        Some((host, explicit_port)) if explicit_port.is_empty() || Some(explicit_port) == port => host,
        _ => authority,
    };
    let host_at = without_port.rfind('@').map_or(0, |at| at + 1);
    let (user, host) = without_port.split_at(host_at);
    if host.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(format!("{user}{}", host.to_ascii_lowercase()))
    } else {
        Cow::Borrowed(without_port)
    }
}

/// Returns the canonical form of an entity: the SCL's own spelling of a local address, or the normalized URI.
pub(crate) fn canonical(scl: &Scl, uri: &str) -> String {
    // Fast path: the URI is nearly always canonical already.
    if uri.strip_prefix(&scl.base).is_some_and(path::is_canonical) {
        return uri.to_owned();
    }
    match scl.local_path(uri) {
        Some(path) => scl.address(&path),
        None => scl.normalise(uri).0,
    }
}

/// Returns true for a URI of the form `scheme://authority`.
pub(crate) fn is_absolute(uri: &str) -> bool {
    Uri::parse(uri).is_some_and(|uri| {
        uri.scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && uri.scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
            && !uri.authority.is_empty()
    })
}

/// Default ports of the schemes.
const DEFAULT_PORTS: [(&str, &str); 4] =
    [("http", "80"), ("https", "443"), ("coap", "5683"), ("coaps", "5684")];

#[cfg(test)]
mod tests {
    use super::canonical;
    use crate::fixture;

    #[test]
    fn a_bare_name_refers_to_an_application() {
        let scl = fixture::scl();
        for (name, expected) in [
            ("meter", "/m2m/applications/meter"),
            (" meter ", "/m2m/applications/meter"),
            ("/m2m/applications/meter", "/m2m/applications/meter"),
            ("gw/applications/meter", "gw/applications/meter"),
            ("urn:dev:meter", "urn:dev:meter"),
            ("http://meter", "http://meter"),
            ("", ""),
            ("..", ".."),
        ] {
            assert_eq!(scl.entity(name).0, expected, "{name:?}");
        }
    }

    #[test]
    fn entities_are_converted_to_their_canonical_form() {
        let scl = fixture::scl();
        for (entity, expected) in [
            ("/m2m", "/m2m"),
            ("/m2m/", "/m2m"),
            ("/m2m/applications/a:b@c", "/m2m/applications/a:b@c"),
            ("/m2m/applications/a/", "/m2m/applications/a"),
            ("/m2m/applications/%61%20b", "/m2m/applications/a%20b"),
            ("/m2m/applications//a", "/m2m/applications//a"),
            ("/m2m/applications/../a", "/m2m/applications/../a"),
            ("/m2mx/a", "/m2mx/a"),
            ("http://nscl.example.net/m2m/scls/gw", "/m2m/scls/gw"),
        ] {
            assert_eq!(canonical(&scl, entity), expected, "{entity}");
        }
    }

    #[test]
    fn normalization_ignores_case_default_ports_and_escapes() {
        let mut scl = fixture::scl();
        scl.authorities =
            vec!["NSCL.example.net".to_owned(), "10.0.0.1:8080".to_owned(), "[::1]:80".to_owned()];
        for (uri, expected) in [
            ("http://nscl.example.net/m2m/applications/a", "/m2m/applications/a"),
            ("HTTP://Nscl.Example.NET:80/m2m/applications/a/", "/m2m/applications/a"),
            ("https://nscl.example.net:443/m2m", "/m2m"),
            ("https://nscl.example.net:80/m2m", "https://nscl.example.net:80/m2m"),
            ("http://10.0.0.1:8080/m2m", "/m2m"),
            ("http://10.0.0.1/m2m", "http://10.0.0.1/m2m"),
            ("http://[::1]/m2m", "/m2m"),
            ("/%6d2m/applications/a", "/m2m/applications/a"),
            ("http://nscl.example.net/%6D2m", "/m2m"),
            ("/m2mx", "/m2mx"),
            ("HTTP://GW.example.org:80/M2M/X/", "http://gw.example.org/M2M/X"),
            ("http://Me@GW:8080/x", "http://Me@gw:8080/x"),
            ("urn:Some:Thing", "urn:Some:Thing"),
        ] {
            assert_eq!(scl.normalise(uri).0, expected, "{uri}");
            assert_eq!(
                scl.local_path(uri).is_some(),
                expected.starts_with("/m2m") && expected != "/m2mx",
                "{uri}"
            );
        }
    }
}
