//! Fan-outs that this node has started: their responses, for retries, and their identifiers, so that no fan-out expands
//! a group twice.
//!
//! Correctness does not depend on this registry, because a new leader does not have it. If a request is retried there,
//! the members receive the same ids again, and members in this cluster deduplicate them. A group that is reached again
//! through another leader is expanded again, at most once per leader during one request.

use super::fan_out::delayed::UnfinishedFanOuts;
use banyan_model::{Path, Refusal, RequestId, StatusCode, internal::Reason};
use banyan_net::{FairPermit, FairPool};
use bytes::Bytes;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// Time for which a response is retained for retries, and an identifier beyond its request's deadline.
const KEEP: Duration = Duration::from_secs(5);
/// Maximum bytes of stored responses.
const RESPONSES_BYTES_MAX: usize = 32 << 20;

pub(super) struct FanOutRegistry {
    max: usize,
    identifiers: FairPool,
    records: Mutex<FanOutRecords>,
    pub(super) unfinished: UnfinishedFanOuts,
}

#[derive(Default)]
struct FanOutRecords {
    answers: HashMap<(u64, u64), Answer>,
    answers_bytes: usize,
    expanded: HashMap<(Path, String), (RequestId, FairPermit)>,
    /// Keys of `answers` and `expanded`, ordered by expiry time.
    forget: BTreeMap<(Instant, u64), Key>,
    next: u64,
}

enum Key {
    Answer((u64, u64)),
    Expanded((Path, String)),
}

type Answer = watch::Receiver<Option<Bytes>>;

/// Whether a fan-out is new or a retry.
pub(super) enum FanOutStart {
    First(RunningFanOut),
    Again(FanOutWaiter),
}

/// A running fan-out, which passes its response to all retries. If dropped without a response, it is removed from the
/// registry.
pub(super) struct RunningFanOut {
    fanned: Arc<FanOutRegistry>,
    key: (u64, u64),
    answer: watch::Sender<Option<Bytes>>,
}

pub(super) struct FanOutWaiter(Answer);

impl FanOutRegistry {
    /// Creates a registry for at most `max` identifiers and `max` responses.
    pub(super) fn new(max: usize) -> Arc<FanOutRegistry> {
        Arc::new(FanOutRegistry {
            max,
            identifiers: FairPool::new(max),
            records: Mutex::default(),
            unfinished: UnfinishedFanOuts::default(),
        })
    }

    /// Starts a fan-out with this id, or finds the existing one.
    pub(super) fn begin(self: &Arc<Self>, id: RequestId) -> FanOutStart {
        let key = (id.session, id.sequence);
        let mut records = self.records.lock();
        records.forget_until(Instant::now());
        if let Some(answer) = records.answers.get(&key) {
            return FanOutStart::Again(FanOutWaiter(answer.clone()));
        }
        let (answer, waiting) = watch::channel(None);
        records.answers.insert(key, waiting);
        FanOutStart::First(RunningFanOut { fanned: self.clone(), key, answer })
    }

    /// Records that `group` is expanded for this identifier.
    ///
    /// # Errors
    /// Another request has already expanded the group for the same identifier, or too many fan-outs are in progress.
    pub(super) fn expand(
        &self,
        tenant: &str,
        group: &Path,
        identifier: &str,
        id: RequestId,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let mut records = self.records.lock();
        records.forget_until(Instant::now());
        let key = (group.clone(), identifier.to_owned());
        match records.expanded.get(&key) {
            Some((before, _)) if id.session != 0 && same(*before, id) => return Ok(()),
            Some(_) => {
                let why = "this group has already handled a request with this identifier";
                return Err(Reason::RepeatedGroupRequest.with(why));
            }
            None => {}
        }
        let Some(permit) = self.identifiers.take(tenant, 1) else {
            return Err(Refusal::new(StatusCode::ServiceUnavailable, "too many fan-outs at this node"));
        };
        records.expanded.insert(key.clone(), (id, permit));
        records.forget_at(deadline + KEEP, Key::Expanded(key));
        Ok(())
    }
}

#[cfg(test)]
impl FanOutRegistry {
    /// Clears the registry, as a leader change does.
    pub(super) fn forget_all(&self) {
        *self.records.lock() = FanOutRecords::default();
    }
}

fn same(one: RequestId, other: RequestId) -> bool {
    (one.session, one.sequence) == (other.session, other.sequence)
}

