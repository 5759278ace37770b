//! Deletes the idle sessions of the reply table (decision 3).
//!
//! Each CoAP or LwM2M message is a session of its own, so a shard can have very many. A sweep visits them in steps. Until
//! the feature `stepped-deletion` is enabled, each command reads all sessions instead.

use super::{CommandContext, SESSION_LIFETIME_MS, forget, forgotten_at, restart_idle_time};
use crate::{
    Timestamp, TreeView,
    key::{Key, Range},
    record::Record,
};
use std::ops::ControlFlow;

/// Maximum expected delay of the leader's timer, in milliseconds. The timer is exact, but an election takes seconds. After a
/// longer delay, the clock may have jumped while clients are still retrying requests, so their sessions must stay.
const LATE_MS: i64 = 60_000;
/// Time between two sweeps, in milliseconds.
const INTERVAL_MS: i64 = 2 * 60_000;
/// Maximum number of sessions that one step reads.
const STEP_SESSIONS_MAX: usize = 256;
/// The progress of the sweep is stored as this session, which no request can have. Splits and merges therefore carry it.
const SWEEP: u64 = 0;
const FIRST_SESSION: u64 = SWEEP + 1;

/// The next step of the sweep. It is stored while the shard has sessions.
struct Step {
    due: Timestamp,
    /// The first session that the step reads.
    from: u64,
}

impl Step {
    fn read<V: TreeView>(view: &V) -> Result<Option<Step>, V::Error> {
        let key = Key::session(SWEEP);
        match view.get(&key)? {
            Some(Record::Session { last_used, acked_below, .. }) => {
                Ok(Some(Step { due: forgotten_at(last_used), from: acked_below }))
            }
            Some(_) => Err(view.corrupt(&key.bytes)),
            None => Ok(None),
        }
    }

    fn write<V: TreeView>(self, writer: &mut CommandContext<'_, V>) {
        let last_used = Timestamp(self.due.0.saturating_sub(SESSION_LIFETIME_MS));
        writer
            .staged
            .put(Key::session(SWEEP), Record::Session { last_used, acked_below: self.from, highest: 0 });
    }

    /// Returns the start of a sweep for the time when every current session has expired, unless it is used again.
    fn after_lifetime(now: Timestamp) -> Step {
        Step { due: forgotten_at(now), from: FIRST_SESSION }
    }
}

/// Returns when the sessions next need an `Expire`.
pub(in crate::apply) fn next_due<V: TreeView>(view: &V) -> Result<Option<Timestamp>, V::Error> {
    Ok(match Step::read(view)? {
        Some(step) => Some(step.due),
        None => sessions(view, SWEEP, usize::MAX)?.into_iter().map(|(_, at)| at).min(),
    })
}

/// Makes sure that a sweep is due when a new session expires, also after the shard's time was set back.
pub(super) fn schedule<V: TreeView>(writer: &mut CommandContext<'_, V>) -> Result<(), V::Error> {
    let latest = Step::after_lifetime(writer.at);
    if writer.journal.deletes_in_steps && Step::read(&writer.staged)?.is_none_or(|step| step.due > latest.due)
    {
        latest.write(writer);
    }
    Ok(())
}

/// Deletes idle sessions and their replies, until the command has made `changes_max` changes.
pub(in crate::apply) fn expire<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    changes_max: usize,
) -> Result<(), V::Error> {
    if !writer.journal.deletes_in_steps {
        return expire_as_in_0_4(writer, changes_max);
    }
    let stored = Step::read(&writer.staged)?;
    let next = match &stored {
        Some(step) if step.due > writer.at => return Ok(()),
        Some(step) if !is_late(step.due, writer.at) => match sweep(writer, step.from, changes_max)? {
            Some(from) => Step { due: writer.at, from },
            None => Step { due: Timestamp(writer.at.0.saturating_add(INTERVAL_MS)), from: FIRST_SESSION },
        },
        _ => Step::after_lifetime(writer.at),
    };
    if !sessions(&writer.staged, FIRST_SESSION, 1)?.is_empty() {
        next.write(writer);
    } else if stored.is_some() {
        writer.staged.delete(Key::session(SWEEP));
    }
    Ok(())
}

/// Takes one step. Returns the session at which the sweep continues; `None` if it is complete.
fn sweep<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    from: u64,
    changes_max: usize,
) -> Result<Option<u64>, V::Error> {
    let mut sessions = sessions(&writer.staged, from, STEP_SESSIONS_MAX + 1)?.into_iter();
    for (session, expires) in sessions.by_ref().take(STEP_SESSIONS_MAX) {
        if expires <= writer.at && (writer.change_count() >= changes_max || !delete(writer, session)?) {
            return Ok(Some(session));
        }
    }
    Ok(sessions.next().map(|(session, _)| session))
}

fn expire_as_in_0_4<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    changes_max: usize,
) -> Result<(), V::Error> {
    for (session, expires) in sessions(&writer.staged, SWEEP, usize::MAX)? {
        if expires > writer.at {
            continue;
        }
        if writer.change_count() >= changes_max {
            break;
        }
        if is_late(expires, writer.at) {
            restart_idle_time(writer, session)?;
        } else {
            delete(writer, session)?;
        }
    }
    Ok(())
}

fn is_late(due: Timestamp, now: Timestamp) -> bool {
    now.0.saturating_sub(due.0) > LATE_MS
}

/// Deletes some replies of a session, and after the last one the session. Returns true if the session is gone.
fn delete<V: TreeView>(writer: &mut CommandContext<'_, V>, session: u64) -> Result<bool, V::Error> {
    let is_empty = forget(writer, session, 0, u64::MAX)? == u64::MAX;
    if is_empty {
        writer.staged.delete(Key::session(session));
    }
    Ok(is_empty)
}

/// Returns up to `count` sessions with their expiration times, starting at `from`.
fn sessions<V: TreeView>(view: &V, from: u64, count: usize) -> Result<Vec<(u64, Timestamp)>, V::Error> {
    let mut sessions = Vec::new();
    let mut corrupt = None;
    let range = Range { from: Key::session(from).bytes, ..Range::sessions() };
    view.scan(&range, false, &mut |key, record| {
        match (Key::number(key), record) {
            (Some(session), Record::Session { last_used, .. }) => {
                sessions.push((session, forgotten_at(last_used)));
            }
            _ => corrupt = Some(view.corrupt(key)),
        }
        if corrupt.is_none() && sessions.len() < count {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    corrupt.map_or(Ok(sessions), Err)
}
