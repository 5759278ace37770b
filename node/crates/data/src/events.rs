//! Parser for the server-sent events of an edge's live stream.

/// An event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Event {
    /// The position after which a new stream resumes.
    pub(crate) id: Option<String>,
    /// Empty for new readings.
    pub(crate) kind: String,
    /// The `data` lines.
    pub(crate) data: Vec<String>,
}

/// Parses events from a byte stream that may be split at any point.
#[derive(Default)]
pub(crate) struct EventReader {
    /// Bytes after the last complete event.
    rest: Vec<u8>,
}

impl EventReader {
    /// Appends bytes, and returns the events that are now complete.
    pub(crate) fn read(&mut self, bytes: &[u8]) -> Vec<Event> {
        self.rest.extend_from_slice(bytes);
        let Some(end) = self.rest.windows(2).rposition(|pair| pair == b"\n\n") else { return Vec::new() };
        let complete: Vec<u8> = self.rest.drain(..end + 2).collect();
        let text = String::from_utf8_lossy(&complete);
        text.split("\n\n").map(event).filter(|event| *event != Event::default()).collect()
    }
}

fn event(text: &str) -> Event {
    let mut event = Event::default();
    for line in text.lines() {
        // Comments have no name.
        let (name, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value).to_owned();
        match name {
            "id" => event.id = Some(value),
            "event" => event.kind = value,
            "data" => event.data.push(value),
            _ => {}
        }
    }
    event
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_parsed_regardless_of_chunk_boundaries() {
        let stream = "retry: 1000\n\nid: 1-1\n\n:\n\nevent: gap\ndata: 2\n\nid: 5-4\ndata: {\"value\":\"a: b\"}\ndata: {}\n\nid: 6";
        let event = |id: Option<&str>, kind: &str, data: &[&str]| Event {
            id: id.map(str::to_owned),
            kind: kind.to_owned(),
            data: data.iter().map(|line| (*line).to_owned()).collect(),
        };
        let expected = [
            event(Some("1-1"), "", &[]),
            event(None, "gap", &["2"]),
            event(Some("5-4"), "", &[r#"{"value":"a: b"}"#, "{}"]),
        ];
        for size in [1, 2, 7, stream.len()] {
            let mut reader = EventReader::default();
            let events: Vec<Event> =
                stream.as_bytes().chunks(size).flat_map(|part| reader.read(part)).collect();
            assert_eq!(events, expected, "in parts of {size}");
        }
    }
}
