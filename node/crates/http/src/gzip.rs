//! gzip for long documents, for clients that accept it, and for uploaded readings.
//!
//! Each part is compressed when the connection consumes it, so that a large document does not block a thread for long.

use crate::Response;
use banyan_model::{Refusal, StatusCode};
use bytes::Bytes;
use flate2::{Compression, read::MultiGzDecoder, write::GzEncoder};
use http::{HeaderMap, HeaderValue, header};
use std::io::{Read, Write};

/// Minimum size of a document to compress, in bytes.
const DOCUMENT_BYTES_MIN: usize = 16 << 10;
/// Number of bytes that are compressed in one step.
const PART_BYTES: usize = 64 << 10;

/// Compresses a document if it is long and the client accepts gzip.
pub(super) fn apply(request: &HeaderMap, response: &mut Response) {
    let body = response.body_mut();
    if !(body.is_listing() || body.beginning().len() >= DOCUMENT_BYTES_MIN) {
        return;
    }
    let is_accepted = accepts(request);
    if is_accepted {
        body.compress();
    }
    let headers = response.headers_mut();
    headers.append(header::VARY, HeaderValue::from_static("accept-encoding"));
    if is_accepted {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        let plain = headers.get(header::ETAG).and_then(|tag| tag.to_str().ok()?.strip_suffix('"'));
        let tag = plain
            .and_then(|plain| HeaderValue::try_from(format!("{plain}{}\"", banyan_codec::GZIP_MARK)).ok());
        if let Some(tag) = tag {
            headers.insert(header::ETAG, tag);
        }
    }
}

/// Returns true if the only content coding of a request is gzip.
pub(super) fn is_encoded(request: &HeaderMap) -> bool {
    let mut codings = request.get_all(header::CONTENT_ENCODING).iter();
    codings.next().is_some_and(|coding| coding.as_bytes().eq_ignore_ascii_case(b"gzip"))
        && codings.next().is_none()
}

/// Estimates the length that [`decode`] returns. The trailer of gzip declares it, but only for the last member.
pub(super) fn decoded_length(request: &HeaderMap, body: &[u8]) -> usize {
    let trailer = body.last_chunk().filter(|_| is_encoded(request));
    trailer.map_or(0, |length| u32::from_le_bytes(*length) as usize).max(body.len())
}

/// Returns a request's body without its content coding. `bytes_max` limits the decompressed size.
pub(super) fn decode(request: &HeaderMap, body: &Bytes, bytes_max: usize) -> Result<Bytes, Refusal> {
    if !is_encoded(request) || body.is_empty() {
        return Ok(body.clone());
    }
    let mut decoded = Vec::new();
    let read =
        MultiGzDecoder::new(&body[..]).take((bytes_max as u64).saturating_add(1)).read_to_end(&mut decoded);
    read.map_err(|error| Refusal::new(StatusCode::BadRequest, format!("body: invalid gzip: {error}")))?;
    if decoded.len() > bytes_max {
        return Err(Refusal::new(
            StatusCode::PayloadTooLarge,
            format!("body: larger than {bytes_max} bytes when decompressed"),
        ));
    }
    Ok(decoded.into())
}

fn accepts(request: &HeaderMap) -> bool {
    let texts = request.get_all(header::ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    texts.flat_map(|text| text.split(',')).any(|coding| {
        let (name, parameters) = coding.split_once(';').unwrap_or((coding, ""));
        let quality = parameters.trim().strip_prefix("q=").map(|quality| quality.trim().parse::<f32>());
        name.trim().eq_ignore_ascii_case("gzip") && !matches!(quality, Some(Ok(0.0)))
    })
}

/// Streaming compressor for a body that arrives in parts.
#[derive(Debug)]
pub(super) struct Compressor {
    encoder: GzEncoder<Vec<u8>>,
    /// Input that is not compressed yet.
    source: Bytes,
}

impl Compressor {
    pub(super) fn new() -> Compressor {
        Compressor { encoder: GzEncoder::new(Vec::new(), Compression::fast()), source: Bytes::new() }
    }

    /// Sets the next input. The previous input must have been compressed.
    pub(super) fn add(&mut self, source: Bytes) {
        self.source = source;
    }

    /// Returns the next compressed bytes; `None` if more input is needed.
    pub(super) fn part(&mut self) -> Option<Bytes> {
        if self.source.is_empty() {
            return None;
        }
        let part = self.source.split_to(self.source.len().min(PART_BYTES));
        // The flush makes everything so far readable for the client.
        let result = self.encoder.write_all(&part).and_then(|()| self.encoder.flush());
        result.expect("writing to a Vec cannot fail");
        Some(std::mem::take(self.encoder.get_mut()).into())
    }

    /// Finishes the stream and returns its last bytes.
    pub(super) fn end(self) -> Bytes {
        self.encoder.finish().expect("writing to a Vec cannot fail").into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::read::GzDecoder;
    use http_body_util::BodyExt;
    use std::io::Read;

    #[test]
    fn only_clients_that_accept_it_get_gzip() {
        for (value, expected) in [
            ("gzip", true),
            ("br, GZIP;q=0.5", true),
            ("deflate, gzip;q=1.0, *;q=0.5", true),
            ("gzip;q=0", false),
            ("identity", false),
            ("", false),
        ] {
            let headers = HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static(value))]);
            assert_eq!(accepts(&headers), expected, "{value}");
        }
    }

    #[tokio::test]
    async fn a_long_document_arrives_whole() {
        let document: String =
            (0..40_000).map(|number| format!("<reference>/m2m/{number}</reference>")).collect();
        let mut response = Response::new(Bytes::from(document.clone()).into());
        response.headers_mut().insert(header::ETAG, HeaderValue::from_static("\"7.x\""));
        let accepted = HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static("gzip"))]);
        apply(&accepted, &mut response);
        assert_eq!(response.headers()[header::ETAG], "\"7.x.gz\"");
        let body = response.into_body().collect().await.unwrap().to_bytes();
        assert!(body.len() * 4 < document.len(), "{} of {}", body.len(), document.len());
        let mut read = String::new();
        GzDecoder::new(&body[..]).read_to_string(&mut read).unwrap();
        assert_eq!(read, document);
    }

    #[test]
    fn the_length_of_an_upload_is_known_before_it_is_decompressed() {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&vec![b'1'; 500_000]).unwrap();
        let body = encoder.finish().unwrap();
        let encoded = HeaderMap::from_iter([(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"))]);
        assert_eq!(decoded_length(&encoded, &body), 500_000);
        assert_eq!(decoded_length(&HeaderMap::new(), &body), body.len());
        assert_eq!(decoded_length(&encoded, b"abc"), 3);
    }

    #[test]
    fn a_short_document_is_not_compressed() {
        let mut response = Response::new(Bytes::from_static(b"<m2m:container/>").into());
        let accepted = HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static("gzip"))]);
        apply(&accepted, &mut response);
        assert!(response.headers().is_empty());
    }
}
