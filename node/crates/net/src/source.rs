//! Connection sources and per-source connection limits.
//!
//! A source is the address range of a typical network subscriber: an IPv4 address or an IPv6 /64. The table contains
//! only sources with open connections, so the number of connections bounds its size.

use parking_lot::Mutex;
use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

/// Source of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Source {
    /// An IPv4 address.
    V4(u32),
    /// An IPv6 /64.
    V6(u64),
}

impl Source {
    /// Returns the source that an address belongs to.
    pub fn of(address: SocketAddr) -> Source {
        match address.ip().to_canonical() {
            IpAddr::V4(address) => Source::V4(address.to_bits()),
            IpAddr::V6(address) => Source::V6(u64::try_from(address.to_bits() >> 64).unwrap_or_default()),
        }
    }

    /// Returns the network of the source: IPv4 /24, IPv6 /64.
    pub fn network(self) -> Source {
        match self {
            Source::V4(address) => Source::V4(address & !0xff),
            v6 @ Source::V6(_) => v6,
        }
    }
}

/// Connection counts by source.
#[derive(Clone, Debug)]
pub(crate) struct SourceLimit {
    counts: Arc<Mutex<HashMap<Source, usize>>>,
    /// Per-source limit; 0 disables it.
    connections_max: usize,
}

/// One counted connection; dropping it releases the count.
#[derive(Debug)]
pub(crate) struct SourcePermit(Option<(SourceLimit, Source)>);

impl SourceLimit {
    pub(crate) fn new(connections_max: usize) -> SourceLimit {
        SourceLimit { counts: Arc::default(), connections_max }
    }

    /// Counts a new connection. Returns `None` if the source has reached its limit.
    pub(crate) fn take(&self, source: Source) -> Option<SourcePermit> {
        if self.connections_max == 0 {
            return Some(SourcePermit(None));
        }
        let mut counts = self.counts.lock();
        let count = counts.entry(source).or_insert(0);
        if *count >= self.connections_max {
            return None;
        }
        *count += 1;
        Some(SourcePermit(Some((self.clone(), source))))
    }
}

impl Drop for SourcePermit {
    fn drop(&mut self) {
        let Some((limit, source)) = self.0.take() else { return };
        let mut counts = limit.counts.lock();
        if let Some(count) = counts.get_mut(&source) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&source);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(address: &str) -> Source {
        Source::of(SocketAddr::new(address.parse().unwrap(), 1))
    }

    #[test]
    fn a_source_is_an_ipv4_address_or_an_ipv6_prefix() {
        assert_ne!(of("10.0.0.1"), of("10.0.0.2"));
        assert_eq!(of("10.0.0.1").network(), of("10.0.0.2").network());
        assert_ne!(of("10.0.0.1").network(), of("10.0.1.1").network());
        assert_eq!(of("::ffff:10.0.0.1"), of("10.0.0.1"));
        assert_eq!(of("2001:db8::1"), of("2001:db8::ffff:0:0:1"));
        assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1").network());
    }

    #[test]
    fn dropping_a_permit_releases_its_count() {
        let held = SourceLimit::new(2);
        let one = held.take(of("10.0.0.1"));
        let two = held.take(of("10.0.0.1"));
        assert!(one.is_some() && two.is_some());
        assert!(held.take(of("10.0.0.1")).is_none());
        assert!(held.take(of("10.0.0.2")).is_some());
        drop(one);
        assert!(held.take(of("10.0.0.1")).is_some());
        drop(two);
        assert!(held.counts.lock().is_empty());
        assert!(SourceLimit::new(0).take(of("10.0.0.1")).is_some());
    }
}
