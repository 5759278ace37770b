//! The changes that devices have to make, in the leader's memory.
//!
//! A change waits as long as its request. That of a request that tolerates a delay also waits between the tries of the request, so
//! that the device gets it whenever it opens a session; the next try finds the outcome.

use banyan_model::{Path, RequestId, query::ParameterChange};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};
use tokio::sync::oneshot;

/// Time after which a change is dropped if its request does not come again.
const KEPT_FOR: Duration = Duration::from_secs(300);
/// Limit of changes that wait between the tries of their requests.
const KEPT_MAX: usize = 10_000;

/// The changes, by the devices' collections of management objects.
#[derive(Default)]
pub(super) struct WaitingChanges(Mutex<HashMap<Path, Vec<WaitingChange>>>);

pub(super) struct WaitingChange {
    change: ParameterChange,
    /// True once a session has it.
    pub(super) is_taken: bool,
    /// The request, if the change waits between its tries.
    request: Option<RequestId>,
    /// The latest try, until it is answered.
    answer: Option<oneshot::Sender<DeviceAnswer>>,
    /// An outcome that came between two tries.
    outcome: Option<DeviceAnswer>,
    asked_at: Instant,
}

/// The outcome of a change.
#[derive(Default)]
pub(super) struct DeviceAnswer {
    /// Why the device refused it.
    pub(super) fault: Option<String>,
    /// The messages of the session, if they were wanted.
    pub(super) messages: String,
}

impl WaitingChanges {
    /// Adds a change, or finds that of an earlier try of the same request. `request`: the change waits between the tries.
    /// Returns its number, and the outcome when it is known.
    pub(super) fn add(
        &self,
        mgmt_objs: &Path,
        change: ParameterChange,
        request: Option<RequestId>,
    ) -> (u64, oneshot::Receiver<DeviceAnswer>) {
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
                    // The receiver is this function's own.
                    let _ = answer.send(outcome);
                }
                None => entry.answer = Some(answer),
            }
            return (number, answered);
        }
        let request = request.filter(|_| waiting.values().map(Vec::len).sum::<usize>() < KEPT_MAX);
        // A session may report to the next leader, which must not take the number for one of its own.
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

    /// Takes the outcome of a change. Returns false if nobody wants it.
    pub(super) fn set_outcome(&self, mgmt_objs: &Path, number: u64, outcome: DeviceAnswer) -> bool {
        let mut waiting = self.0.lock();
        let changes = waiting.get_mut(mgmt_objs).into_iter().flatten();
        let Some(change) = changes.into_iter().find(|waiting| waiting.change.number == number) else {
            return false;
        };
        let unheard = match change.answer.take() {
            Some(answer) => answer.send(outcome).err(),
            None => Some(outcome),
        };
        let is_kept = unheard.is_some() && change.request.is_some();
        change.outcome = unheard;
        if !is_kept {
            remove(&mut waiting, mgmt_objs, number);
        }
        true
    }

    /// Ends the try of a request. Returns `None` if its change goes on waiting, and else whether a session has got it.
    pub(super) fn gave_up(&self, mgmt_objs: &Path, number: u64) -> Option<bool> {
        let mut waiting = self.0.lock();
        for changes in waiting.values_mut() {
            changes.retain(|change| change.request.is_none() || change.asked_at.elapsed() < KEPT_FOR);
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

    /// Returns true if a change waits for the device.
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
    fn a_change_that_tolerates_a_delay_waits_between_the_tries_of_its_request() {
        let changes = WaitingChanges::default();
        let at = mgmt_objs();
        let request = Some(RequestId { session: 7, sequence: 1, acked_below: 0 });
        let (number, answered) = changes.add(&at, ParameterChange::default(), request);
        drop(answered);
        assert_eq!(changes.gave_up(&at, number), None, "it goes on waiting");
        assert_eq!(changes.take(&at).len(), 1, "the device comes between two tries");
        assert!(changes.set_outcome(&at, number, DeviceAnswer::default()));
        assert!(!changes.has(&at) && changes.take(&at).is_empty());
        let (again, mut answered) = changes.add(&at, ParameterChange::default(), request);
        assert_eq!(again, number);
        assert!(answered.try_recv().is_ok_and(|outcome| outcome.fault.is_none()));
        let (next, _answered) = changes.add(&at, ParameterChange::default(), request);
        assert_ne!(next, number, "the first one is done");
    }

    #[test]
    fn the_change_of_any_other_request_ends_with_it() {
        let changes = WaitingChanges::default();
        let at = mgmt_objs();
        for is_taken in [false, true] {
            let (number, _answered) = changes.add(&at, ParameterChange::default(), None);
            if is_taken {
                changes.take(&at);
            }
            assert_eq!(changes.gave_up(&at, number), Some(is_taken));
            assert!(!changes.has(&at) && !changes.set_outcome(&at, number, DeviceAnswer::default()));
        }
    }
}
