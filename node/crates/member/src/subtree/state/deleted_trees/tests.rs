//! Compares a shard that deletes in steps with one that deletes in one log entry, as release 0.4.0 does.

#![allow(clippy::unwrap_used)]

mod expiry;
mod shared_bodies;

use crate::subtree::{
    simulation::SimulatedReplica,
    state::{
        split_state::tests::{AT, NEW, OLD, enable_stepped_deletion, part},
        territory::Territory,
        view,
    },
};
use banyan_model::{
    Command, Content, Entity, Operation, Path, Representation, RequestId, ResourceType, Scl, StatusCode,
    Timestamp, TreeView, Value,
    internal::deletion,
    key::{Key, Range, Space},
    name_index::{NameHash, NameSet},
    onem2m::{copies, extra},
    path::Slot,
    placement::{MergeStepKind, Shard, ShardId},
    primitive::{Conditions, NotifyMedia},
    query::{Position, fleet::Scope},
    record::Record,
    tree::Tree,
    value::{ContentForm, NamedReference, Struct},
};
use banyan_proto::{convert, internal::deletion::step_to_bytes, v1};
use banyan_storage::{Batch, GroupId, GroupState, Store};
use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

/// Each name is a prefix of the next one.
const NAMES: [&str; 2] = ["a", "ab"];

fn scl() -> Scl {
    Scl { id: "nscl".to_owned(), base: "/m2m".to_owned(), authorities: Vec::new(), founded_at: Timestamp(1) }
}

/// Returns an application in each half of the slots.
fn applications() -> [Path; 2] {
    let all = || (0..100).map(|number| Path::parse(&format!("/applications/a{number}")).unwrap());
    [true, false].map(|is_lower| all().find(|path| (path.slot() < AT) == is_lower).unwrap())
}

fn with_store(test: impl FnOnce(&Store)) {
    let directory = tempfile::tempdir().unwrap();
    test(&Store::open(&directory.path().join("data"), Default::default()).unwrap());
}

struct TestShard {
    replica: SimulatedReplica,
    state: GroupState,
    at: Timestamp,
    /// The largest number of changes in a batch so far.
    changes_max: usize,
}

impl TestShard {
    fn start(store: &Store, id: ShardId, at: Timestamp) -> TestShard {
        let state = store.state(GroupId(id.0));
        let shard = Shard::founded(id, Slot(0), Slot(u64::MAX), Vec::new());
        TestShard {
            replica: SimulatedReplica::new(shard, Arc::new(scl()), state.clone()),
            state,
            at,
            changes_max: 0,
        }
    }

    fn with_steps(store: &Store) -> TestShard {
        let mut shard = TestShard::start(store, OLD, Timestamp(1_000));
        shard.apply([Operation::Expire]);
        shard.enable_steps();
        shard
    }

    /// Enables the feature in a running replica, as its Raft group does.
    fn enable_steps(&mut self) {
        enable_stepped_deletion(&self.state);
        self.replica.replica().applied();
    }

    fn commit(&mut self, entries: &[Bytes]) -> Vec<Bytes> {
        let mut batch = Batch::default();
        let replies = self.replica.replica().apply(entries, &mut batch).unwrap();
        self.changes_max = self.changes_max.max(batch.len());
        self.state.commit(batch);
        self.replica.replica().applied();
        replies
    }

    fn entry(&self, operation: Operation) -> Bytes {
        let entity = Entity("/m2m/applications/issuer".to_owned());
        convert::command_into_bytes(Command {
            id: RequestId::default(),
            at: self.at,
            hops: 2,
            trace: None,
            entity,
            operation,
        })
    }

    /// Applies the operations in one batch.
    fn apply(&mut self, operations: impl IntoIterator<Item = Operation>) -> Vec<StatusCode> {
        let entries: Vec<_> = operations.into_iter().map(|operation| self.entry(operation)).collect();
        self.commit(&entries).into_iter().map(status).collect()
    }

    fn step_entry(&self, path: &Path, records_max: u32) -> Bytes {
        step_to_bytes(v1::DeletionStep { at_ms: self.at.0, path: Some(path.into()), records_max })
    }

    fn pending(&self) -> Option<Path> {
        deletion::last_marked(&self.replica.view(), &deletion::markers(&Path::scl_base())).unwrap()
    }

    /// Returns false if no deletion is pending.
    fn step(&mut self, records_max: u32) -> bool {
        self.pending().map(|path| self.commit(&[self.step_entry(&path, records_max)])).is_some()
    }

    fn finish(&mut self) {
        assert!((0..10_000).any(|_| !self.step(100)), "the steps make no progress");
    }

    fn territory(&self) -> Option<Territory> {
        Territory::read(OLD, &self.state.view()).unwrap()
    }

