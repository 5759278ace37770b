//! `[limits]`: limits that hold for all listeners.

use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

/// Limits for requests.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Limit of requests in flight; further ones are answered with SERVICE_UNAVAILABLE and Retry-After. Default 4,096.
    pub in_flight_max: usize,
    /// Limit of waiting long polls, in addition to the requests; further ones are answered with SERVICE_UNAVAILABLE.
    /// Default 8,192.
    pub polls_max: usize,
    /// Limit of listings with more than one page that are being written, each with a page in memory; further ones are
    /// answered with SERVICE_UNAVAILABLE. Default 256.
    pub listings_max: usize,
    /// Limit of open live streams, in addition to the requests; further ones are answered with SERVICE_UNAVAILABLE.
    /// Default 8,192.
    pub streams_max: usize,
    /// Limit of the watches on nodes that the MQTT subscriptions of one tenant hold at this edge. A filter that spans
    /// applications needs one for each shard. Default 16,384; 0 disables it, as does open mode.
    pub identity_watches_max: usize,
    /// Limit for a request body, in octets. Default 4 MiB.
    pub body_bytes_max: usize,
    /// Limit for all request bodies in memory, in octets. Default 256 MiB.
    pub bodies_bytes_max: usize,
    /// Time limit from the header to the end of the body. Default 30,000.
    pub body_timeout_ms: u64,
    /// Limit for a request's line and headers in octets, at least 8,192. Default 16 KiB.
    pub header_bytes_max: usize,
    /// Limit of simultaneous connections of a listener; further ones wait. Default 10,000.
    pub connections_max: usize,
    /// Time after which a connection without a request is closed. Default 60,000.
    pub idle_timeout_ms: u64,
    /// Time limit for a header, from its request's first octet (on a new connection: from the handshake). Default
    /// 10,000.
    pub header_timeout_ms: u64,
    /// Minimum rate of a body in octets per second, checked after the first 5 s; a slower one is answered with 408.
    /// Default 100; 0 disables it.
    pub body_rate_min: u64,
    /// Minimum rate in octets per second at which a peer must read an answer that was blocked for 60 s. Default 100; 0
    /// disables it.
    pub answer_rate_min: u64,
    /// Limit of simultaneous connections of one source (IPv4 address, IPv6 /64) to a listener; further ones are reset.
    /// Default 5,000; 0 disables it.
    pub source_connections_max: usize,
    /// Limit of such connections whose handshake or first header is not complete; further ones are reset. Default
    /// 1,024; 0 disables it.
    pub source_half_open_max: usize,
    /// Limit of TLS handshakes per second of one network (IPv4 /24, IPv6 /64), with twice as many at once; further ones
    /// are reset. Default 1,000; 0 disables it.
    pub handshakes_per_second: u32,
    /// Limit of requests per second of one source, with twice as many at once; further ones are answered with 429.
    /// Default 0: no limit.
    pub source_requests_per_second: u32,
    /// The same limit for one requestingEntity. Default 0: no limit.
    pub identity_requests_per_second: u32,
    /// The same limit for one tenant: the SCL or application registered here that the requestingEntity is or belongs
    /// to, else the authority of its URI. Default 0: no limit.
    pub tenant_requests_per_second: u32,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            in_flight_max: 4_096,
            polls_max: 8_192,
            listings_max: 256,
            streams_max: 8_192,
            identity_watches_max: 16_384,
            body_bytes_max: 4 << 20,
            bodies_bytes_max: 256 << 20,
            body_timeout_ms: 30_000,
            header_bytes_max: 16 << 10,
            connections_max: 10_000,
            idle_timeout_ms: 60_000,
            header_timeout_ms: 10_000,
            body_rate_min: 100,
            answer_rate_min: 100,
            source_connections_max: 5_000,
            source_half_open_max: 1_024,
            handshakes_per_second: 1_000,
            source_requests_per_second: 0,
            identity_requests_per_second: 0,
            tenant_requests_per_second: 0,
        }
    }
}
