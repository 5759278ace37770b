//! Compares a shard that is split during writes with one that is not. Together the two halves must hold the same
//! records as the whole shard, and each half only its own.

#![allow(clippy::unwrap_used)]

use super::*;
use crate::subtree::simulation::SimulatedReplica;
use banyan_model::{
    Command, Content, Entity, Operation, Path, Representation, RequestId, ResourceType, Scl, Timestamp,
    Value,
    command::QueueLimits,
    deferred::{self, Deferral, Limits},
    placement::Shard,
    primitive::{Conditions, NotifyMedia},
    value::ContentForm,
};
use banyan_proto::release::LaterFeature;
use banyan_raft::Replica;
use banyan_storage::{GroupId, Store};
use prost::Message as _;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::sync::Arc;

pub(in crate::subtree::state) const OLD: ShardId = ShardId(1);
pub(in crate::subtree::state) const NEW: ShardId = ShardId(2);
pub(in crate::subtree::state) const AT: Slot = Slot(1 << 63);
const APPLICATIONS: u32 = 24;

pub(in crate::subtree::state) type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// A replica over its own store, or over that of the shard from which it was split.
pub(in crate::subtree::state) struct TestReplica {
    pub(in crate::subtree::state) replica: Arc<dyn Replica>,
    pub(in crate::subtree::state) state: GroupState,
}

impl TestReplica {
    pub(in crate::subtree::state) fn of(store: &Store, shard: &Shard) -> TestReplica {
        let id = "nscl".to_owned();
        let base = "/m2m".to_owned();
        let scl = Arc::new(Scl { id, base, authorities: Vec::new(), founded_at: Timestamp(1) });
        let state = store.state(GroupId(shard.id.0));
        TestReplica { replica: SimulatedReplica::new(shard.clone(), scl, state.clone()).replica(), state }
    }

    pub(in crate::subtree::state) fn apply(&self, entry: &Bytes) -> Bytes {
        let mut batch = Batch::default();
        let mut replies = self.replica.apply(std::slice::from_ref(entry), &mut batch).unwrap();
        self.state.commit(batch);
        self.replica.applied();
        replies.remove(0)
    }

    /// Returns the shard's own records (only those of the tree), and the records under its slots.
    pub(in crate::subtree::state) fn rows(&self, shard: ShardId) -> (Rows, Rows) {
        let mut own = Rows::new();
        let mut slots = Rows::new();
        for (from, to) in self.replica.ranges() {
            let scanned = self.state.view().scan(&from, &to, false, &mut |key, value| {
                let bytes = view::model_bytes(key);
                if !view::is_own(key) {
                    slots.insert(key.to_vec(), value.to_vec());
                } else if bytes[0] >= view::FIRST_KIND {
                    own.insert(bytes.to_vec(), value.to_vec());
                }
                ControlFlow::Continue(())
            });
            scanned.unwrap();
        }
        assert!(self.state.view().get(&view::newest_key(shard)).unwrap().is_some());
        (own, slots)
    }
}

/// Enables the feature `stepped-deletion` in the state of the shard [`OLD`], as its Raft group does.
pub(in crate::subtree::state) fn enable_stepped_deletion(state: &GroupState) {
    let features = v1::Features { features: vec![LaterFeature::SteppedDeletion.into()] };
    let mut batch = Batch::default();
    batch.put([&[2], &OLD.0.to_be_bytes()[..], b"f"].concat(), features.encode_to_vec().into(), false);
    state.commit(batch);
}

fn path(text: &str) -> Path {
    Path::parse(text).unwrap()
}