    /// Splits the shard and merges it again, with steps in both halves.
    fn split_and_merge(&mut self, store: &Store) {
        while self.territory().is_none_or(|territory| territory.has(AT)) {
            self.commit(&[part(v1::Part { voters: vec![1], ..Default::default() })]);
            self.step(1);
        }
        self.state.make_durable().unwrap();
        let mut upper = TestShard::start(store, NEW, self.at);
        self.commit(&[part(v1::Part { born: true, ..Default::default() })]);
        upper.step(3);
        let merge = |kind: MergeStepKind| {
            part(v1::Part {
                merge: Some(v1::MergeStep { since: 7, kind: Some(kind.into()) }),
                ..Default::default()
            })
        };
        upper.commit(&[merge(MergeStepKind::Close)]);
        upper.state.make_durable().unwrap();
        while self.territory().unwrap().taken_since == 0 {
            self.commit(&[merge(MergeStepKind::Take(NEW))]);
        }
    }

    /// Returns the visible records of these kinds.
    fn records(&self, kinds: impl IntoIterator<Item = u8>, reverse: bool) -> Vec<(Key, Record)> {
        let view = self.replica.view();
        let [lower, upper] = applications().map(|path| Space::Slot(path.slot()));
        let mut records = Vec::new();
        for (space, kind) in
            kinds.into_iter().flat_map(|kind| [Space::Shard, lower, upper].map(|space| (space, kind)))
        {
            let scanned = view.scan(
                &Range { space, from: vec![kind], to: vec![kind + 1] },
                reverse,
                &mut |key, record| {
                    records.push((Key { space, bytes: key.to_vec() }, record));
                    ControlFlow::Continue(())
                },
            );
            scanned.unwrap();
        }
        records
    }

    /// Returns the tree, its listings and its index, without markers and tombstones.
    fn tree(&self, reverse: bool) -> Vec<(Key, Record)> {
        let mut records = self.records(*b"rsinNlx", reverse);
        records.retain(|(key, record)| key.bytes[0] != b'x' || matches!(record, Record::Pointer(_)));
        records
    }

    /// Returns what the feed learns from the tombstones, each with the time of its deletion.
    fn tombstones(&self) -> Vec<(Timestamp, String)> {
        let view = self.replica.view();
        view.show_deleted(true);
        let scl = scl();
        let tree = Tree::new(&view, &scl);
        let mut scope = Scope::new(vec![Path::scl_base()], None, Vec::new());
        scope.visits_tombstones = true;
        let (paths, _) = scope.step(&tree, &Position::start(Slot(0)), Slot(u64::MAX)).unwrap();
        let report = |path: &Path| {
            let (tombstone, right) = scope.tombstone(&tree, path).unwrap()?;
            Some((tombstone.removed, format!("{path} {:?} {right:?}", tombstone.arrivals)))
        };
        paths.iter().filter_map(report).collect()
    }

    /// Returns the outbox, sorted: the deletion of a copy can follow later changes of other copies in the same queue.
    fn messages(&self) -> Vec<String> {
        let text = |(_, record)| match record {
            Record::Outbox(entry) => format!("{} {:?}", entry.queue, entry.message),
            other => panic!("{other:?}"),
        };
        let mut messages: Vec<_> = self.records(*b"o", false).into_iter().map(text).collect();
        messages.sort();
        messages
    }
}

fn status(reply: Bytes) -> StatusCode {
    convert::response_from_bytes(reply).unwrap().status
}

