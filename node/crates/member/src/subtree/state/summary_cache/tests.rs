//! Searches that use the summaries of a real replica.

#![allow(clippy::unwrap_used)]

use crate::subtree::state::{
    cache_budget::CacheBudget,
    test_shard::{TestShard, applications, create, delete, instance, scl, with_store},
    view::{View, ViewError},
};
use banyan_broker::{
    Slots, address,
    search::{Levels, Query, RangeSummary, Summaries, Walk},
};
use banyan_model::{
    Operation, Path, ResourceType, Timestamp, TreeView, envelope,
    key::{Key, Range},
    readings::NewReadings,
    record::Record,
    tree::Tree,
};
use banyan_storage::{Batch, Store};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use std::{cell::Cell, ops::ControlFlow, sync::Arc};

/// The messages that a search is for.
#[derive(Clone, Copy, Debug)]
enum Wanted {
    Retained,
    After(Timestamp),
}

#[test]
fn a_repeated_search_reads_only_the_ranges_that_have_changed_or_have_its_messages() {
    with_store(|store| {
        let replies = (0..4_000).map(|number| format!("rpc/response/{number}"));
        let topics: Vec<_> = ["rpc", "rpc/response"].map(String::from).into_iter().chain(replies).collect();
        let mut shard = start(store, &topics);
        let missed = Wanted::After(shard.at);
        let filters = ["#", "rpc/#", "rpc/response/+"];
        for filter in filters {
            assert_eq!(search(&shard, filter, Wanted::Retained).0, []);
        }
        shard.at.0 += 10;
        shard.apply([publish("rpc/response/77", true)]);
        for filter in filters {
            for wanted in [missed, Wanted::Retained] {
                let (found, reads) = search(&shard, filter, wanted);
                assert_eq!(found, [container("rpc/response/77")]);
                assert!(reads < topics.len() / 4, "{filter}, {wanted:?}: {reads} reads");
            }
        }
    });
}

#[test]
fn a_search_skips_the_sessions_but_not_the_topics_around_them() {
    with_store(|store| {
        let retained = ["!", "a", "a/$b"];
        let sessions = (0..2_000).map(|number| format!("$mqtt/{number}"));
        let topics: Vec<_> =
            retained.into_iter().chain(["$mqtt"]).map(String::from).chain(sessions).collect();
        let mut shard = start(store, &topics);
        shard.apply(topics.iter().map(|topic| publish(topic, true)));
        let (found, reads) = search(&shard, "#", Wanted::Retained);
        assert_eq!(found, retained.map(container));
        assert!(reads < topics.len() / 2, "{reads} reads");
    });
}

#[test]
fn searches_find_the_same_containers_as_a_check_of_each_one() {
    let mut rng = StdRng::seed_from_u64(banyan_testkit::form::seed());
    let nested =
        (0..250).flat_map(|n| [format!("a/{n}"), format!("ab/{n}"), format!("a/{n}/x"), format!("t{n}")]);
    let topics: Vec<_> = ["a", "ab"].map(String::from).into_iter().chain(nested).collect();
    let containers: Vec<_> = topics.iter().map(|topic| container(topic)).collect();
    with_store(|store| {
        let mut shard = start(store, &topics);
        for round in 0..banyan_testkit::form::size(120, 1_200) {
            shard.at.0 += 10;
            for topic in topics[2..].sample(&mut rng, 3).collect::<Vec<_>>() {
                match rng.random_range(0..10) {
                    0..3 => shard.apply([delete(&container(topic))]),
                    kind => shard.apply([create_topic(topic), publish(topic, kind == 3)]),
                };
            }
            match round % 100 {
                40 => drop(shard.apply([delete(&container("a"))])),
                50 => {
                    shard.finish();
                    shard.apply(topics.iter().map(|topic| create_topic(topic)));
                }
                _ if round == 20 => shard.split_and_merge(store),
                _ => drop(shard.step(100)),
            }
            let filter = ["#", "+", "a/#", "ab/#", "a/+", "ab/+", "+/+", "a/+/x"].choose(&mut rng).unwrap();
            let since = Timestamp(shard.at.0 - rng.random_range(0..50));
            let wanted = if rng.random() { Wanted::Retained } else { Wanted::After(since) };
            let pattern = pattern(filter);
            let mut expected = containers.clone();
            expected.retain(|one| {
                address::matches(&pattern, &address::of(one).unwrap()) && has_message(&shard, one, wanted)
            });
            expected.sort();
            assert_eq!(search(&shard, filter, wanted).0, expected, "round {round}: {filter}, {wanted:?}");
        }
    });
}

