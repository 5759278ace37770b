//! Compressed payloads, as Eclipse Tahu writes them: the body of an envelope is the real payload in gzip or zlib format.
//!
//! Queries limit their memory by the stored size of instances, so a payload may expand only in proportion to that size.

use super::wire::Malformed;
use crate::readings::{READINGS_MAX, place::ErrorLocation};
use banyan_model::Refusal;
use flate2::bufread::{GzDecoder, ZlibDecoder};
use std::io::Read;

/// The `uuid` of an envelope.
pub(super) const UUID: &[u8] = b"SPBV1.0_COMPRESSED";

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const RATIO_MAX: usize = 64;
const BYTES_MAX: usize = 4 << 20;

/// A compressed payload expands to too many bytes or metrics.
pub(super) struct Oversized;

/// Returns the payload in the body of an envelope. The body identifies its format, so the metric `algorithm` is not needed.
pub(super) fn decompress<E: From<Malformed> + From<Oversized>>(body: &[u8]) -> Result<Vec<u8>, E> {
    let bytes_max = body.len().saturating_mul(RATIO_MAX).min(BYTES_MAX);
    let decoder: &mut dyn Read =
        if body.starts_with(&GZIP_MAGIC) { &mut GzDecoder::new(body) } else { &mut ZlibDecoder::new(body) };
    let mut payload = Vec::new();
    decoder.take(bytes_max as u64 + 1).read_to_end(&mut payload).map_err(|_| Malformed)?;
    if payload.len() > bytes_max { Err(Oversized.into()) } else { Ok(payload) }
}

/// Returns the number of metrics that a body may contain. As in other formats, a reading takes at least one byte.
pub(super) fn metrics_max(body: &[u8]) -> usize {
    body.len().min(READINGS_MAX)
}

impl From<Oversized> for Malformed {
    fn from(Oversized: Oversized) -> Malformed {
        Malformed
    }
}

impl From<Oversized> for Refusal {
    fn from(Oversized: Oversized) -> Refusal {
        ErrorLocation::Top.reject(
            "the compressed Sparkplug B payload expands to too many bytes or metrics; split it, or send it uncompressed",
        )
    }
}
