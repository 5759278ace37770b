//! Requests whose Host lacks the port: MicroPython's `requests`, older ESP32 libraries and nginx with `Host $host` send
//! them.
//!
//! Such a Host implies port 80 or 443, which may belong to another SCL on the same machine. It therefore refers to this
//! SCL only if no registered SCL has that address. A cluster lookup that finds no such SCL is cached per host for
//! [`UNCLAIMED_FOR`].

use super::Binding;
use crate::{
    Handler, activity,
    identity::Identity,
    request::target::{Destination, Target},
};
use banyan_model::{Path, Uri};
use banyan_program::rarely::rarely;
use http::{HeaderMap, HeaderName, header};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    net::IpAddr,
    time::{Duration, Instant},
};

/// How long to cache that no other SCL has a host.
const UNCLAIMED_FOR: Duration = Duration::from_secs(10);
/// Maximum number of cached hosts, which clients can choose.
const HOSTS_MAX: usize = 256;

/// Headers that a proxy adds. If one is present, the client connected to the proxy's port, which may be the default
/// port.
const PROXY_HEADERS: [HeaderName; 3] =
    [header::FORWARDED, HeaderName::from_static("x-forwarded-for"), HeaderName::from_static("x-real-ip")];

/// Authorities that no other SCL uses, with the time of the lookup.
#[derive(Debug, Default)]
pub(super) struct UnclaimedHosts(Mutex<HashMap<String, Instant>>);

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Adds the missing port to the target's authority, if the authority refers to this SCL.
    pub(super) async fn with_port(&self, target: Target, headers: &HeaderMap) -> Target {
        let Some(host) = target.authority.as_deref().filter(|authority| port(authority).is_none()) else {
            return target;
        };
        if target.ours {
            return match self.direct(host, headers) {
                Some(authority) => Target { authority: Some(authority), ..target },
                None => target,
            };
        }
        let Some((authority, path)) = self.own_address(host, &target.destination) else { return target };
        if let Destination::Remote(uri) = &target.destination
            && rarely(|| self.is_unclaimed(host, uri)).await
        {
            Target { authority: Some(authority), ours: true, destination: Destination::Local(path) }
        } else {
            target
        }
    }

    /// Returns the authority with the listener's port if the client certainly connected to it, that is, if Host equals
    /// the connection's local address. Behind a load balancer or proxy, the default port may be correct.
    fn direct(&self, host: &str, headers: &HeaderMap) -> Option<String> {
        if !self.config.scl.authorities.is_empty()
            || PROXY_HEADERS.iter().any(|name| headers.contains_key(name))
        {
            return None;
        }
        let local = activity::local_address().filter(|local| !matches!(local.port(), 80 | 443))?;
        let ip = local.ip().to_canonical();
        let is_same = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(named) => named == ip,
            Err(_) => host.eq_ignore_ascii_case("localhost") && ip.is_loopback(),
        };
        is_same.then(|| format!("{host}:{}", local.port()))
    }

    /// Returns this SCL's authority with the given host, and the target's local path. An authority with the listener's
    /// port is preferred.
    fn own_address(&self, host: &str, destination: &Destination) -> Option<(String, Path)> {
        let Destination::Remote(uri) = destination else { return None };
        // `targetID` may name a different host.
        let address = Uri::parse(uri).filter(|address| address.authority.eq_ignore_ascii_case(host))?;
        let scl = &self.config.scl;
        let is_own = |own: &&String| {
            let own_host = own.rsplit_once(':').filter(|_| port(own).is_some());
            own_host.is_some_and(|(own, _)| own.eq_ignore_ascii_case(host))
        };
        let here = activity::local_address().map(|local| local.port().to_string());
        let mut own = scl.authorities.iter().filter(is_own);
        let authority = own.clone().find(|own| port(own) == here.as_deref()).or_else(|| own.next())?;
        Some((authority.clone(), Path::parse(scl.below_base(address.path)?)?))
    }

    /// Returns true if no registered SCL has this URI, or recently had one with its authority `host`.
    pub(super) async fn is_unclaimed(&self, host: &str, uri: &str) -> bool {
        let host = host.to_ascii_lowercase();
        if self.unclaimed_hosts.0.lock().get(&host).is_some_and(|at| at.elapsed() < UNCLAIMED_FOR) {
            return true;
        }
        let is_unclaimed = !self.handler.is_claimed(uri.to_owned()).await;
        if is_unclaimed {
            let mut hosts = self.unclaimed_hosts.0.lock();
            if hosts.len() >= HOSTS_MAX {
                hosts.clear();
            }
            hosts.insert(host, Instant::now());
        }
        is_unclaimed
    }
}

/// Returns the port of `host[:port]`.
fn port(authority: &str) -> Option<&str> {
    let (_, port) = authority.rsplit_once(':')?;
    (!port.is_empty() && port.bytes().all(|digit| digit.is_ascii_digit())).then_some(port)
}
