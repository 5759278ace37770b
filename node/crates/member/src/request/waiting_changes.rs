//! Changes that devices still have to apply, queued in the leader's memory.
//!
//! A change stays queued while its request is pending. If the request tolerates a delay, the change also stays queued
//! between retries, so that the device receives it whenever it opens a session; the next retry collects the outcome.

use banyan_model::{Path, RequestId, query::ParameterChange};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};
use tokio::sync::oneshot;

/// Time after which a change is dropped if its request is not retried.
const RETENTION: Duration = Duration::from_secs(300);
/// Maximum number of changes that stay queued between retries.
const RETAINED_MAX: usize = 10_000;

/// Queued changes, keyed by each device's collection of management objects.
#[derive(Default)]
pub(super) struct WaitingChanges(Mutex<HashMap<Path, Vec<WaitingChange>>>);

pub(super) struct WaitingChange {
    change: ParameterChange,
    /// True once a session has received the change.
    pub(super) is_taken: bool,
    /// The request's id, if the change stays queued between retries.
    request: Option<RequestId>,
    /// Response channel of the latest attempt, until the outcome is sent.
    answer: Option<oneshot::Sender<DeviceOutcome>>,
    /// An outcome that arrived between two attempts.
    outcome: Option<DeviceOutcome>,
    asked_at: Instant,
}

/// The outcome of a change.
#[derive(Default)]
pub(super) struct DeviceOutcome {
    /// The reason why the device rejected the change.
    pub(super) fault: Option<String>,
    /// The session's messages, if tracing was requested.
    pub(super) messages: String,
}

impl WaitingChanges {
    /// Adds a change, or finds the change from an earlier attempt of the same request. If `request` is set, the change
    /// stays queued between retries. Returns the change's number and a receiver for its outcome.
    pub(super) fn add(
        &self,
        mgmt_objs: &Path,
        change: ParameterChange,
        request: Option<RequestId>,
    ) -> (u64, oneshot::Receiver<DeviceOutcome>) {
        let (answer, answered) = oneshot::channel();
        let mut waiting = self.0.lock();
        let is_same = |known: &WaitingChange| request.is_some() && known.request == request;
        if let Some(changes) = waiting.get_mut(mgmt_objs)
            && let Some(at) = changes.iter().position(is_same)
        {
            let entry = &mut changes[at];
            let number = entry.change.number;
            entry.asked_at = Instant::now();
            match entry.outcome.take() {
                Some(outcome) => {
                    changes.swap_remove(at);
                    // Cannot fail: this function still holds the receiver.
                    let _ = answer.send(outcome);
                }
                None => entry.answer = Some(answer),
            }
            return (number, answered);
        }
        let request = request.filter(|_| waiting.values().map(Vec::len).sum::<usize>() < RETAINED_MAX);
        // The number is random because a session may report to a new leader, which must not mistake it for one of its
        // own.
        let change = ParameterChange { number: rand::random(), ..change };
        let number = change.number;
        let answer = Some(answer);
        let now = Instant::now();
        let change = WaitingChange { change, is_taken: false, request, answer, outcome: None, asked_at: now };
        waiting.entry(mgmt_objs.clone()).or_default().push(change);
        (number, answered)
    }

    /// Returns the changes for a session of the device.
    pub(super) fn take(&self, mgmt_objs: &Path) -> Vec<ParameterChange> {
        let mut waiting = self.0.lock();
        let changes = waiting.get_mut(mgmt_objs).into_iter().flatten();
        let open = changes.filter(|waiting| waiting.outcome.is_none());
        open.map(|waiting| {
            waiting.is_taken = true;
            waiting.change.clone()
        })
        .collect()
    }

    /// Records the outcome of a change. Returns false if the change is no longer queued.
    pub(super) fn set_outcome(&self, mgmt_objs: &Path, number: u64, outcome: DeviceOutcome) -> bool {
        let mut waiting = self.0.lock();
        let changes = waiting.get_mut(mgmt_objs).into_iter().flatten();
        let Some(change) = changes.into_iter().find(|waiting| waiting.change.number == number) else {
            return false;
        };
        let unheard = match change.answer.take() {
            Some(response) => response.send(outcome).err(),
            None => Some(outcome),
        };
        let is_kept = unheard.is_some() && change.request.is_some();
        change.outcome = unheard;
        if !is_kept {
            remove(&mut waiting, mgmt_objs, number);
        }
        true
    }

    /// Abandons an attempt. Returns `None` if the change stays queued; otherwise, whether a session has received it.
    pub(super) fn abandon_attempt(&self, mgmt_objs: &Path, number: u64) -> Option<bool> {
        let mut waiting = self.0.lock();
        for changes in waiting.values_mut() {
            changes.retain(|change| change.request.is_none() || change.asked_at.elapsed() < RETENTION);
        }
        waiting.retain(|_, changes| !changes.is_empty());
        let changes = waiting.get_mut(mgmt_objs).into_iter().flatten();
        let entry = changes.into_iter().find(|waiting| waiting.change.number == number);
        if let Some(change) = entry.filter(|waiting| waiting.request.is_some()) {
            change.answer = None;
            return None;
        }
        Some(remove(&mut waiting, mgmt_objs, number).is_some_and(|waiting| waiting.is_taken))
    }

    /// Returns true if a change is queued for the device.
    pub(super) fn has(&self, mgmt_objs: &Path) -> bool {
        let waiting = self.0.lock();
        waiting.get(mgmt_objs).is_some_and(|changes| changes.iter().any(|change| change.outcome.is_none()))
    }
}

fn remove(
    waiting: &mut HashMap<Path, Vec<WaitingChange>>,
    mgmt_objs: &Path,
    number: u64,
) -> Option<WaitingChange> {
    let changes = waiting.get_mut(mgmt_objs)?;
    let at = changes.iter().position(|waiting| waiting.change.number == number)?;
    let removed = changes.swap_remove(at);
    if changes.is_empty() {
        waiting.remove(mgmt_objs);
    }
    Some(removed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mgmt_objs() -> Path {
        Path::scl_base().child("scls").child("a").child("mgmtObjs")
    }

    #[test]
    fn a_change_that_tolerates_a_delay_stays_queued_between_retries() {
        let changes = WaitingChanges::default();
        let at = mgmt_objs();
        let request = Some(RequestId { session: 7, sequence: 1, acked_below: 0 });
        let (number, answered) = changes.add(&at, ParameterChange::default(), request);
        drop(answered);
        assert_eq!(changes.abandon_attempt(&at, number), None, "the change stays queued");
        assert_eq!(changes.take(&at).len(), 1, "the device connects between two attempts");
        assert!(changes.set_outcome(&at, number, DeviceOutcome::default()));
        assert!(!changes.has(&at) && changes.take(&at).is_empty());
        let (again, mut answered) = changes.add(&at, ParameterChange::default(), request);
        assert_eq!(again, number);
        assert!(answered.try_recv().is_ok_and(|outcome| outcome.fault.is_none()));
        let (next, _answered) = changes.add(&at, ParameterChange::default(), request);
        assert_ne!(next, number, "the first one is done");
    }

    #[test]
    fn any_other_change_is_dropped_with_its_request() {
        let changes = WaitingChanges::default();
        let at = mgmt_objs();
        for is_taken in [false, true] {
            let (number, _answered) = changes.add(&at, ParameterChange::default(), None);
            if is_taken {
                changes.take(&at);
            }
            assert_eq!(changes.abandon_attempt(&at, number), Some(is_taken));
            assert!(!changes.has(&at) && !changes.set_outcome(&at, number, DeviceOutcome::default()));
        }
    }
}
