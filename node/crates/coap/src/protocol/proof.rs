//! Address verification: tracks the addresses that have shown that they receive datagrams, to prevent amplification
//! attacks with spoofed sources.

use aws_lc_rs::hmac;
use banyan_program::clock;
use lru::LruCache;
use parking_lot::Mutex;
use std::{
    net::SocketAddr,
    num::NonZeroUsize,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use subtle::ConstantTimeEq;
use tokio::time::Instant;

/// Maximum number of bytes sent per message to an unverified source (RFC 9175 2.4).
pub const UNPROVED_BYTES_MAX: usize = 136;
const PROVED_FOR: Duration = Duration::from_secs(600);
const ADDRESSES_MAX: NonZeroUsize = NonZeroUsize::new(100_000).expect("more than 0");
/// A challenge is valid in its own period and the next one.
const PERIOD_SECONDS: u64 = 60;

/// The bytes that a link and its clones may still send while their address is unverified.
///
/// Each received message adds at most [`UNPROVED_BYTES_MAX`], less the size of its reply, to one allowance. The limit
/// therefore holds without a table of addresses, which spoofed sources could flood.
#[derive(Clone, Default)]
pub(super) struct Allowance(Arc<AtomicUsize>);

impl Allowance {
    pub(super) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Deducts `bytes` and returns true if at least `reserve` bytes then remain.
    pub(super) fn spend(&self, bytes: usize, reserve: usize) -> bool {
        let deduct = |left: usize| left.checked_sub(bytes).filter(|left| *left >= reserve);
        self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, deduct).is_ok()
    }
}

/// Stateless challenges: values that only the receiver at an address can know.
pub(super) struct Challenges(hmac::Key);

impl Challenges {
    pub(super) fn new() -> Challenges {
        Challenges(hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()))
    }

    /// Returns the challenge for an address and data that it has sent.
    pub(super) fn of(&self, address: SocketAddr, context: &[u8]) -> [u8; 12] {
        self.in_period(address, context, period())
    }

    pub(super) fn is_right(&self, address: SocketAddr, context: &[u8], value: &[u8]) -> bool {
        let periods = [period(), period().saturating_sub(1)];
        periods.iter().any(|period| self.in_period(address, context, *period).ct_eq(value).into())
    }

    fn in_period(&self, address: SocketAddr, context: &[u8], period: u64) -> [u8; 12] {
        let tag = hmac::sign(&self.0, &[format!("{period} {address} ").as_bytes(), context].concat());
        *tag.as_ref().first_chunk().expect("SHA-256 has 32 bytes")
    }
}

fn period() -> u64 {
    clock::since_1970().as_secs() / PERIOD_SECONDS
}

/// The recently verified addresses.
pub(super) struct VerifiedAddresses(Mutex<LruCache<SocketAddr, Instant>>);

impl VerifiedAddresses {
    pub(super) fn new() -> VerifiedAddresses {
        VerifiedAddresses(Mutex::new(LruCache::sparse(ADDRESSES_MAX)))
    }

    pub(super) fn add(&self, address: SocketAddr) {
        self.0.lock().put(address, Instant::now());
    }

    pub(super) fn has(&self, address: SocketAddr) -> bool {
        self.0.lock().peek(&address).is_some_and(|time| time.elapsed() < PROVED_FOR)
    }
}
