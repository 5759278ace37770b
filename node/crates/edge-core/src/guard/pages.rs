//! Host and Origin checks, which keep web pages from using a browser's access to the edge.
//!
//! A page can make its own host name resolve to the edge's address (DNS rebinding), which only the Host header reveals. That
//! matters in open mode without TLS, where reaching the port is all that a client needs. A page of another origin can also
//! open a WebSocket or post a form without a CORS preflight, and the browser adds its certificate or saved password.

use super::Guard;
use crate::config::SharedConfig;
use banyan_model::{Refusal, StatusCode, Uri};
use banyan_net::Peer;
use http::{HeaderMap, HeaderName, header};
use std::net::{IpAddr, SocketAddr};

const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

impl Guard {
    /// Checks both Host and Origin. `listener` is the configured address of the protocol's listener without TLS.
    pub fn check_page(
        &self,
        listener: Option<SocketAddr>,
        peer: &Peer,
        headers: &HeaderMap,
    ) -> Result<(), Refusal> {
        let authority = host_header(headers);
        self.check_host(listener, peer, authority)?;
        self.check_origin(authority, headers)
    }

    /// Rejects a request that names a foreign host, if the listener needs no credentials and knows its own names.
    pub(crate) fn check_host(
        &self,
        listener: Option<SocketAddr>,
        peer: &Peer,
        authority: Option<&str>,
    ) -> Result<(), Refusal> {
        let (Some(listener), Some(authority)) = (listener, authority) else { return Ok(()) };
        let host = host_of(authority);
        if !self.config.open || peer.secure || is_local(host) {
            return Ok(());
        }
        if self.authorities.iter().any(|own| host_of(own).eq_ignore_ascii_case(host)) {
            return Ok(());
        }
        let map = self.client.map();
        let map = map.borrow();
        let authorities = map.as_ref().map_or(&[][..], |map| &map.scl.authorities);
        if is_own(host, listener.ip(), authorities, self.config.public_uri.as_deref()) {
            return Ok(());
        }
        let info = format!(
            "Host: {host} is not a name of this server; in open mode, add it to `authorities` (--authority) or set `public_uri`"
        );
        Err(Refusal::new(StatusCode::Forbidden, info))
    }

    /// Rejects a request from a page that is neither served at `authority` nor listed in `cors.origins`.
    pub(crate) fn check_origin(&self, authority: Option<&str>, headers: &HeaderMap) -> Result<(), Refusal> {
        let Some(origin) = headers.get(header::ORIGIN) else { return Ok(()) };
        let origin = String::from_utf8_lossy(origin.as_bytes());
        // A proxy may have changed Host. Browsers do not let pages set this header.
        let is_same_origin =
            headers.get(FETCH_SITE).is_some_and(|site| site == "same-origin" || site == "none");
        if is_same_origin || is_allowed(&self.config, authority, &origin) {
            return Ok(());
        }
        Err(Refusal::new(
            StatusCode::Forbidden,
            format!("origin {origin} is not allowed; add it to cors.origins"),
        ))
    }
}

/// Returns the Host header. A value that is not text maps to a name that never matches this server.
pub(crate) fn host_header(headers: &HeaderMap) -> Option<&str> {
    headers.get(header::HOST).map(|host| host.to_str().unwrap_or("invalid.invalid"))
}

/// Returns the host of `host[:port]`, without the brackets of an IPv6 address.
fn host_of(authority: &str) -> &str {
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|digit| digit.is_ascii_digit()) => host,
        _ => authority,
    };
    host.trim_matches(['[', ']'])
}

/// Returns true for a host that no DNS server can redirect (RFC 6761, 6.3).
fn is_local(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
        || host.rsplit('.').next().is_some_and(|last| last.eq_ignore_ascii_case("localhost"))
}

fn is_own(host: &str, listener: IpAddr, authorities: &[String], public_uri: Option<&str>) -> bool {
    // Without authorities the names of a network address are unknown. Nobody can register a name without a dot.
    if authorities.is_empty() && (!listener.to_canonical().is_loopback() || !host.contains('.')) {
        return true;
    }
    let public = public_uri.and_then(Uri::parse).map(|uri| uri.authority);
    authorities.iter().map(String::as_str).chain(public).any(|own| host_of(own).eq_ignore_ascii_case(host))
}

fn is_allowed(config: &SharedConfig, authority: Option<&str>, origin: &str) -> bool {
    let page = origin.split_once("://").map(|(_, authority)| authority);
    page.zip(authority).is_some_and(|(page, own)| page.eq_ignore_ascii_case(own))
        || config
            .public_uri
            .as_deref()
            .is_some_and(|uri| uri.trim_end_matches('/').eq_ignore_ascii_case(origin))
        || config.cors.allows(origin)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_listener_accepts_only_its_own_names() {
        let named = ["scl.example.org:8080".to_owned()];
        for (authority, listener, authorities, expected) in [
            ("localhost:8080", "127.0.0.1", &named[..], true),
            ("app.localhost", "127.0.0.1", &named, true),
            ("[::1]:8080", "127.0.0.1", &named, true),
            ("[::1]", "127.0.0.1", &named, true),
            ("10.0.0.7:1883", "127.0.0.1", &named, true),
            ("SCL.example.org:1883", "127.0.0.1", &named, true),
            ("public.example.org", "127.0.0.1", &[], true),
            ("nscl", "127.0.0.1", &[], true),
            ("other.test", "0.0.0.0", &[], true),
            ("other.test", "0.0.0.0", &named, false),
            ("other.test:8080", "127.0.0.1", &[], false),
            ("nscl", "127.0.0.1", &named, false),
            ("localhost.other.test", "127.0.0.1", &[], false),
            ("127.0.0.1.other.test", "::1", &[], false),
        ] {
            let host = host_of(authority);
            let public_uri = Some("https://public.example.org");
            let is_accepted =
                is_local(host) || is_own(host, listener.parse().unwrap(), authorities, public_uri);
            assert_eq!(is_accepted, expected, "{authority} at {listener} with {authorities:?}");
        }
    }
}
