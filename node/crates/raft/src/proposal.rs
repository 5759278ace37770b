//! The result of a proposal. Every proposal completes exactly once: openraft drops the responders of entries whose
//! outcome it does not know, and a dropped responder reports "outcome unknown".

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use banyan_storage::planted::{self, Bug};
use bytes::Bytes;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use openraft::raft::responder::Responder;

use crate::ProposeError;
use crate::types::Types;

/// The responder that openraft keeps with an entry. It is called with `None` if it is dropped.
pub(crate) struct ProposalResponder<T>(Option<Box<dyn FnOnce(Option<T>) + Send>>);

impl<T> ProposalResponder<T> {
    pub(crate) fn new(call: impl FnOnce(Option<T>) + Send + 'static) -> ProposalResponder<T> {
        ProposalResponder(Some(Box::new(call)))
    }
}

impl<T: Send + 'static> Responder<Types, T> for ProposalResponder<T> {
    fn on_complete(mut self, result: T) {
        if let Some(call) = self.0.take() {
            call(Some(result));
        }
    }
}

impl<T> Drop for ProposalResponder<T> {
    fn drop(&mut self) {
        if let Some(call) = self.0.take() {
            call(None);
        }
    }
}

/// Converts openraft's result for the proposer.
pub(crate) fn outcome(result: Option<ClientWriteResult<Types>>) -> Result<Bytes, ProposeError> {
    match result {
        Some(Ok(response)) => Ok(response.data.0),
        Some(Err(ClientWriteError::ForwardToLeader(forward))) => {
            Err(ProposeError::NotLeader { leader: forward.leader_id })
        }
        // A deposed leader acknowledges an entry that other nodes may have removed.
        Some(Err(ClientWriteError::LogEntryDiscarded(_))) | None
            if planted::has(Bug::AcknowledgesWhenStale) =>
        {
            Ok(Bytes::new())
        }
        // The entry was appended here and removed by another leader, or never processed further: it may have been
        // committed.
        Some(Err(ClientWriteError::LogEntryDiscarded(_))) | None => Err(ProposeError::Unknown),
        // Neither can happen for a normal command, and "unknown" is always a safe result.
        Some(Err(ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_))) => {
            Err(ProposeError::Unknown)
        }
    }
}

/// The number and size of a group's proposals in flight.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    count: AtomicUsize,
    bytes: AtomicUsize,
}

/// One proposal's share of the limits, released on drop.
#[derive(Debug)]
pub(crate) struct ProposalPermit {
    of: Arc<InFlight>,
    bytes: usize,
}

impl InFlight {
    /// Reserves a share of the limits; returns `None` if either limit is reached. A single command may exceed the byte
    /// limit if nothing else is in flight, because it could never be proposed otherwise.
    pub(crate) fn take(
        self: &Arc<Self>,
        bytes: usize,
        count_max: usize,
        bytes_max: usize,
    ) -> Option<ProposalPermit> {
        let share = ProposalPermit { of: self.clone(), bytes };
        let count = self.count.fetch_add(1, Ordering::Relaxed);
        let bytes_before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        // On rejection the permit is dropped here, which releases both amounts.
        (count < count_max && (bytes_before == 0 || bytes_before + bytes <= bytes_max)).then_some(share)
    }

    pub(crate) fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }
}

impl Drop for ProposalPermit {
    fn drop(&mut self) {
        self.of.count.fetch_sub(1, Ordering::Relaxed);
        self.of.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_limits_reject_and_a_dropped_permit_is_released() {
        let in_flight = Arc::new(InFlight::default());
        let first = in_flight.take(100, 2, 50).expect("alone, a command may be larger than the limit");
        assert!(in_flight.take(1, 2, 50).is_none(), "bytes");
        drop(first);
        let held: Vec<_> = (0..2).map(|_| in_flight.take(1, 2, 50).expect("room")).collect();
        assert!(in_flight.take(1, 2, 50).is_none(), "count");
        drop(held);
        assert_eq!(in_flight.count(), 0);
        assert!(in_flight.take(50, 2, 50).is_some());
    }

    #[test]
    fn a_dropped_responder_reports_an_unknown_outcome() {
        let (tx, rx) = std::sync::mpsc::channel();
        drop(ProposalResponder::new(move |result| tx.send(outcome(result)).expect("the test listens")));
        assert_eq!(rx.recv(), Ok(Err(ProposeError::Unknown)));
    }
}
