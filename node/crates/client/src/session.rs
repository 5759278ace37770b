//! Request ids: a random session per shard, consecutive sequence numbers within it, and a watermark, which is the
//! lowest pending sequence number.
//!
//! A shard keeps each reply until it learns that the client has received it. Separate sessions keep the reply table
//! small: a shard without a quorum delays only its own watermark.

use banyan_model::placement::ShardId;
use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

#[derive(Default)]
pub(crate) struct ClientSessions {
    by_shard: Mutex<HashMap<ShardId, Arc<Session>>>,
}

impl ClientSessions {
    /// Returns an id for a new request to this shard. The request is pending until the ticket is dropped.
    pub(crate) fn ticket(&self, shard: ShardId) -> RequestTicket {
        let session = self.by_shard.lock().entry(shard).or_default().clone();
        let sequence = session.open.lock().start();
        RequestTicket::Own(Arc::new(SequenceGuard { session, sequence }))
    }
}

struct Session {
    /// Never 0, which is reserved for a leader's own commands.
    id: u64,
    open: Mutex<OpenSequences>,
}

impl Default for Session {
    fn default() -> Session {
        Session { id: rand::random_range(1..=u64::MAX), open: Mutex::default() }
    }
}

/// Pending sequence numbers: `answered[i]` refers to sequence `below + i`, and the first entry is always pending.
#[derive(Default)]
struct OpenSequences {
    below: u64,
    answered: VecDeque<bool>,
}

impl OpenSequences {
    fn start(&mut self) -> u64 {
        // Sequence numbers start at 1.
        self.below = self.below.max(1);
        self.answered.push_back(false);
        self.below + self.answered.len() as u64 - 1
    }

    fn end(&mut self, sequence: u64) {
        let at = usize::try_from(sequence - self.below).expect("an open sequence is within the queue");
        self.answered[at] = true;
        while self.answered.front() == Some(&true) {
            self.answered.pop_front();
            self.below += 1;
        }
    }
}

/// A request id.
#[derive(Clone)]
pub(crate) enum RequestTicket {
    /// Assigned by this process. The request is pending while a clone exists.
    Own(Arc<SequenceGuard>),
    /// Assigned by the issuer, which reuses the id to retry the request.
    Given(banyan_model::RequestId),
}

pub(crate) struct SequenceGuard {
    session: Arc<Session>,
    sequence: u64,
}

impl RequestTicket {
    /// Returns the id with the current watermark, which may change between two attempts.
    pub(crate) fn id(&self) -> banyan_model::RequestId {
        let guard = match self {
            RequestTicket::Own(guard) => guard,
            RequestTicket::Given(id) => return *id,
        };
        let SequenceGuard { session, sequence } = &**guard;
        let acked_below = session.open.lock().below;
        banyan_model::RequestId { session: session.id, sequence: *sequence, acked_below }
    }
}

impl Drop for SequenceGuard {
    fn drop(&mut self) {
        self.session.open.lock().end(self.sequence);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watermark_is_the_lowest_pending_sequence() {
        let sessions = ClientSessions::default();
        let [first, second, third] = [(); 3].map(|()| sessions.ticket(ShardId(1)));
        let below = |ticket: &RequestTicket| (ticket.id().sequence, ticket.id().acked_below);
        assert_eq!([&first, &second, &third].map(below), [(1, 1), (2, 1), (3, 1)]);
        drop(second);
        assert_eq!(below(&third), (3, 1));
        drop(first);
        assert_eq!(below(&third), (3, 3));
        drop(third);
        assert_eq!(below(&sessions.ticket(ShardId(1))), (4, 4));
    }

    #[test]
    fn each_shard_has_its_own_session() {
        let sessions = ClientSessions::default();
        let one = sessions.ticket(ShardId(1));
        let other = sessions.ticket(ShardId(2));
        assert_ne!(one.id().session, other.id().session);
        assert_eq!(one.id().session, sessions.ticket(ShardId(1)).id().session);
        assert_eq!(other.id().sequence, 1);
    }
}
