//! `[limits]`: limits that apply to all listeners.

use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

/// Limits for requests.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Maximum number of requests in flight; excess requests get SERVICE_UNAVAILABLE with Retry-After. Default 4,096.
    pub in_flight_max: usize,
    /// Maximum number of pending long polls, counted separately from requests; excess polls get SERVICE_UNAVAILABLE.
    /// Default 8,192.
    pub polls_max: usize,
    /// Maximum number of multi-page listings in progress, each of which holds a page in memory; excess listings get
    /// SERVICE_UNAVAILABLE. Default 256.
    pub listings_max: usize,
    /// Maximum number of open live streams, counted separately from requests; excess streams get SERVICE_UNAVAILABLE.
    /// Default 8,192.
    pub streams_max: usize,
    /// Maximum number of MQTT subscriptions of one tenant at this edge. A filter that spans applications counts once per
    /// shard. Default 16,384; 0 disables the limit, as does open mode.
    pub identity_watches_max: usize,
    /// Maximum size of a request body, in bytes. Default 4 MiB.
    pub body_bytes_max: usize,
    /// Memory budget for request bodies, queries, and unsent responses and messages, in bytes. A tenant may use three
    /// quarters of what the others leave free. Default 256 MiB.
    pub bodies_bytes_max: usize,
    /// Timeout for receiving the body, measured from the header. Default 30,000.
    pub body_timeout_ms: u64,
    /// Maximum size of the request line and headers in bytes, at least 8,192. Default 16 KiB.
    pub header_bytes_max: usize,
    /// Maximum number of concurrent connections per listener. At the limit, a new connection displaces one of a larger
    /// tenant; otherwise it waits or is closed. Default 10,000.
    pub connections_max: usize,
    /// Time after which an idle connection is closed. Default 60,000.
    pub idle_timeout_ms: u64,
    /// Timeout for receiving the headers, measured from the request's first byte (on a new connection, from the
    /// handshake). Default 10,000.
    pub header_timeout_ms: u64,
    /// Minimum upload rate of a body in bytes per second, checked after the first 5 s; a slower request gets 408.
    /// Default 100; 0 disables the check.
    pub body_rate_min: u64,
    /// Minimum rate in bytes per second at which a client must read a response that has been blocked for 60 s. Default
    /// 100; 0 disables the check.
    pub answer_rate_min: u64,
    /// Maximum number of concurrent connections from one source (IPv4 address, IPv6 /64) to a listener; excess
    /// connections are reset. Default 5,000; 0 disables the limit.
    pub source_connections_max: usize,
    /// Maximum number of connections from one source to a listener that have not completed the handshake or first
    /// header; excess connections are reset. Default 1,024; 0 disables the limit.
    pub source_half_open_max: usize,
    /// Maximum TLS handshakes per second from one network (IPv4 /24, IPv6 /64), with bursts of twice as many; excess
    /// connections are reset. Default 1,000; 0 disables the limit.
    pub handshakes_per_second: u32,
    /// TCP listeners behind a proxy that hides client addresses, such as `["listen"]`. `source_connections_max`,
    /// `source_half_open_max` and `handshakes_per_second` do not apply to them. Default: none.
    pub proxied_listeners: Vec<String>,
    /// Maximum requests per second from one source, with bursts of twice as many; excess requests get 429. Default 0:
    /// no limit.
    pub source_requests_per_second: u32,
    /// Maximum requests per second from one requestingEntity, enforced like the limit per source. Default 0: no limit.
    pub identity_requests_per_second: u32,
    /// Maximum requests per second from one tenant, enforced like the limit per source. The tenant is the locally
    /// registered SCL or application that the requestingEntity is or belongs to, or else the authority of its URI.
    /// Default 0: no limit.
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
            proxied_listeners: Vec::new(),
            source_requests_per_second: 0,
            identity_requests_per_second: 0,
            tenant_requests_per_second: 0,
        }
    }
}
