//! Resource discovery at `/.well-known/core` (RFC 7252 7.2, RFC 6690).
//!
//! The list needs no credential, so it contains only the entry points.

use super::Management;
use crate::protocol::{Code, Message, option};

const LINK_FORMAT: u32 = 40;

pub(super) fn is_requested(request: &Message) -> bool {
    request.values(option::URI_PATH).map(|segment| &segment[..]).eq([&b".well-known"[..], b"core"])
        && request.value(option::PROXY_URI).or(request.value(option::PROXY_SCHEME)).is_none()
}

/// Lists the entry points that match the query. `base` is the path of the sclBase.
pub(super) fn respond(request: &Message, base: &str, management: &dyn Management) -> Message {
    if request.code != Code::GET {
        return Message::diagnostic(Code::METHOD_NOT_ALLOWED, "method must be GET");
    }
    if request.number(option::ACCEPT).is_some_and(|format| format != LINK_FORMAT) {
        return Message::diagnostic(Code::NOT_ACCEPTABLE, "Accept: must be 40 (application/link-format)");
    }
    let mut links = vec![(base, "ct", "41 50")];
    let mut registration = Message::new(Code::POST);
    registration.add(option::URI_PATH, "rd");
    if management.handles(&registration) {
        links.push(("/rd", "rt", "core.rd"));
    }
    for filter in request.texts(option::URI_QUERY) {
        let Some((name @ ("href" | "rt" | "if" | "ct"), pattern)) = filter.split_once('=') else { continue };
        let matches = |value: &str| {
            pattern.strip_suffix('*').map_or(value == pattern, |prefix| value.starts_with(prefix))
        };
        links.retain(|(path, attribute, values)| {
            if name == "href" { matches(path) } else { name == *attribute && values.split(' ').any(matches) }
        });
    }
    let links: Vec<_> =
        links.iter().map(|(path, attribute, values)| format!("<{path}>;{attribute}=\"{values}\"")).collect();
    let mut response = Message::new(Code::CONTENT);
    response.set_number(option::CONTENT_FORMAT, LINK_FORMAT);
    response.payload = links.join(",").into();
    response
}
