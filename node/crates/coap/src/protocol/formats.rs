//! Content-Formats and their media types (RFC 7252 12.3).

/// `text/plain`.
pub const TEXT: u32 = 0;
/// `application/octet-stream`.
pub const OCTETS: u32 = 42;

const FORMATS: [(u32, &str); 18] = [
    (TEXT, "text/plain"),
    (21, "image/gif"),
    (22, "image/jpeg"),
    (23, "image/png"),
    (40, "application/link-format"),
    (41, "application/xml"),
    (OCTETS, "application/octet-stream"),
    (47, "application/exi"),
    (50, "application/json"),
    (60, "application/cbor"),
    (110, "application/senml+json"),
    (112, "application/senml+cbor"),
    (10_001, "application/vnd.onem2m-res+json"),
    (10_003, "application/vnd.onem2m-ntfy+json"),
    (10_010, "application/vnd.onem2m-res+cbor"),
    (10_014, "application/vnd.onem2m-res+xml"),
    (11_542, "application/vnd.oma.lwm2m+tlv"),
    (11_543, "application/vnd.oma.lwm2m+json"),
];
/// The media type prefix for any other format; the format's number follows (RFC 8075 6.2).
const OTHER: &str = "application/coap-payload;cf=";

pub(super) fn media_type(format: u32) -> String {
    let row = FORMATS.iter().find(|(number, _)| *number == format);
    row.map_or_else(|| format!("{OTHER}{format}"), |(_, media_type)| (*media_type).to_owned())
}

/// Returns the format of a media type; `None` if it has none.
pub(super) fn format_of(media_type: &str) -> Option<u32> {
    if let Some(number) = media_type.strip_prefix(OTHER) {
        return number.parse::<u16>().ok().map(u32::from);
    }
    let essence = media_type.split(';').next().unwrap_or_default().trim();
    let essence = if essence.eq_ignore_ascii_case("text/xml") { "application/xml" } else { essence };
    FORMATS.iter().find(|(_, known)| known.eq_ignore_ascii_case(essence)).map(|(number, _)| *number)
}