impl FanOutRecords {
    fn forget_at(&mut self, at: Instant, key: Key) {
        self.next += 1;
        self.forget.insert((at, self.next), key);
    }

    fn forget_until(&mut self, now: Instant) {
        while let Some(first) = self.forget.first_entry() {
            if first.key().0 > now {
                return;
            }
            match first.remove() {
                Key::Answer(key) => self.forget_answer(key),
                Key::Expanded(key) => drop(self.expanded.remove(&key)),
            }
        }
    }

    fn forget_answer(&mut self, key: (u64, u64)) {
        if let Some(response) = self.answers.remove(&key) {
            self.answers_bytes -= response.borrow().as_ref().map_or(0, Bytes::len);
        }
    }
}

impl RunningFanOut {
    /// Stores the response and passes it to waiting retries.
    pub(super) fn end(self, response: Bytes) {
        let mut records = self.fanned.records.lock();
        let fits = records.answers_bytes + response.len() <= RESPONSES_BYTES_MAX
            && records.answers.len() <= self.fanned.max;
        if fits {
            records.answers_bytes += response.len();
            records.forget_at(Instant::now() + KEEP, Key::Answer(self.key));
            self.answer.send_replace(Some(response));
        } else {
            records.answers.remove(&self.key);
            drop(records);
            self.answer.send_replace(Some(response));
        }
    }
}

impl Drop for RunningFanOut {
    fn drop(&mut self) {
        if self.answer.borrow().is_none() {
            self.fanned.records.lock().answers.remove(&self.key);
        }
    }
}

impl FanOutWaiter {
    /// Waits for the response; `None` if the fan-out was dropped without one.
    pub(super) async fn wait(mut self) -> Option<Bytes> {
        self.0.wait_for(Option::is_some).await.ok().and_then(|response| response.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(sequence: u64) -> RequestId {
        RequestId { session: 1, sequence, acked_below: 0 }
    }

    #[tokio::test]
    async fn a_retry_gets_the_response_of_the_first_attempt() {
        let fanned = FanOutRegistry::new(8);
        let FanOutStart::First(running) = fanned.begin(id(1)) else { panic!("expected First") };
        let FanOutStart::Again(early) = fanned.begin(id(1)) else { panic!("expected Again") };
        running.end(Bytes::from_static(b"done"));
        let FanOutStart::Again(late) = fanned.begin(id(1)) else { panic!("expected Again") };
        assert_eq!(early.wait().await.as_deref(), Some(&b"done"[..]));
        assert_eq!(late.wait().await.as_deref(), Some(&b"done"[..]));

        let FanOutStart::First(given_up) = fanned.begin(id(2)) else { panic!("expected First") };
        let FanOutStart::Again(waiting) = fanned.begin(id(2)) else { panic!("expected Again") };
        drop(given_up);
        assert_eq!(waiting.wait().await, None);
        assert!(matches!(fanned.begin(id(2)), FanOutStart::First(_)), "a dropped fan-out can restart");
    }

    #[test]
    fn a_group_is_expanded_once_for_an_identifier_and_again_only_by_the_same_request() {
        let fanned = FanOutRegistry::new(2);
        let g = Path::parse("groups/g").unwrap();
        let h = Path::parse("groups/h").unwrap();
        let soon = Instant::now() + Duration::from_secs(10);
        assert_eq!(fanned.expand("bob", &g, "a1", id(1), soon), Ok(()));
        assert_eq!(fanned.expand("bob", &g, "a1", id(1), soon), Ok(()), "sent again");
        let refused = fanned.expand("bob", &g, "a1", id(2), soon).unwrap_err();
        assert_eq!(refused.status, StatusCode::BadRequest);
        assert!(fanned.expand("bob", &h, "a1", id(2), soon).is_err(), "the rest is for other tenants");
        assert_eq!(fanned.expand("alice", &h, "a1", id(2), soon), Ok(()), "another group");
        let full = fanned.expand("carol", &h, "a2", id(3), soon).unwrap_err();
        assert_eq!(full.status, StatusCode::ServiceUnavailable);

        let past = FanOutRegistry::new(1);
        assert_eq!(past.expand("bob", &g, "a1", id(1), Instant::now() - 2 * KEEP), Ok(()));
        assert_eq!(past.expand("bob", &g, "a1", id(2), soon), Ok(()), "the identifier has expired");
    }
}
