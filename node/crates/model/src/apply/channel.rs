//! The queue of a polled channel: notifications arrive at the contact and are fetched by polls
//! (docs/standard/procedures.md 14).

use super::{Answer, Effect, queue, writer::CommandContext};
use crate::{
    Path, Refusal, ResponsePrimitive, StatusCode, TreeView, channel,
    command::QueueLimits,
    key::Key,
    onem2m::extra,
    record::{ChannelState, QueuedMessage, Record},
    value::Struct,
};

/// Delay after which a sender may retry a message that a full queue rejected, in milliseconds.
const FULL_RETRY_AFTER_MS: u32 = 5_000;

/// Appends a message. A full queue rejects it; an empty queue accepts a message of any size.
pub(super) fn enqueue<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    message: &Struct,
    limits: QueueLimits,
) -> Answer<V> {
    let exists = writer
        .tree()
        .resource(path)?
        .is_some_and(|found| channel::is_channel(found.representation.resource_type));
    if !exists {
        return Ok(Err(Refusal::not_found()));
    }
    let mut state = match channel::state(&writer.staged, path)? {
        Some(state) => state,
        None => ChannelState { next: queue::first_sequence(writer.at), waiting: 0, octets: 0 },
    };
    let bytes = channel::octets(message);
    let is_full =
        state.waiting >= limits.entries_max || state.octets.saturating_add(bytes) > limits.octets_max;
    if state.waiting > 0 && is_full {
        return Ok(Ok(ResponsePrimitive {
            info: "the channel is full: its owner is not polling".to_owned(),
            retry_after_ms: Some(FULL_RETRY_AFTER_MS),
            ..ResponsePrimitive::status(StatusCode::ServiceUnavailable)
        }));
    }
    let queued = QueuedMessage { at: writer.at, message: message.clone() };
    writer.staged.put_new(Key::queued(path, state.next), Record::Queued(queued));
    state.next += 1;
    state.waiting += 1;
    state.octets += bytes;
    writer.staged.put(Key::channel(path), Record::Channel(state));
    writer.effect(Effect::ChannelChanged(path.clone()));
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}

/// Removes a message that the owner has received, and with `rqag` the earlier ones that came with it. Idempotent.
pub(super) fn remove_message<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    sequence: u64,
) -> Answer<V> {
    let (true, Some(mut state)) =
        (writer.staged.has(&Key::queued(path, sequence))?, channel::state(&writer.staged, path)?)
    else {
        return Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)));
    };
    let is_merged =
        writer.tree().inspect(path, |own| extra::is_set(&own.representation, extra::AGGREGATES_REQUESTS))?;
    let first = match is_merged {
        Some(true) => {
            channel::first_queued(&writer.staged, path, |_| false)?.map_or(sequence, |(first, _)| first)
        }
        _ => sequence,
    };
    for key in (first..=sequence).map(|sequence| Key::queued(path, sequence)) {
        if let Some(Record::Queued(queued)) = writer.staged.get(&key)? {
            writer.staged.delete(key);
            state.waiting = state.waiting.saturating_sub(1);
            state.octets = state.octets.saturating_sub(channel::octets(&queued.message));
        }
    }
    writer.staged.put(Key::channel(path), Record::Channel(state));
    writer.effect(Effect::ChannelChanged(path.clone()));
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}
