//! Requests whose Host lacks the port: MicroPython's `requests`, older ESP32 libraries and nginx with `Host $host` send
//! them.
//!
//! Such a Host names port 80 or 443, which may be another SCL on the same machine. So it stands for this SCL only if no
//! registered SCL has that address. That is looked up in the cluster, at most once in [`UNCLAIMED_FOR`] for each host.

use super::Binding;
use crate::{
    Handler, activity,
    identity::Identity,
    request::target::{Destination, Target},
};
use banyan_model::{Path, Uri};
use http::{HeaderMap, HeaderName, header};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    net::IpAddr,
    time::{Duration, Instant},
};

/// Time for which a host counts as no other SCL's.
const UNCLAIMED_FOR: Duration = Duration::from_secs(10);

/// Headers that a proxy adds. Then the client reached the proxy's port, which may well be the default one.
const OF_PROXIES: [HeaderName; 3] =
    [header::FORWARDED, HeaderName::from_static("x-forwarded-for"), HeaderName::from_static("x-real-ip")];

/// Hosts in `authorities` that no other SCL has without a port, with the time of the look-up.
#[derive(Debug, Default)]
pub(super) struct UnclaimedHosts(Mutex<HashMap<String, Instant>>);

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Completes the authority of a target that lacks the port, if it stands for this SCL.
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
        if self.is_unclaimed(host, &target.destination).await {
            Target { authority: Some(authority), ours: true, destination: Destination::Local(path) }
        } else {
            target
        }
    }

    /// Returns the authority with the listener's port, if the client certainly connected to that: its Host is the very
    /// address that the connection has here. Behind a balancer or a proxy the port without a number may be the right
    /// one.
    fn direct(&self, host: &str, headers: &HeaderMap) -> Option<String> {
        if !self.config.scl.authorities.is_empty() || OF_PROXIES.iter().any(|name| headers.contains_key(name))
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

    /// Returns the authority of this SCL that has this host, and the path of a target there. The listener's port wins
    /// over others.
    fn own_address(&self, host: &str, destination: &Destination) -> Option<(String, Path)> {
        let Destination::Remote(uri) = destination else { return None };
        // `targetID` may lead elsewhere.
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

    async fn is_unclaimed(&self, host: &str, destination: &Destination) -> bool {
        let Destination::Remote(uri) = destination else { return false };
        // As many entries as this SCL has hosts.
        let host = host.to_ascii_lowercase();
        if self.unclaimed_hosts.0.lock().get(&host).is_some_and(|at| at.elapsed() < UNCLAIMED_FOR) {
            return true;
        }
        let is_unclaimed = !self.handler.is_claimed(uri.clone()).await;
        if is_unclaimed {
            self.unclaimed_hosts.0.lock().insert(host, Instant::now());
        }
        is_unclaimed
    }
}

/// Returns the port of `host[:port]`.
fn port(authority: &str) -> Option<&str> {
    let (_, port) = authority.rsplit_once(':')?;
    (!port.is_empty() && port.bytes().all(|digit| digit.is_ascii_digit())).then_some(port)
}
