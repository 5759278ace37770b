//! Describes a device's response for `banyan ctl device trace`.

use banyan_coap::protocol::{Message, option};
use banyan_management::lwm2m::Format;
use data_encoding::HEXLOWER;

/// The objects that hold keys or passwords: Security, APN Connection Profile, WLAN Connectivity, OSCORE, COSE and MQTT Server.
const SECRET_OBJECTS: [&str; 6] = ["0", "11", "12", "21", "23", "24"];
/// Maximum number of bytes that are shown of one payload.
const SHOWN_BYTES_MAX: usize = 2_048;

/// Returns the code, the format and the content of the response to a request for a path.
pub(super) fn response(path: &str, response: &Message) -> String {
    let Message { code, payload, .. } = response;
    let format = response.number(option::CONTENT_FORMAT).map(|number| match Format::of(number) {
        Some(format) => format!(" of {format}"),
        None => format!(" of Content-Format {number}"),
    });
    let summary = format!("{code}, {} bytes{}", payload.len(), format.unwrap_or_default());
    let shown = &payload[..payload.len().min(SHOWN_BYTES_MAX)];
    // A composite operation has no path, and can read any object.
    let object = path.split('/').find(|segment| !segment.is_empty());
    let content = match str::from_utf8(shown) {
        _ if payload.is_empty() => return summary,
        _ if object.is_none_or(|object| SECRET_OBJECTS.contains(&object)) => "***".to_owned(),
        Ok(text) if !text.contains(|c: char| c.is_control() && c != '\n') => text.to_owned(),
        _ => format!("0x{}", HEXLOWER.encode(shown)),
    };
    format!("{summary}\n{content}{}", if shown.len() < payload.len() { " ..." } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_coap::protocol::Code;

    #[test]
    fn a_response_shows_its_content_unless_it_may_be_a_secret() {
        for (path, format, payload, expected) in [
            ("/3303/0", 110, &b"[{"[..], "2.05, 2 bytes of SenML in JSON\n[{"),
            ("/3/0", 9, b"\x1b[2J", "2.05, 4 bytes of Content-Format 9\n0x1b5b324a"),
            ("/11/0", 110, b"[{", "2.05, 2 bytes of SenML in JSON\n***"),
            ("/", 110, b"[{", "2.05, 2 bytes of SenML in JSON\n***"),
        ] {
            let mut message = Message::new(Code::CONTENT);
            message.set_number(option::CONTENT_FORMAT, format);
            message.payload = payload.into();
            assert_eq!(response(path, &message), expected);
        }
    }
}
