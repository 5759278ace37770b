//! Queries for readings in measurement order: compares the results with a full sort, and counts the records read.

use crate::{
    member_cost::Counted,
    support::{self, Shard, create, path, representation},
};
use banyan_model::{
    Body, Method, Operation, RequestPrimitive, ResourceType, StatusCode, Timestamp, TreeView,
    admit::admit,
    key::Key,
    late,
    primitive::Conditions,
    query,
    readings::{
        MeasuredSpan, NewReadings, ReadingsOrder, ReadingsPage, ReadingsPlace, ReadingsQuery, ReadingsRequest,
    },
    record::{Instance, instance_id},
    repetition,
    tree::Tree,
};
use proptest::prelude::*;
use std::{cell::Cell, cmp::Reverse, collections::BTreeSet};

const CONTAINER: &str = "containers/c";

#[derive(Clone, Debug)]
enum Step {
    /// An instance whose readings start `age` ms before the current time.
    Store {
        age: i64,
        length: i64,
        content: usize,
        once: bool,
    },
    /// An instance whose readings have no timestamps.
    Plain,
    /// Many old instances in a row.
    Import {
        age: i64,
        length: i64,
        count: i64,
    },
    Delete {
        sequence: u64,
    },
    Limit {
        count: u32,
        bytes: u32,
        age: u32,
    },
    Expire,
    Wait {
        ms: i64,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let length = || prop_oneof![Just(0), 1..20_i64, 1..400_i64];
    let step = prop_oneof![
        8 => (-5..60_i64, length(), 0..3_usize, any::<bool>())
            .prop_map(|(age, length, content, once)| Step::Store { age, length, content, once }),
        // Readings at the current time, so that many instances are on time.
        6 => (0..3_usize).prop_map(|content| Step::Store { age: 0, length: 0, content, once: true }),
        3 => Just(Step::Plain),
        1 => (0..900_i64, length(), 1..50_i64)
            .prop_map(|(age, length, count)| Step::Import { age, length, count }),
        3 => (1..60_u64).prop_map(|sequence| Step::Delete { sequence }),
        1 => (prop_oneof![Just(0), 1..40_u32], prop_oneof![Just(0), 5..60_u32], prop_oneof![Just(0), 1..500_u32])
            .prop_map(|(count, bytes, age)| Step::Limit { count, bytes, age }),
        1 => Just(Step::Expire),
        8 => (1..40_i64).prop_map(|ms| Step::Wait { ms }),
    ];
    prop::collection::vec(step, 1..60)
}

fn queries() -> impl Strategy<Value = Vec<ReadingsQuery>> {
    let time = || prop::option::of((800..2_500_i64).prop_map(Timestamp));
    let order = prop_oneof![Just(ReadingsOrder::OldestFirst), Just(ReadingsOrder::NewestFirst)];
    let query = (time(), time(), order, 0..6_u32, 0..9_u32).prop_map(
        |(since, until, order, instances_max, octets_max)| ReadingsQuery {
            since,
            until,
            order,
            after: None,
            instances_max,
            octets_max,
        },
    );
    prop::collection::vec(query, 8)
}

fn store(span: Option<MeasuredSpan>, content: &str, once: bool, at: Timestamp) -> Operation {
    let mut operation = support::instance(CONTAINER, None, content);
    if let Operation::CreateInstance { readings, .. } = &mut operation {
        *readings = span.map(|_| NewReadings { span, once, is_retained: false });
    }
    operation.order_instances(at);
    operation
}

impl Shard {
    /// Stores an instance, or checks that nothing changes if it is a duplicate.
    fn store(&mut self, span: Option<MeasuredSpan>, content: &str, once: bool) {
        let repeated = self.kept(&path(CONTAINER)).into_iter().find(|stored| {
            once && span.is_some() && stored.span == span && stored.content.bytes == content.as_bytes()
        });
        let outcome = self.apply(store(span, content, once, self.at));
        let Some(repeated) = repeated else {
            assert_eq!(outcome.response.status, StatusCode::Created, "{}", outcome.response.info);
            return;
        };
        assert_eq!(outcome.response.status, StatusCode::Ok);
        assert_eq!(outcome.changes, []);
        let address = outcome.response.resource_uri.expect("an address");
        assert!(address.ends_with(&repeated.id), "{address} is not {}", repeated.id);
    }

