//! The parts of an absolute URI.

/// An absolute URI, split into parts. The parts are not decoded, validated or normalized.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Uri<'a> {
    /// Scheme and authority: `http://nscl.example.com:8080`.
    pub origin: &'a str,
    /// `http`
    pub scheme: &'a str,
    /// `nscl.example.com:8080`
    pub authority: &'a str,
    /// The remainder, starting at the first slash; may be empty.
    pub path: &'a str,
}

impl<'a> Uri<'a> {
    /// Splits a string; `None` if it is not an absolute URI.
    pub fn parse(text: &'a str) -> Option<Uri<'a>> {
        let (scheme, rest) = text.split_once("://")?;
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        Some(Uri { origin: &text[..text.len() - path.len()], scheme, authority, path })
    }

    /// Returns true if the scheme is `http` or `https`.
    pub fn is_http(&self) -> bool {
        ["http", "https"].iter().any(|scheme| scheme.eq_ignore_ascii_case(self.scheme))
    }
}

/// Returns true if the string is exactly `http(s)://host[:port]`.
pub fn is_http_origin(text: &str) -> bool {
    Uri::parse(text).is_some_and(|uri| {
        let is_plain = !uri.authority.is_empty() && !uri.authority.contains(['?', '#', ' ', '@']);
        matches!(uri.scheme, "http" | "https") && uri.path.is_empty() && is_plain
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uri_has_an_origin_and_a_path() {
        let uri = Uri::parse("HTTP://gw.example.org:8080/m2m/x?y").unwrap();
        assert_eq!((uri.scheme, uri.authority, uri.path), ("HTTP", "gw.example.org:8080", "/m2m/x?y"));
        assert_eq!(uri.origin, "HTTP://gw.example.org:8080");
        assert!(uri.is_http());
        assert_eq!(
            Uri::parse("coap://gw").map(|uri| (uri.origin, uri.path, uri.is_http())),
            Some(("coap://gw", "", false))
        );
        assert_eq!(Uri::parse("/m2m/x"), None);
    }

    #[test]
    fn an_origin_has_no_path_and_no_user() {
        for (text, is_origin) in [
            ("http://nscl.example.com", true),
            ("https://[::1]:8443", true),
            ("https://nscl.example.com/", false),
            ("https://nscl.example.com?x", false),
            ("https://user@nscl.example.com", false),
            ("https://", false),
            ("nscl.example.com", false),
        ] {
            assert_eq!(is_http_origin(text), is_origin, "{text}");
        }
    }
}