type Attributes = Vec<(&'static str, Value)>;

fn create(path: &Path, resource_type: ResourceType, attributes: Attributes) -> Operation {
    let representation = Representation { resource_type, attributes };
    Operation::Create { path: path.clone(), representation, notify_media: NotifyMedia::Xml }
}

fn instance(container: &Path, id: Option<String>, size: usize, attributes: Attributes) -> Operation {
    let mut representation = Representation { resource_type: ResourceType::ContentInstance, attributes };
    let content = Content { content_type: None, bytes: vec![b'1'; size].into(), form: ContentForm::Text };
    representation.set("content", Value::Content(content));
    NameSet::from_iter([NameHash::of("power")]).mark(&mut representation);
    Operation::CreateInstance { container: container.clone(), id, representation, readings: None }
}

fn delete(path: &Path) -> Operation {
    Operation::Delete { path: path.clone(), conditions: Conditions::default() }
}

fn random_path(rng: &mut StdRng) -> Path {
    let application = applications()[rng.random_range(0..2)].clone();
    let collections = ["containers", "subcontainers"].into_iter().take(rng.random_range(0..5));
    collections
        .fold(application, |path, collection| path.child(collection).child(NAMES[rng.random_range(0..2)]))
}

fn random_create(rng: &mut StdRng, at: Timestamp) -> Operation {
    let path = random_path(rng);
    let list = |text: &str, count| Value::List(vec![text.to_owned(); count]);
    let later = Value::Datetime(Timestamp(at.0 + rng.random_range(500..3_000)));
    let contact = "http://127.0.0.1:9/".to_owned();
    match rng.random_range(0..10) {
        0 => create(
            &path.child("subscriptions").child("s"),
            ResourceType::Subscription,
            vec![("contact", Value::Text(contact))],
        ),
        1 => {
            let targets = Value::References(vec![NamedReference { id: contact.clone(), uri: contact }]);
            let attributes = vec![
                (extra::TARGETS, targets),
                (extra::EVENTS, Value::Long(1 << 2)),
                (extra::NAMES_ORIGINATOR, Value::Bool(true)),
            ];
            create(&path.child("subscriptions").child("onem2m"), ResourceType::Subscription, attributes)
        }
        2..=5 => {
            let id = rng.random_ratio(1, 2).then(|| format!("i{}", rng.random_range(0..9)));
            // The searchStrings give a small tree the weight of a large one.
            let strings = list("heavy", if rng.random_ratio(1, 3) { 1_024 } else { 1 });
            instance(&path, id, 1, vec![("searchStrings", strings), (extra::EXPIRY, later)])
        }
        _ => {
            let announce_to =
                Struct { name: "AnnounceTo", fields: vec![("sclList", list("/m2m/scls/other", 1))] };
            let mut attributes = vec![
                ("expirationTime", later),
                ("accessRightID", Value::Text("/m2m/accessRights/r".to_owned())),
                ("searchStrings", list("tag", 1)),
                ("announceTo", Value::Struct(announce_to)),
                (copies::ADDRESSES, list("/other/copy", 1)),
            ];
            attributes.retain(|_| rng.random_ratio(1, 2));
            let of =
                if path.segments().len() == 2 { ResourceType::Application } else { ResourceType::Container };
            create(&path, of, attributes)
        }
    }
}

#[track_caller]
fn assert_same<T: PartialEq + std::fmt::Debug>(actual: &[T], expected: &[T], seed: u64) {
    for index in 0..actual.len().max(expected.len()) {
        assert_eq!(actual.get(index), expected.get(index), "seed {seed}");
    }
}

#[test]
fn a_deletion_in_steps_equals_one_in_a_single_entry() {
    let mut seen = BTreeSet::new();
    for seed in 0..banyan_testkit::form::size(6, 30) {
        with_store(|store| with_store(|oracle| compare(store, oracle, seed, &mut seen)));
    }
    let all = ["Announce", "Final(Deleted)", "expiry", "kind: Deleted", "re-creation", "restart", "split"];
    assert_eq!(seen, BTreeSet::from(all), "the generator has missed a case");
}

fn compare(store: &Store, oracle: &Store, seed: u64, seen: &mut BTreeSet<&str>) {
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut shard = TestShard::with_steps(store);
    let mut oracle = TestShard::start(oracle, OLD, shard.at);
    for _ in 0..3 {
        let creates: Vec<_> = (0..150).map(|_| random_create(rng, shard.at)).collect();
        assert_eq!(shard.apply(creates.clone()), oracle.apply(creates), "seed {seed}");
        let known = oracle.tree(false);
        for one in [&mut shard, &mut oracle] {
            one.at.0 += 1_000;
            one.apply(vec![Operation::Expire; 40]);
        }
        seen.extend(shard.pending().map(|_| "expiry"));
        for _ in 0..12 {
            // The commands of a batch see the markers and the steps before them.
            let first = if rng.random_ratio(1, 2) { delete(&random_path(rng)) } else { Operation::Expire };
            let [first, last] = [first, random_create(rng, shard.at)].map(|operation| shard.entry(operation));
            let step = shard.step_entry(&random_path(rng), rng.random_range(1..20));
            let mut replies = shard.commit(&[first.clone(), step, last.clone()]);
            replies.remove(1);
            if status(replies[1].clone()) == StatusCode::ServiceUnavailable {
                seen.insert("re-creation");
                shard.finish();
                replies[1] = shard.commit(std::slice::from_ref(&last)).remove(0);
            }
            assert_eq!(replies, oracle.commit(&[first, last]), "seed {seed}");
            if shard.step(rng.random_range(1..5)) && rng.random_ratio(1, 3) {
                if shard.territory().is_none() {
                    seen.insert("split");
                    shard.split_and_merge(store);
                } else {
                    seen.insert("restart");
                    shard = TestShard::start(store, OLD, shard.at);
                }
            }
            let reverse = rng.random();
            assert_same(&shard.tree(reverse), &oracle.tree(reverse), seed);
            assert_same(&shard.tombstones(), &oracle.tombstones(), seed);
            let view = shard.replica.view();
            for (key, _) in &known {
                let found = [
                    view.has(key),
                    view.inspect(key, |found| found.is_some()),
                    view.get(key).map(|found| found.is_some()),
                ];
                assert_eq!(
                    found.map(Result::unwrap),
                    [oracle.replica.view().has(key).unwrap(); 3],
                    "seed {seed}: {key:?}"
                );
            }
        }
        shard.finish();
        let kinds = || (view::FIRST_KIND..=b'z').filter(|kind| *kind != b'o');
        assert_same(&shard.records(kinds(), false), &oracle.records(kinds(), false), seed);
        let messages = oracle.messages();
        assert_same(&shard.messages(), &messages, seed);
        let is_queued = |word: &&str| messages.iter().any(|message| message.contains(word));
        seen.extend(["Announce", "Final(Deleted)", "kind: Deleted"].into_iter().filter(is_queued));
    }
}

/// Runs a test on a shard with one container that has `count` instances of a size.
fn with_container(count: usize, size: usize, test: impl FnOnce(&mut TestShard, &Path)) {
    with_store(|store| {
        let mut shard = TestShard::with_steps(store);
        let [application, _] = applications();
        let container = application.child("containers").child("c");
        shard.apply([
            create(&application, ResourceType::Application, Vec::new()),
            create(&container, ResourceType::Container, vec![(extra::HIDES_INSTANCES, Value::Bool(true))]),
        ]);
        shard.apply(vec![instance(&container, None, size, Vec::new()); count]);
        shard.changes_max = 0;
        test(&mut shard, &container);
    });
}

#[test]
fn no_entry_of_a_deletion_removes_many_keys_or_bytes() {
    for (count, size, changes_max) in [(3_000, 1, 110), (40, 200_000, 20)] {
        with_container(count, size, |shard, container| {
            assert_eq!(
                shard.apply([delete(container), delete(container)]),
                [StatusCode::Ok, StatusCode::NotFound]
            );
            let tombstones = shard.tombstones();
            shard.at.0 += 5_000;
            shard.finish();
            assert!(shard.changes_max <= changes_max, "{} changes", shard.changes_max);
            assert_eq!(shard.records(*b"si", false), []);
            assert_eq!((tombstones[0].0, shard.tombstones()), (Timestamp(1_000), tombstones));
        });
    }
}

#[test]
fn a_lowered_limit_evicts_in_steps_while_writes_continue() {
    for (attribute, kept) in [
        (("maxNrOfInstances", Value::Long(30)), 30),
        (("maxByteSize", Value::Long(25)), 25),
        (
            (
                "maxInstanceAge",
                Value::Duration(banyan_model::time::XsdDuration { millis: 1_000, ..Default::default() }),
            ),
            20,
        ),
        ((extra::HIDES_INSTANCES, Value::Bool(false)), 20),
    ] {
        with_container(3_000, 1, |shard, container| {
            shard.at.0 += 5_000;
            let changes =
                Representation { resource_type: ResourceType::Container, attributes: vec![attribute] };
            assert_eq!(
                shard.apply([Operation::Patch { path: container.clone(), changes }]),
                [StatusCode::Ok]
            );
            shard.apply(vec![instance(container, None, 1, Vec::new()); 20]);
            shard.finish();
            assert!(shard.changes_max <= 1_100, "{} changes", shard.changes_max);
            let state = Tree::new(&shard.replica.view(), &scl()).instances(container).unwrap().unwrap();
            assert_eq!((state.count, state.bytes, state.oldest), (kept, kept, 3_021 - kept));
            assert_eq!(shard.records(*b"i", false).len() as u64, kept);
            assert_eq!(shard.apply([delete(container)]), [StatusCode::Ok]);
            assert_eq!(shard.records(*b"d", false).len(), 1, "only the tombstone expires");
        });
    }
}

#[test]
fn the_steps_of_an_eviction_leave_overdue_instances_to_the_expiry() {
    with_container(3_000, 1, |shard, container| {
        let hour = banyan_model::time::XsdDuration { millis: 3_600_000, ..Default::default() };
        let attributes =
            vec![("maxNrOfInstances", Value::Long(30)), ("maxInstanceAge", Value::Duration(hour))];
        let changes = Representation { resource_type: ResourceType::Container, attributes };
        assert_eq!(shard.apply([Operation::Patch { path: container.clone(), changes }]), [StatusCode::Ok]);
        shard.at.0 += 365 * 86_400_000;
        shard.finish();
        assert_eq!(shard.records(*b"i", false).len(), 30);
    });
}
