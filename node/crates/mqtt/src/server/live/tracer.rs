//! Adds the packets of one connection to its traces, without the payloads that may be secret.

use super::{ClientNames, traces::Trace};
use crate::{
    metrics::printable,
    protocol::{Description, Tap},
    topics::ClientTopics,
};
use banyan_program::clock;
use banyan_proto::v1::{self, TraceDirection};
use banyan_registry::masking::MASK;
use std::sync::Weak;

/// Number of bytes that are shown of a payload, and of the rest of a packet.
const PAYLOAD_BYTES_MAX: usize = 256;
const TEXT_BYTES_MAX: usize = 1_024;

/// Decides which payloads a trace shows. The default shows none.
#[derive(Default)]
pub(in crate::server) struct Masking {
    pub(in crate::server) topics: Option<ClientTopics>,
    /// The start of the topics of an API, whose requests and responses can contain any resource.
    pub(in crate::server) api_prefix: Option<String>,
}

pub(super) struct Tracer {
    traces: Vec<Weak<Trace>>,
    client_id: String,
    address: String,
    masking: Masking,
}

impl Tracer {
    pub(super) fn new(traces: Vec<Weak<Trace>>, client: &ClientNames, masking: Masking) -> Tracer {
        Tracer {
            traces,
            client_id: printable(&client.client_id),
            address: client.address.to_string(),
            masking,
        }
    }
}

impl Tap for Tracer {
    fn is_active(&self) -> bool {
        self.traces.iter().any(|trace| trace.strong_count() > 0)
    }

    fn record(&self, direction: TraceDirection, Description { text, message }: Description<'_>) {
        let end = text.floor_char_boundary(TEXT_BYTES_MAX);
        let mut line = escaped(&text[..end]) + if end < text.len() { "..." } else { "" };
        if let Some((topic, payload)) = message.filter(|(_, payload)| !payload.is_empty()) {
            line += " payload=";
            line += &if self.masking.shows(topic) { shown(payload) } else { MASK.to_owned() };
        }
        let packet = v1::TracedPacket {
            at_ms: clock::now_ms(),
            client_id: self.client_id.clone(),
            address: self.address.clone(),
            direction: direction.into(),
            text: line,
        };
        self.traces.iter().filter_map(Weak::upgrade).for_each(|trace| trace.add(&packet));
    }
}

impl Masking {
    fn shows(&self, topic: &str) -> bool {
        self.topics.as_ref().is_some_and(|topics| !topics.may_be_secret(topic))
            && self.api_prefix.as_ref().is_none_or(|prefix| !topic.starts_with(prefix))
    }
}

/// Returns the start of a payload: as text if it is UTF-8, and otherwise with escaped bytes.
fn shown(payload: &[u8]) -> String {
    let start = match str::from_utf8(payload) {
        Ok(text) => escaped(&text[..text.floor_char_boundary(PAYLOAD_BYTES_MAX)]),
        Err(_) => payload[..payload.len().min(PAYLOAD_BYTES_MAX)].escape_ascii().to_string(),
    };
    start + if payload.len() > PAYLOAD_BYTES_MAX { "..." } else { "" }
}

/// Escapes the control characters, which a terminal would interpret.
fn escaped(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_is_truncated_and_cannot_control_a_terminal() {
        assert_eq!(shown("é\n\u{1b}[2J".as_bytes()), "é\\n\\u{1b}[2J");
        assert_eq!(shown(b"a\xff\x1b"), "a\\xff\\x1b");
        assert_eq!(shown(&[b'x'; 999]), "x".repeat(PAYLOAD_BYTES_MAX) + "...");
    }
}
