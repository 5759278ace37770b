//! Option numbers (RFC 7252, 7641, 7959, 8768, 9175).
#![allow(missing_docs, reason = "the RFCs' names")]

pub const IF_MATCH: u16 = 1;
pub const URI_HOST: u16 = 3;
pub const ETAG: u16 = 4;
pub const IF_NONE_MATCH: u16 = 5;
pub const OBSERVE: u16 = 6;
pub const URI_PORT: u16 = 7;
pub const LOCATION_PATH: u16 = 8;
pub const URI_PATH: u16 = 11;
pub const CONTENT_FORMAT: u16 = 12;
pub const MAX_AGE: u16 = 14;
pub const URI_QUERY: u16 = 15;
pub const HOP_LIMIT: u16 = 16;
pub const ACCEPT: u16 = 17;
pub const BLOCK2: u16 = 23;
pub const BLOCK1: u16 = 27;
pub const SIZE2: u16 = 28;
pub const PROXY_URI: u16 = 35;
pub const PROXY_SCHEME: u16 = 39;
pub const SIZE1: u16 = 60;
pub const ECHO: u16 = 252;

/// Returns the maximum length of a critical request option from these RFCs, or `None` for other options.
pub(super) fn length_max(number: u16) -> Option<usize> {
    match number {
        IF_MATCH => Some(8),
        IF_NONE_MATCH => Some(0),
        URI_PORT | ACCEPT => Some(2),
        BLOCK1 | BLOCK2 => Some(3),
        URI_HOST | URI_PATH | URI_QUERY | PROXY_SCHEME => Some(255),
        PROXY_URI => Some(1_034),
        _ => None,
    }
}
