//! Limits for one connection.

use std::{num::NonZeroU16, time::Duration};

/// Limits for a connection.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Length of a packet in octets. A longer message is skipped and refused.
    pub packet_bytes_max: usize,
    /// Messages in each direction that are not acknowledged yet. Clients of version 5 are told, and may name fewer.
    pub in_flight_max: NonZeroU16,
    /// Time from the first octet of a packet to its last one.
    pub packet_timeout: Duration,
}