fn create(path: Path, of: ResourceType, attributes: &[(&'static str, Value)]) -> Operation {
    let mut representation = Representation::new(of);
    for (name, value) in attributes {
        representation.set(name, value.clone());
    }
    Operation::Create { path, representation, notify_media: NotifyMedia::Xml }
}

/// Returns a random operation of an application. `may_defer` allows asynchronous requests, whose numbers are specific
/// to a shard and therefore match only before the split.
pub(in crate::subtree::state) fn operation(rng: &mut StdRng, may_defer: bool) -> Operation {
    let application = path(&format!("/applications/a{}", rng.random_range(0..APPLICATIONS)));
    let container = application.child("containers").child("c");
    let expires = Value::Datetime(Timestamp(rng.random_range(5_000_000..9_000_000)));
    match rng.random_range(0..10) {
        0 | 1 => {
            let tag = Value::List(vec![format!("tag{}", rng.random_range(0..3))]);
            let attributes = [("searchStrings", tag), ("expirationTime", expires)];
            create(application, ResourceType::Application, &attributes)
        }
        2 | 3 => create(container, ResourceType::Container, &[("maxNrOfInstances", Value::Long(5))]),
        4 => {
            let subscription = container.child("contentInstances").child("subscriptions").child("s");
            let contact = Value::Text("http://127.0.0.1:9/".to_owned());
            create(subscription, ResourceType::Subscription, &[("contact", contact)])
        }
        5 => Operation::Delete { path: application, conditions: Conditions::default() },
        6 if may_defer => {
            let entity = Entity(format!("/m2m{application}"));
            let much = QueueLimits { entries_max: 1_000, octets_max: 1 << 20 };
            Operation::Defer(Deferral {
                note: bytes::Bytes::new(),
                place: deferred::place(&entity, &rng.random_range(0..50).to_string()),
                request: Bytes::from_static(b"a request"),
                digest: 7,
                contact: None,
                media: NotifyMedia::Xml,
                lifetime_ms: 1_000,
                keep_until: None,
                storing: None,
                limits: Limits { entity: much, shard: much },
            })
        }
        _ => {
            let mut representation = Representation::new(ResourceType::ContentInstance);
            let bytes = rng.random::<u64>().to_string().into();
            let content_type = Some("text/plain".to_owned());
            let content = Content { content_type, bytes, form: ContentForm::Text };
            representation.set("content", Value::Content(content));
            Operation::CreateInstance { container, id: None, representation, readings: None }
        }
    }
}

pub(in crate::subtree::state) fn part(part: v1::Part) -> Bytes {
    convert::part_to_bytes(v1::Part { child: NEW.0, at: AT.0, records_max: 7, bytes_max: 1 << 20, ..part })
}

#[test]
fn the_two_halves_hold_the_same_records_as_an_unsplit_shard() {
    for seed in 0..banyan_testkit::form::size(4, 20) {
        check(seed);
    }
}

fn check(seed: u64) {
    let rng = &mut StdRng::seed_from_u64(seed);
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let config = banyan_storage::Config::default;
    let stores = [0, 1].map(|at: usize| Store::open(&dirs[at].path().join("data"), config()).unwrap());
    let shard = Shard::founded(OLD, Slot(0), Slot(u64::MAX), Vec::new());
    let whole = TestReplica::of(&stores[0], &shard);
    let old = TestReplica::of(&stores[1], &shard);
    let mut new: Option<TestReplica> = None;
    let mut sent = Vec::new();
    let mut requests = 0;
    let mut steps = 0;
    let mut progress = SplitProgress::Done;
    let now =
        || Territory::read(OLD, &old.state.view()).unwrap().map_or(SplitProgress::Done, |t| t.progress());
    while requests < 400 || progress != SplitProgress::Done {
        // The split starts after a quarter of the writes and runs concurrently with the rest.
        if requests >= 100 && rng.random_ratio(1, 3) {
            let step = match progress {
                SplitProgress::Ready(_) if requests >= 250 => {
                    v1::Part { voters: vec![1, 2, 3], ..Default::default() }
                }
                SplitProgress::Parted(_) | SplitProgress::Removing(_) => {
                    v1::Part { born: true, ..Default::default() }
                }
                _ => v1::Part::default(),
            };
            let was_parted = new.is_some();
            old.apply(&part(step));
            (progress, steps) = (now(), steps + 1);
            if matches!(progress, SplitProgress::Parted(_)) && !was_parted {
                // As a node does before it starts the new replica.
                old.state.make_durable().unwrap();
                new = Some(TestReplica::of(&stores[1], &Shard::founded(NEW, AT, Slot(u64::MAX), Vec::new())));
            }
            continue;
        }
        requests += 1;
        let operation = operation(rng, new.is_none());
        let slot = operation.slot().unwrap();
        let id = RequestId { session: 9, sequence: requests, acked_below: requests.saturating_sub(20) };
        let at = Timestamp(1_000_000 + requests as i64);
        let entity = Entity("/m2m/applications/a0".to_owned());
        let entry = convert::command_to_bytes(&Command { id, at, hops: 0, trace: None, entity, operation });
        let expected = whole.apply(&entry);
        let reply = match (old.apply(&entry), &new) {
            (reply, Some(new)) if slot >= AT => {
                assert_eq!(reply, ELSEWHERE, "seed {seed}");
                new.apply(&entry)
            }
            (reply, _) => reply,
        };
        assert_eq!(reply, expected, "seed {seed}: the response");
        sent.push((slot, entry, reply, new.is_some()));
    }
    let new = new.expect("the shard was split");
    assert!(steps > 10, "{steps} steps: everything was copied in one step");

    // A repeated request that was applied before the split gets the same reply from the shard that now owns its slot.
    for (slot, entry, reply, _) in sent.iter().rev().take(15) {
        let owner = if *slot >= AT { &new } else { &old };
        assert_eq!(owner.apply(entry), *reply, "seed {seed}: a retry");
    }

    let ((all, all_slots), (left, left_slots), (right, right_slots)) =
        (whole.rows(OLD), old.rows(OLD), new.rows(NEW));
    let both: Rows = left_slots.into_iter().chain(right_slots).collect();
    assert!(both == all_slots, "seed {seed}: the records under the slots");
    let mut seen = [0; 2];
    for key in all.keys().chain(left.keys()).chain(right.keys()) {
        let expected = all.get(key);
        let in_left = left.get(key);
        let in_right = right.get(key);
        match RecordOwner::of(key).unwrap() {
            RecordOwner::Slot(slot) if slot >= AT => {
                assert_eq!(
                    (None, expected),
                    (in_left, in_right),
                    "seed {seed}: {:?}",
                    String::from_utf8_lossy(key)
                );
                seen[1] += 1;
            }
            RecordOwner::Slot(_) => {
                assert_eq!(
                    (expected, None),
                    (in_left, in_right),
                    "seed {seed}: {:?}",
                    String::from_utf8_lossy(key)
                );
                seen[0] += 1;
            }
            RecordOwner::Both | RecordOwner::Shard => {}
        }
    }
    assert!(seen.iter().all(|count| *count > 20), "{seen:?}");
    let kept = |one: &TestReplica, shard: ShardId| {
        let state = one.state.view();
        let work = StepContext { shard, state: &state, maxima: (1, 1) };
        work.kept(&Key::kept_of_shard()).unwrap().unwrap_or_default()
    };
    let whole = kept(&whole, OLD);
    let old = kept(&old, OLD);
    let new = kept(&new, NEW);
    assert_eq!(
        (whole.entries, whole.octets),
        (old.entries + new.entries, old.octets + new.octets),
        "seed {seed}: totals"
    );
    assert!(old.entries > 0 && new.entries > 0, "{old:?} {new:?}");
}
