//! Limits for one connection.

use std::{num::NonZeroU16, time::Duration};

/// Limits for a connection.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum packet size in bytes. A longer packet closes the connection.
    pub packet_bytes_max: usize,
    /// Maximum number of unacknowledged messages in each direction. It is announced to MQTT 5 clients, which can
    /// request fewer.
    pub in_flight_max: NonZeroU16,
    /// Timeout from the first byte of a packet to its last.
    pub packet_timeout: Duration,
}