    fn run_step(&mut self, step: &Step) {
        match *step {
            Step::Store { age, length, content, once } => {
                let first = Timestamp(self.at.0 - age);
                let span = MeasuredSpan { first, last: Timestamp(first.0 + length) };
                self.store(Some(span), ["a", "bb", "ccc"][content], once);
            }
            Step::Plain => self.store(None, "plain", false),
            Step::Import { age, length, count } => {
                for number in 0..count {
                    let first = Timestamp(self.at.0 - age + number);
                    let span = MeasuredSpan { first, last: Timestamp(first.0 + length) };
                    self.store(Some(span), "old", true);
                }
            }
            Step::Delete { sequence } => {
                let id = instance_id(sequence);
                self.apply(support::delete(&format!("{CONTAINER}/contentInstances/{id}")));
            }
            Step::Limit { count, bytes, age } => {
                let limits = [count, bytes, age].map(|limit| limit.to_string());
                let names = ["maxNrOfInstances", "maxByteSize", "maxInstanceAge"];
                let attributes: Vec<_> = names.into_iter().zip(limits.iter().map(String::as_str)).collect();
                let representation = representation(ResourceType::Container, &attributes);
                let conditions = Conditions::default();
                self.apply(Operation::Update { path: path(CONTAINER), representation, conditions });
            }
            Step::Expire => _ = self.apply(Operation::Expire),
            Step::Wait { ms } => self.at.0 += ms,
        }
    }

    fn page(&self, view: &impl TreeView<Error = String>, query: &ReadingsQuery) -> ReadingsPage {
        let target = path(CONTAINER).child("readings");
        let mut request = RequestPrimitive::new(Method::Retrieve, target, support::issuer());
        request.readings = Some(ReadingsRequest::Read(query.clone()));
        let admission = admit(view, &self.scl, &request).unwrap().expect("readings");
        let response = query::retrieve(view, &self.scl, &request, &admission).unwrap();
        assert_eq!(response.status, StatusCode::Ok, "{}", response.info);
        let Body::Readings(page) = response.body else { panic!("{:?}", response.body) };
        page
    }

    /// Reads all pages and returns the sequences.
    fn read(&self, query: &ReadingsQuery) -> Vec<u64> {
        let mut query = query.clone();
        let mut sequences = Vec::new();
        loop {
            let page = self.page(&self.memory, &query);
            let octets = |count: usize| -> usize {
                page.instances.iter().take(count).map(|instance| instance.content.bytes.len()).sum()
            };
            let count = page.instances.len();
            assert!(query.instances_max == 0 || count <= query.instances_max as usize);
            assert!(count < 2 || query.octets_max == 0 || octets(count - 1) < query.octets_max as usize);
            assert!(count > 0 || page.next.is_none(), "only the last page can be empty");
            sequences.extend(page.instances.iter().map(|instance| instance.sequence));
            let Some(next) = page.next else { return sequences };
            query.after = Some(next);
        }
    }

