//! Describes a device's response for `banyan ctl device trace`.

use banyan_coap::protocol::{Message, option};
use banyan_management::lwm2m::Format;
use banyan_registry::masking::{MASK, SecretMask};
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
        _ if object.is_none_or(|object| SECRET_OBJECTS.contains(&object)) => MASK.to_owned(),
        Ok(text) if !text.contains(|c: char| c.is_control() && c != '\n') => text.to_owned(),
        _ => format!("0x{}", HEXLOWER.encode(shown)),
    };
    format!("{summary}\n{content}{}", if shown.len() < payload.len() { " ..." } else { "" })
}

/// Masks the content of the responses for objects that have a secret value. A payload can encode such a value in many ways.
pub(super) fn without_secrets(messages: &str, secrets: &SecretMask) -> String {
    const REQUEST: &str = "--- edge\n";
    const RESPONSE: &str = "--- device\n";
    let object = |path: &str| path.split(['/', ',']).find_map(|segment| segment.parse::<u16>().ok());
    let objects: Vec<u16> = secrets.names().iter().filter_map(|name| object(name)).collect();
    let masked = |exchange: &str| match exchange.split_once(RESPONSE) {
        Some((request, response)) if object(request).is_some_and(|object| objects.contains(&object)) => {
            let summary = response.lines().next().unwrap_or_default();
            let content = if response.lines().nth(1).is_some() { format!("{MASK}\n") } else { String::new() };
            format!("{request}{RESPONSE}{summary}\n{content}")
        }
        _ => secrets.apply(exchange),
    };
    messages.split(REQUEST).map(masked).collect::<Vec<_>>().join(REQUEST)
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_coap::protocol::Code;
    use banyan_registry::{secret_values::explicit, values::value};

    #[test]
    fn a_trace_has_no_content_of_an_object_with_a_secret_value() {
        let trace = |content: &str| {
            format!(
                "--- edge\nGET /3/0, 0 bytes\n--- device\n2.05, 1 bytes\nx\n--- edge\nGET /lw/3303/0, 0 bytes\n--- device\n\
                 2.05, 2 bytes\n{content}\n--- edge\nPUT /3303/0/5750, 2 bytes\n--- device\n2.04, 0 bytes\n"
            )
        };
        let secrets = SecretMask::of([explicit(value("/3303/*/5750", "12"))].iter());
        assert_eq!(without_secrets(&trace("0x3132"), &secrets), trace("***"));
    }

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