#[test]
fn a_search_just_before_a_commit_does_not_hide_the_committed_messages() {
    with_store(|store| {
        let topics: Vec<_> = (0..300).map(|number| format!("t{number}")).collect();
        let shard = start(store, &topics);
        let entries: Vec<_> = topics.iter().map(|topic| shard.entry(publish(topic, true))).collect();
        let mut batch = Batch::default();
        shard.replica.replica().apply(&entries, &mut batch).unwrap();
        assert_eq!(search(&shard, "#", Wanted::Retained).0, []);
        shard.state.commit(batch);
        shard.replica.replica().applied();
        assert_eq!(search(&shard, "#", Wanted::Retained).0.len(), topics.len());
    });
}

#[test]
fn summaries_stay_within_the_budget_and_the_first_ones_remain() {
    const LIMIT: usize = 100_000;
    let budget = Arc::new(CacheBudget::default());
    budget.set_bytes_max(LIMIT);
    let cache = budget.new_cache();
    let key = |number: u32| number.to_be_bytes().to_vec();
    for number in 0..2_000 {
        let summary = RangeSummary { after: key(number), newest: None, has_retained: None };
        cache.offer(Levels::All, key(number + 1), summary);
        budget.enforce();
    }
    assert!((LIMIT / 2..=LIMIT).contains(&budget.bytes()), "{}", budget.bytes());
    assert!(cache.skip(Levels::All, &key(0), &|_| true) > Some(key(300)));
    drop(cache);
    assert_eq!(budget.bytes(), 0);
}

/// Returns a shard in which each topic has one earlier message that is not retained.
fn start(store: &Store, topics: &[String]) -> TestShard {
    let mut shard = TestShard::with_steps(store);
    shard.apply([create(&applications()[1], ResourceType::Application, Vec::new())]);
    shard.apply(topics.iter().flat_map(|topic| [create_topic(topic), publish(topic, false)]));
    shard.at.0 += 1_000;
    shard
}

/// Converts a topic or a filter of the application that a split moves.
fn pattern(filter: &str) -> String {
    let levels = filter.replace('+', address::ONE).replace('#', address::REST);
    address::join(applications()[1].segments().iter().map(String::as_str).chain(levels.split('/')))
}

fn container(topic: &str) -> Path {
    address::path(&pattern(topic))
}

fn create_topic(topic: &str) -> Operation {
    create(&container(topic), ResourceType::Container, Vec::new())
}

fn publish(topic: &str, is_retained: bool) -> Operation {
    let mut operation = instance(&container(topic), None, 1, Vec::new());
    if let Operation::CreateInstance { readings, .. } = &mut operation {
        *readings = is_retained.then_some(NewReadings { span: None, once: false, is_retained });
    }
    operation
}

fn has_message(shard: &TestShard, container: &Path, wanted: Wanted) -> bool {
    let view = shard.replica.view();
    let scl = scl();
    let tree = Tree::new(&view, &scl);
    tree.instances(container).unwrap().is_some_and(|state| match wanted {
        Wanted::Retained => envelope::retained(&view, container, state.next).unwrap().is_some(),
        Wanted::After(time) => {
            let latest = tree.instance(container, state.latest).unwrap();
            latest.is_some_and(|latest| envelope::order(&latest) > envelope::order_at(time))
        }
    })
}

/// Returns the containers that a search finds, and the number of records that it reads.
fn search(shard: &TestShard, filter: &str, wanted: Wanted) -> (Vec<Path>, usize) {
    let after = match wanted {
        Wanted::Retained => 0,
        Wanted::After(time) => envelope::order_at(time),
    };
    let query = Query {
        slots: Slots::ALL,
        patterns: vec![(pattern(filter), [(Slots::ALL, after)].into_iter().collect())],
        until: u64::MAX,
        is_retained: matches!(wanted, Wanted::Retained),
        ahead_until: None,
    };
    let counting = CountingView { view: shard.replica.view(), reads: Cell::new(0) };
    let mut walk = Walk::new(&query);
    let mut found = Vec::new();
    while !walk.is_done() {
        let sources = walk.step(&counting, counting.view.summaries(), &scl(), &query).unwrap();
        found.extend(sources.into_iter().map(|source| source.container));
    }
    found.sort();
    (found, counting.reads.get())
}

struct CountingView<'a> {
    view: View<'a>,
    reads: Cell<usize>,
}

impl TreeView for CountingView<'_> {
    type Error = ViewError;

    fn get(&self, key: &Key) -> Result<Option<Record>, ViewError> {
        self.reads.update(|reads| reads + 1);
        self.view.get(key)
    }

    fn scan(
        &self,
        range: &Range,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], Record) -> ControlFlow<()>,
    ) -> Result<(), ViewError> {
        self.view.scan(range, reverse, &mut |key, record| {
            self.reads.update(|reads| reads + 1);
            visit(key, record)
        })
    }

    fn corrupt(&self, key: &[u8]) -> ViewError {
        self.view.corrupt(key)
    }
}
