//! Polled channels: the URIs for sending and polling, and the queue between them (docs/standard/procedures.md 14).
//!
//! A channel has two virtual children. Anyone who knows `<channel>/contact` sends notifications there; the owner polls
//! `<channel>/poll`. Messages stay queued, in order, until the owner has polled and acknowledged them. A
//! communicationChannel also carries requests: only the SCL sends them (requestNotify), and the owner posts the
//! responses to `<channel>/answer` (responseNotify).
//!
//! Invariants: the sequence numbers of a channel's queue increase and are never reused, not even by a new channel at
//! the same path; the queue belongs to the channel's subtree and is deleted with the channel.

use crate::{
    Path, ResourceType, TreeView, Value,
    key::{Key, Range},
    record::{ChannelState, QueuedMessage, Record},
    value::Struct,
};
use std::ops::ControlFlow;

/// Segment that others send to.
pub const CONTACT: &str = "contact";
/// Segment that the owner polls.
pub const POLL: &str = "poll";

/// Segment to which the owner of a communicationChannel posts its responses.
pub const ANSWER: &str = "answer";

/// Maximum number of messages that one poll receives, and their maximum size in bytes.
const MERGED_MAX: usize = 100;
const MERGED_BYTES_MAX: u64 = 1 << 20;

/// Returns true for the types notificationChannel and communicationChannel.
pub fn is_channel(resource_type: ResourceType) -> bool {
    matches!(resource_type, ResourceType::NotificationChannel | ResourceType::CommunicationChannel)
}

/// Returns the channel if `path` has the form of its longPollingURI. The channel may not exist.
pub fn polled_at(path: &Path) -> Option<Path> {
    below_channel(path, POLL)
}

/// Returns the channel if `path` has the form of its contactURI. The channel may not exist.
pub fn contacted_at(path: &Path) -> Option<Path> {
    below_channel(path, CONTACT)
}

/// Returns the communicationChannel if `path` has the form of its response URI. The channel may not exist.
pub fn answered_at(path: &Path) -> Option<Path> {
    below_channel(path, ANSWER).filter(carries_requests)
}

/// Returns true if `path` has the form of the response URI of a communicationChannel or a oneM2M pollingChannel.
pub fn is_response_uri(path: &Path) -> bool {
    below_channel(path, ANSWER).is_some()
}

/// Returns true if a channel carries requests.
pub fn carries_requests(channel: &Path) -> bool {
    channel.parent().is_some_and(|collection| collection.name() == Some("communicationChannels"))
}

fn below_channel(path: &Path, endpoint: &str) -> Option<Path> {
    let [.., collection, _channel, last] = path.segments() else { return None };
    let is_channels = matches!(collection.as_str(), "notificationChannels" | "communicationChannels");
    (is_channels && last == endpoint).then(|| path.parent())?
}

/// Returns the first message of a queue for which `skip` returns false.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn first_queued<V: TreeView>(
    view: &V,
    channel: &Path,
    mut skip: impl FnMut(u64) -> bool,
) -> Result<Option<(u64, QueuedMessage)>, V::Error> {
    let mut first = None;
    let mut corrupt = None;
    view.scan(&Range::queued(channel), false, &mut |key, record| {
        match (Key::number(key), record) {
            (Some(sequence), Record::Queued(_)) if skip(sequence) => return ControlFlow::Continue(()),
            (Some(sequence), Record::Queued(message)) => first = Some((sequence, message)),
            _ => corrupt = Some(view.corrupt(key)),
        }
        ControlFlow::Break(())
    })?;
    corrupt.map_or(Ok(first), Err)
}

/// Returns the first messages of a queue as one, which has the fields of all, with the sequence number of the last.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn first_merged<V: TreeView>(view: &V, channel: &Path) -> Result<Option<(u64, QueuedMessage)>, V::Error> {
    let mut merged: Option<(u64, QueuedMessage)> = None;
    let (mut count, mut bytes, mut corrupt) = (0, 0, None);
    view.scan(&Range::queued(channel), false, &mut |key, record| {
        let (Some(sequence), Record::Queued(next)) = (Key::number(key), record) else {
            corrupt = Some(view.corrupt(key));
            return ControlFlow::Break(());
        };
        (count, bytes) = (count + 1, bytes + octets(&next.message));
        match &mut merged {
            None => merged = Some((sequence, next)),
            Some(_) if count > MERGED_MAX || bytes > MERGED_BYTES_MAX => return ControlFlow::Break(()),
            Some((last, all)) => {
                *last = sequence;
                all.message.fields.extend(next.message.fields);
            }
        }
        ControlFlow::Continue(())
    })?;
    corrupt.map_or(Ok(merged), Err)
}

/// Returns the size and the next sequence of a channel's queue.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn state<V: TreeView>(view: &V, channel: &Path) -> Result<Option<ChannelState>, V::Error> {
    let key = Key::channel(channel);
    match view.get(&key)? {
        Some(Record::Channel(state)) => Ok(Some(state)),
        Some(_) => Err(view.corrupt(&key.bytes)),
        None => Ok(None),
    }
}

/// Returns the approximate size of a message in bytes.
pub fn octets(message: &Struct) -> u64 {
    message.fields.iter().map(|(name, value)| name.len() as u64 + value_size(value)).sum()
}

fn value_size(value: &Value) -> u64 {
    match value {
        Value::Text(text) => text.len() as u64,
        Value::Binary { bytes, .. } => bytes.len() as u64,
        Value::Struct(inner) => octets(inner),
        Value::List(items) => items.iter().map(|item| item.len() as u64).sum(),
        _ => 16,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(path: &str, polled: Option<&str>, contacted: Option<&str>) {
        let path = Path::parse(path).expect("a sound path");
        let text = |found: Option<Path>| found.map(|channel| channel.to_string());
        assert_eq!(text(polled_at(&path)).as_deref(), polled);
        assert_eq!(text(contacted_at(&path)).as_deref(), contacted);
    }

    #[test]
    fn a_channel_is_recognized_by_the_form_of_its_endpoints() {
        let channel = Some("/applications/a/notificationChannels/nc");
        check("/applications/a/notificationChannels/nc/poll", channel, None);
        check("/applications/a/notificationChannels/nc/contact", None, channel);
        check("/scls/g/communicationChannels/cc/poll", Some("/scls/g/communicationChannels/cc"), None);
        check("/applications/a/notificationChannels/poll", None, None);
        let answer = |path: &str| answered_at(&Path::parse(path).expect("a sound path"));
        let channel = Path::parse("/scls/g/communicationChannels/cc").expect("a sound path");
        assert_eq!(answer("/scls/g/communicationChannels/cc/answer"), Some(channel));
        assert_eq!(answer("/scls/g/notificationChannels/nc/answer"), None, "it carries no requests");
        check("/applications/a/containers/c/poll", None, None);
    }
}
