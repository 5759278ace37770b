//! The reply table (decision 3): a request is applied once, and every retry gets the same response.
//!
//! Each write stores one small session record, whose `highest` avoids lookups of replies that cannot exist. A request
//! that arrives out of order changes neither `highest` nor `acked_below`, and updates `last_used` only if that is a
//! minute old. A session may therefore expire late, but never early.

pub(super) mod expiry;

use super::{Effect, Journal, Outcome, writer::CommandContext};
use crate::{
    RequestId, ResponsePrimitive, Timestamp, TreeView,
    key::{Key, Range},
    record::Record,
};
use bytes::Bytes;
use std::ops::ControlFlow;

/// Time for which an idle session is kept, in milliseconds.
const SESSION_IDLE_MS: i64 = 15 * 60_000;
/// Age at which a session's `last_used` is refreshed, in milliseconds.
const STALE_MS: i64 = 60_000;
/// Time from a session's `last_used` until it expires, in milliseconds.
const SESSION_LIFETIME_MS: i64 = SESSION_IDLE_MS + STALE_MS;
/// Maximum number of replies that one command deletes. The session's stored `acked_below` advances only as far as
/// replies were deleted.
const FORGET_MAX: usize = 256;
/// Maximum length of a sequence range whose replies are deleted without checking that they exist.
const BLIND_DELETE_MAX: u64 = 4_096;

/// The state of a request id.
pub(super) enum ReplyLookup {
    /// Never applied.
    First,
    /// Applied; holds the encoded response.
    Recorded(Bytes),
    /// Applied, and the client has acknowledged the response.
    Forgotten,
}

/// Looks up a request id.
pub(super) fn recall<V: TreeView>(view: &V, id: RequestId) -> Result<ReplyLookup, V::Error> {
    if id.session == 0 {
        return Ok(ReplyLookup::First);
    }
    let acked_below = match session(view, id.session)? {
        Some(SessionRecord { highest, acked_below, .. }) if id.sequence <= highest => acked_below,
        // The usual case: no sequence number this high was ever applied.
        _ => return Ok(ReplyLookup::First),
    };
    let key = Key::reply(id.session, id.sequence);
    match view.get(&key)? {
        Some(Record::Reply(bytes)) => Ok(ReplyLookup::Recorded(bytes)),
        Some(_) => Err(view.corrupt(&key.bytes)),
        None if id.sequence < acked_below => Ok(ReplyLookup::Forgotten),
        None => Ok(ReplyLookup::First),
    }
}

/// Returns the encoded response to a request that was already applied.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn recorded<V: TreeView>(view: &V, id: RequestId) -> Result<Option<Bytes>, V::Error> {
    Ok(match recall(view, id)? {
        ReplyLookup::Recorded(bytes) => Some(bytes),
        ReplyLookup::First | ReplyLookup::Forgotten => None,
    })
}

/// Records the request as applied, and returns the outcome of its command.
pub(super) fn finish<V: TreeView>(
    mut writer: CommandContext<'_, V>,
    id: RequestId,
    response: ResponsePrimitive,
    journal: &mut Journal,
) -> Result<Outcome, V::Error> {
    let reply = remember(&mut writer, id)?;
    let (changes, effects) = writer.finish(journal);
    Ok(Outcome { response, replayed: None, reply, changes, effects })
}

/// Keeps the session alive and deletes the replies that its client has acknowledged. Returns the key under which to
/// store the new reply.
fn remember<V: TreeView>(writer: &mut CommandContext<'_, V>, id: RequestId) -> Result<Option<Key>, V::Error> {
    if id.session == 0 {
        return Ok(None);
    }
    let record = session(&writer.staged, id.session)?;
    let SessionRecord { last_used, acked_below, highest } =
        record.unwrap_or(SessionRecord { last_used: writer.at, acked_below: 0, highest: 0 });
    // The client is still waiting for the response to this request, regardless of its `acked_below`.
    let watermark = id.acked_below.min(id.sequence);
    let reached = if watermark > acked_below {
        forget(writer, id.session, acked_below, watermark)?
    } else {
        acked_below
    };
    let stale = writer.at.0.saturating_sub(last_used.0) >= STALE_MS;
    if record.is_none() || stale || reached != acked_below || id.sequence > highest {
        let highest = highest.max(id.sequence);
        let record = Record::Session { last_used: writer.at, acked_below: reached, highest };
        writer.staged.put(Key::session(id.session), record);
    }
    if record.is_none() {
        expiry::schedule(writer)?;
        writer.effect(Effect::Due(forgotten_at(writer.at)));
    }
    Ok(Some(Key::reply(id.session, id.sequence)))
}

/// Restarts a session's idle time.
fn restart_idle_time<V: TreeView>(writer: &mut CommandContext<'_, V>, id: u64) -> Result<(), V::Error> {
    if let Some(SessionRecord { acked_below, highest, .. }) = session(&writer.staged, id)? {
        let record = Record::Session { last_used: writer.at, acked_below, highest };
        writer.staged.put(Key::session(id), record);
    }
    Ok(())
}

/// Returns the expiration time of a session that was last used at this time.
fn forgotten_at(last_used: Timestamp) -> Timestamp {
    Timestamp(last_used.0.saturating_add(SESSION_LIFETIME_MS))
}

/// Deletes the replies `from <= sequence < to`, oldest first, up to `FORGET_MAX`. Returns the sequence number below
/// which no reply is left.
fn forget<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    session: u64,
    from: u64,
    to: u64,
) -> Result<u64, V::Error> {
    // Under steady load nearly all of these replies exist. They are deleted without being read, because a scan costs
    // more than deleting a missing key.
    if to - from <= BLIND_DELETE_MAX {
        let reached = to.min(from + FORGET_MAX as u64);
        for sequence in from..reached {
            writer.staged.delete(Key::reply(session, sequence));
        }
        return Ok(reached);
    }
    let mut sequences = Vec::new();
    writer.staged.scan(&Range::replies(session, from, to), false, &mut |key, _| {
        sequences.extend(Key::number(key));
        if sequences.len() < FORGET_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    let reached = match sequences.last() {
        Some(last) if sequences.len() == FORGET_MAX => last + 1,
        _ => to,
    };
    for sequence in sequences {
        writer.staged.delete(Key::reply(session, sequence));
    }
    Ok(reached)
}

/// The stored state of a session.
#[derive(Clone, Copy)]
struct SessionRecord {
    last_used: Timestamp,
    acked_below: u64,
    highest: u64,
}

fn session<V: TreeView>(view: &V, session: u64) -> Result<Option<SessionRecord>, V::Error> {
    let key = Key::session(session);
    match view.get(&key)? {
        Some(Record::Session { last_used, acked_below, highest }) => {
            Ok(Some(SessionRecord { last_used, acked_below, highest }))
        }
        Some(_) => Err(view.corrupt(&key.bytes)),
        None => Ok(None),
    }
}