    /// Returns the keys in the index of late instances.
    fn late_keys(&self) -> BTreeSet<Key> {
        let is_late = |key: &&Key| Key::late_place(&key.bytes).is_some();
        self.memory.records.keys().filter(is_late).cloned().collect()
    }
}

/// Sorts all instances, and returns the sequences of those that a query selects.
fn sorted(instances: &[Instance], query: &ReadingsQuery) -> Vec<u64> {
    let mut selected: Vec<(MeasuredSpan, u64)> = instances
        .iter()
        .map(|instance| (instance.measured(), instance.sequence))
        .filter(|(span, _)| {
            let is_empty = query.since.zip(query.until).is_some_and(|(since, until)| since >= until);
            !is_empty
                && query.since.is_none_or(|since| span.last >= since)
                && query.until.is_none_or(|until| span.first < until)
        })
        .collect();
    match query.order {
        ReadingsOrder::OldestFirst => selected.sort_by_key(|(span, sequence)| (span.first, *sequence)),
        ReadingsOrder::NewestFirst => {
            selected.sort_by_key(|(span, sequence)| Reverse((span.last, *sequence)))
        }
    }
    selected.into_iter().map(|(_, sequence)| sequence).collect()
}

fn container() -> Shard {
    let mut shard = Shard::default();
    shard.apply(create(CONTAINER, ResourceType::Container, &[]));
    shard
}

proptest! {
    #![proptest_config(ProptestConfig { cases: banyan_testkit::form::size(256, 2_000), ..ProptestConfig::default() })]

    #[test]
    fn pages_match_a_full_sort(steps in steps(), queries in queries()) {
        let mut shard = container();
        for step in &steps {
            shard.run_step(step);
        }
        let container = path(CONTAINER);
        let kept = shard.kept(&container);
        for query in &queries {
            prop_assert_eq!(shard.read(query), sorted(&kept, query), "{:?}", query);
        }
        let expected = kept.iter().filter_map(|one| late::entry(&container, one)).map(|(key, _)| key);
        prop_assert_eq!(shard.late_keys(), expected.collect::<BTreeSet<Key>>());
        shard.apply(support::delete(CONTAINER));
        prop_assert_eq!(shard.late_keys(), BTreeSet::new());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: banyan_testkit::form::size(24, 200), ..ProptestConfig::default() })]

    #[test]
    fn overlapping_instances_match_a_full_scan(steps in steps()) {
        let mut shard = container();
        for step in &steps {
            shard.run_step(step);
        }
        let container = path(CONTAINER);
        let kept = shard.kept(&container);
        let tree = Tree::new(&shard.memory, &shard.scl);
        for original in &kept {
            let Some(span) = original.span else { continue };
            let is_same = |one: &&Instance| one.span == original.span && one.content == original.content;
            let newest = repetition::newest(&tree, &container, span, &original.content).unwrap();
            prop_assert_eq!(newest.as_ref(), kept.iter().rfind(is_same));

            let found = repetition::overlapping(&tree, &container, original, u64::MAX).unwrap().unwrap();
            let overlaps = |one: &&Instance| {
                one.sequence > original.sequence && one.measured().first <= span.last && one.measured().last >= span.first
            };
            let expected: BTreeSet<u64> = kept.iter().filter(overlaps).map(|one| one.sequence).collect();
            prop_assert_eq!(found.iter().map(|one| one.sequence).collect::<BTreeSet<u64>>(), expected);
        }
    }
}

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;

/// Returns a container with one batch per day, sent at the end of that day. Two percent of the batches arrive three
/// days late.
fn days(count: i64) -> Shard {
    let mut shard = container();
    let content = "x".repeat(3_700);
    let mut days: Vec<i64> = (0..count).collect();
    days.sort_by_key(|day| if day % 50 == 7 { day + 3 } else { *day });
    for day in days {
        let first = Timestamp(day * DAY);
        let last = Timestamp(first.0 + 23 * HOUR);
        shard.at = Timestamp(shard.at.0.max(first.0 + DAY));
        shard.apply(store(Some(MeasuredSpan { first, last }), &content, true, shard.at));
    }
    shard
}

/// Returns the number of instances in the page and the number of records read.
fn cost(shard: &Shard, query: &ReadingsQuery) -> (usize, usize) {
    let view = Counted { memory: &shard.memory, records: Cell::new(0) };
    let page = shard.page(&view, query);
    println!("{} instances, {} records", page.instances.len(), view.records.get());
    (page.instances.len(), view.records.get())
}

