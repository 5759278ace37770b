//! Releases or deletes the stored sessions that leave the memory of their listener.

use super::{DtlsListener, DtlsSession, SWEEP_EVERY};
use crate::protocol::{DatagramPath, DatagramSocket};
use banyan_proto::v1::{self, RegistryStatus};
use futures_util::{StreamExt, stream};
use std::{mem, net::SocketAddr};
use tokio::time::sleep;

/// Maximum number of changes that wait for the next batch. If a change is dropped, its session continues as after a crash, or is
/// closed if it was not stored.
const RETIRED_MAX: usize = 16_384;
/// A stopping edge writes its releases in parts of this size, so that it needs little memory for them.
const PART_SESSIONS: usize = 2_048;
const PARTS_MAX: usize = 4;

/// Why a session leaves the memory of its edge.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Retirement {
    /// It has ended.
    Ended,
    /// Another session needs its place.
    Evicted,
    /// The edge is stopping.
    Stopped,
}

/// The last change of a session at this edge.
pub(super) struct Retired {
    pub(super) why: Retirement,
    pub(super) change: v1::DtlsChange,
    /// Set if the session ends unless the change is applied.
    pub(super) close_notify: Option<CloseNotify>,
}

/// Sends its datagrams when it is dropped, which includes a write that is abandoned.
pub(super) struct CloseNotify {
    pub(super) datagrams: Vec<Vec<u8>>,
    pub(super) socket: DatagramSocket,
    pub(super) path: DatagramPath,
}

impl Drop for CloseNotify {
    fn drop(&mut self) {
        self.datagrams.iter().for_each(|datagram| self.socket.send_or_drop(datagram, self.path));
    }
}

impl DtlsListener {
    /// Closes a session that has left the table, and queues its change.
    pub(super) fn retire(&self, session: &DtlsSession, why: Retirement) {
        let was_open = !session.is_closed();
        let retired = session.retire(why, self.store());
        if was_open && retired.as_ref().is_none_or(|retired| retired.change.is_removal) {
            self.report_closed(why, session.address());
        }
        let Some(retired) = retired else { return };
        let mut queue = self.retired.lock();
        if queue.len() < RETIRED_MAX {
            return queue.push(retired);
        }
        self.options.counters.store_failed.inc();
        retired.close_notify.inspect(|unstored| self.report_closed(why, unstored.path.peer));
    }

    /// Writes the changes of retired sessions until the future is dropped.
    pub(super) async fn follow_retirements(&self) {
        loop {
            sleep(SWEEP_EVERY).await;
            let queued = mem::take(&mut *self.retired.lock());
            self.write_retired(queued).await;
        }
    }

    /// Leaves the sessions to the next edge, the most recently active ones first, and closes those that cannot be stored.
    pub(crate) async fn release_sessions(&self) {
        let sessions = self.sessions.lock().take_all();
        let (stored, others): (Vec<_>, Vec<_>) = sessions.iter().partition(|session| session.outlives_edge());
        let stop = |session: &DtlsSession| session.retire(Retirement::Stopped, self.store());
        let mut urgent = mem::take(&mut *self.retired.lock());
        urgent.extend(others.into_iter().filter_map(|session| stop(session)));
        let mut parts = stored.chunks(PART_SESSIONS);
        let rest =
            std::iter::from_fn(|| Some(parts.next()?.iter().filter_map(|session| stop(session)).collect()));
        stream::iter(std::iter::once(urgent).chain(rest))
            .for_each_concurrent(PARTS_MAX, |part| self.write_retired(part))
            .await;
    }

    async fn write_retired(&self, retired: Vec<Retired>) {
        let Some(store) = &self.options.store else { return };
        let split = |Retired { why, change, close_notify }| ((why, change.is_removal, close_notify), change);
        let (sessions, changes): (Vec<_>, Vec<_>) = retired.into_iter().map(split).unzip();
        for ((why, is_removal, close_notify), result) in
            sessions.into_iter().zip(store.change_all(changes).await)
        {
            let status = result.inspect_err(|error| self.report_store_error(error));
            if matches!(status, Ok(RegistryStatus::Created | RegistryStatus::Changed | RegistryStatus::Taken))
            {
                self.options.counters.released.inc_by((!is_removal).into());
                close_notify.into_iter().for_each(|mut needless| needless.datagrams.clear());
            } else if let Some(unstored) = close_notify {
                self.report_closed(why, unstored.path.peer);
            }
        }
    }

    fn report_closed(&self, why: Retirement, source: SocketAddr) {
        if why != Retirement::Evicted {
            return;
        }
        self.options.counters.evicted.inc();
        if self.log.allows("eviction") {
            tracing::warn!(%source, "closed a DTLS session that is not stored; raise coap.sessions_max");
        }
    }
}
