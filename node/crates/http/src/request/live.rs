//! Query parameters of a live stream, which select a container's new instances.

use super::{
    criteria::{once, pairs, refuse},
    selection::number,
};
use banyan_model::{Refusal, Timestamp};
use std::{fmt, str::FromStr};

/// The parameter for clients that cannot set the header Last-Event-ID.
const LAST_EVENT_ID: &str = "lastEventId";
/// Maximum time by which a creationTime can be in the future, in milliseconds.
const AHEAD_MAX_MS: i64 = 86_400_000;

/// Selection of new instances for a live stream.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LiveSelection {
    /// Only readings with one of these names; empty: all.
    pub names: Vec<String>,
    /// Number of existing instances with which the stream starts, unless `after` is set.
    pub newest: Option<u64>,
    /// The last instance that the client has received.
    pub after: Option<EventId>,
}

/// Identifies an instance of a container, like its eTag. Ids increase in order of arrival.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs)]
pub struct EventId {
    pub creation_time: Timestamp,
    /// 0: before the first instance.
    pub sequence: u64,
}

impl EventId {
    /// The position before the first instance.
    pub const START: EventId = EventId { creation_time: Timestamp(0), sequence: 0 };
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}", self.creation_time.0, self.sequence)
    }
}

/// The text is not a valid [`EventId`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid event id")]
pub struct NoEventId;

impl FromStr for EventId {
    type Err = NoEventId;

    fn from_str(text: &str) -> Result<EventId, NoEventId> {
        let (time, sequence) = text.split_once('-').ok_or(NoEventId)?;
        let time = i64::from_str_radix(time, 16).map_err(|_| NoEventId)?;
        let sequence = u64::from_str_radix(sequence, 16).map_err(|_| NoEventId)?;
        Ok(EventId { creation_time: Timestamp(time), sequence })
    }
}

impl LiveSelection {
    /// Parses a query and the Last-Event-ID header. The header takes precedence, because it is newer than the query
    /// when a browser reconnects.
    pub(crate) fn read(query: &str, header: Option<&str>, now: Timestamp) -> Result<LiveSelection, Refusal> {
        let mut selection = LiveSelection::default();
        let mut after = None;
        for pair in pairs(query) {
            let (name, value) = pair?;
            match &*name {
                "name" => selection.names.push(value),
                "newest" => once(&mut selection.newest, &name, number(&name, &value, u64::MAX)?)?,
                LAST_EVENT_ID => once(&mut after, &name, value)?,
                _ => {
                    let info = format!(
                        "unknown parameter for a live stream; expected name, newest or {LAST_EVENT_ID}"
                    );
                    return Err(refuse(&name, &info));
                }
            }
        }
        let after = header.map(|id| ("Last-Event-ID", id)).or(after.as_deref().map(|id| (LAST_EVENT_ID, id)));
        if let Some((name, id)) = after.filter(|(_, id)| !id.is_empty()) {
            let known = id.parse().ok().filter(|id: &EventId| id.creation_time.0 <= now.0 + AHEAD_MAX_MS);
            let why = "not a valid event id for this stream; omit it to start with the next value";
            selection.after = Some(known.ok_or_else(|| refuse(name, why))?);
        }
        Ok(selection)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: Timestamp = Timestamp(1_798_027_200_000);

    #[test]
    fn an_id_round_trips() {
        let id = EventId { creation_time: NOON, sequence: 42 };
        assert_eq!(id.to_string(), "1a2a2c5c600-2a");
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!(id > EventId::START && id < EventId { sequence: 43, ..id });
    }

    #[test]
    fn the_header_takes_precedence_over_the_query() {
        let query = "name=power&name=a%20b&newest=5&lastEventId=1-1";
        let selection = LiveSelection::read(query, None, NOON).unwrap();
        let first = EventId { creation_time: Timestamp(1), sequence: 1 };
        let names = vec!["power".to_owned(), "a b".to_owned()];
        assert_eq!(selection, LiveSelection { names, newest: Some(5), after: Some(first) });
        let second = LiveSelection::read(query, Some("2-2"), NOON).unwrap().after;
        assert_eq!(second, Some(EventId { creation_time: Timestamp(2), sequence: 2 }));
        assert_eq!(LiveSelection::read("lastEventId=", Some(""), NOON), Ok(LiveSelection::default()));
    }

    #[test]
    fn an_error_names_the_parameter() {
        for (query, header, info) in [
            (
                "since=7d",
                None,
                "since: unknown parameter for a live stream; expected name, newest or lastEventId",
            ),
            ("newest=0", None, "newest: invalid number \"0\"; expected a positive integer"),
            ("lastEventId=5", None, "lastEventId: not a valid event id for this stream"),
            ("", Some("x-1"), "Last-Event-ID: not a valid event id"),
            ("", Some("fffffffffffffff-1"), "Last-Event-ID: not a valid event id"),
        ] {
            let refusal = LiveSelection::read(query, header, NOON).unwrap_err();
            assert!(refusal.info.starts_with(info), "{query}: {}", refusal.info);
        }
    }
}
