//! Compares a shard that deletes in steps with one that deletes in one log entry, as release 0.4.0 does.

#![allow(clippy::unwrap_used)]

mod expiry;
mod shared_bodies;

use crate::subtree::state::{
    split_state::tests::OLD,
    test_shard::{Attributes, TestShard, applications, create, delete, instance, scl, status, with_store},
    view,
};
use banyan_model::{
    Operation, Path, Representation, ResourceType, StatusCode, Timestamp, TreeView, Value,
    key::{Key, Range, Space},
    onem2m::{copies, extra},
    path::Slot,
    query::{Position, fleet::Scope},
    record::Record,
    tree::Tree,
    value::{NamedReference, Struct},
};
use banyan_storage::Store;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::{collections::BTreeSet, ops::ControlFlow};

/// Each name is a prefix of the next one.
const NAMES: [&str; 2] = ["a", "ab"];

impl TestShard {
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
fn a_step_handles_fewer_resources_than_instances() {
    with_container(1, 1, |shard, container| {
        let collection = container.child("subcontainers");
        let subcontainer =
            |number| create(&collection.child(format!("c{number}")), ResourceType::Container, Vec::new());
        assert_eq!(shard.apply((0..1_200).map(subcontainer)), [StatusCode::Created; 1_200]);
        assert_eq!(shard.apply([delete(container)]), [StatusCode::Ok]);
        let steps = (0..10_000).take_while(|_| shard.step(64)).count();
        // Two passes visit each container and its four collections. A step takes 8 containers or 32 collections.
        assert!((600..650).contains(&steps), "{steps} steps");
    });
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