#[test]
fn the_cost_of_a_page_depends_on_its_size_not_on_the_container_size() {
    let newest = ReadingsQuery {
        order: ReadingsOrder::NewestFirst,
        instances_max: 100,
        octets_max: 5_000,
        ..ReadingsQuery::default()
    };
    let week = |first: i64| ReadingsQuery {
        since: Some(Timestamp(first * DAY)),
        until: Some(Timestamp((first + 7) * DAY)),
        ..ReadingsQuery::default()
    };
    let few = days(500);
    let many = days(16_000);
    assert_eq!(cost(&few, &newest), cost(&many, &newest));
    let (instances, records) = cost(&many, &newest);
    assert_eq!(instances, 2);
    assert!(records < 12, "{records} records for the newest two of 16,000");
    // A binary search reads one instance for each power of two.
    for (shard, search) in [(&few, 9), (&many, 14)] {
        let (instances, records) = cost(shard, &week(303));
        assert_eq!(instances, 7);
        assert!(records <= search + 18, "{records} records for a week");
    }
}

#[test]
fn a_long_span_and_a_long_import_do_not_slow_others_down() {
    let mut shard = days(400);
    let end = shard.at;
    let year = MeasuredSpan { first: Timestamp(0), last: Timestamp(399 * DAY) };
    shard.apply(store(Some(year), "a whole year", true, end));
    for hour in 0..3_000 {
        let span = MeasuredSpan::at(Timestamp(hour * HOUR + 1));
        shard.apply(store(Some(span), "imported", true, end));
    }
    let newest =
        ReadingsQuery { order: ReadingsOrder::NewestFirst, instances_max: 5, ..ReadingsQuery::default() };
    let (instances, records) = cost(&shard, &newest);
    assert_eq!(instances, 5);
    assert!(records < 60, "{records} records for the newest five");
    let day = ReadingsQuery {
        since: Some(Timestamp(380 * DAY)),
        until: Some(Timestamp(381 * DAY)),
        ..ReadingsQuery::default()
    };
    let (instances, records) = cost(&shard, &day);
    assert_eq!(instances, 2, "the day and the year");
    assert!(records < 60, "{records} records for a day");
}

#[test]
fn a_container_without_readings_stores_no_reading_metadata() {
    let mut shard = container();
    for _ in 0..3 {
        shard.store(None, "21.5", false);
        shard.at.0 += 1;
    }
    let container = path(CONTAINER);
    let state = shard.instances(&container).expect("a container");
    assert_eq!((state.newest_reading, state.late.0), (None, 0));
    assert!(shard.kept(&container).iter().all(|one| (one.span, one.behind) == (None, None)));
    assert_eq!(shard.late_keys(), BTreeSet::new());
}

#[test]
fn a_longer_version_of_a_day_is_stored_and_an_equal_one_is_not() {
    let mut shard = container();
    let until = |hour: i64| MeasuredSpan { first: Timestamp(0), last: Timestamp(hour * HOUR) };
    for (span, content, status) in [
        (until(1), "1", StatusCode::Created),
        (until(2), "1 2", StatusCode::Created),
        (until(2), "1 2", StatusCode::Ok),
        (until(1), "1", StatusCode::Ok),
        (until(2), "1 3", StatusCode::Created),
    ] {
        let outcome = shard.apply(store(Some(span), content, true, shard.at));
        assert_eq!(outcome.response.status, status, "{content}");
    }
    let first = shard.page(&shard.memory, &ReadingsQuery { instances_max: 1, ..ReadingsQuery::default() });
    assert_eq!(first.next, Some(ReadingsPlace { time: Timestamp(0), sequence: 1 }));
    assert_eq!(shard.kept(&path(CONTAINER)).len(), 3);
}
