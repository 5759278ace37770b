//! The index of a container's reading names, and the tombstone that an indexed container leaves.

use crate::support::{self, Shard, create, path};
use banyan_model::{
    Operation, ResourceType, StatusCode, Timestamp,
    name_index::{self, NameHash, NameSet, NameTimes},
    readings::{MeasuredSpan, NewReadings},
    record::instance_id,
    tombstone::Tombstone,
};
use proptest::prelude::*;

const CONTAINER: &str = "containers/c";
const WEEK_MS: i64 = 7 * 86_400_000;

fn container(attributes: &[(&str, &str)]) -> Shard {
    let mut shard = Shard::default();
    shard.apply(create(CONTAINER, ResourceType::Container, attributes));
    shard
}

/// Stores an instance whose content lists its names. Returns the number of changed records.
fn store(shard: &mut Shard, names: &str, span: Option<(i64, i64)>, is_marked: bool) -> usize {
    let mut operation = support::instance(CONTAINER, None, names);
    operation.order_instances(shard.at);
    let Operation::CreateInstance { representation, readings, .. } = &mut operation else { unreachable!() };
    let span = span.map(|(first, last)| MeasuredSpan { first: Timestamp(first), last: Timestamp(last) });
    *readings = Some(NewReadings { span, once: false, is_retained: false });
    if is_marked {
        names.split_whitespace().map(NameHash::of).collect::<NameSet>().mark(representation);
    }
    let outcome = shard.apply(operation);
    assert_eq!(outcome.response.status, StatusCode::Created);
    outcome.changes.len()
}

fn times(shard: &Shard) -> NameTimes {
    name_index::times(&shard.tree(), &path(CONTAINER)).unwrap()
}

#[track_caller]
fn assert_no_time_is_too_early(shard: &Shard) {
    let times = times(shard);
    for instance in shard.kept(&path(CONTAINER)) {
        assert_eq!(instance.extras, []);
        for name in std::str::from_utf8(&instance.content.bytes).unwrap().split_whitespace() {
            let time = times.get(&NameHash::of(name)).max(times.get(&NameHash::UNKNOWN));
            assert!(time >= Some(&instance.measured().last), "{name} has {time:?}, but is in {instance:?}");
        }
    }
}

proptest! {
    #[test]
    fn no_reading_is_later_than_the_time_of_its_name(
        limit in 0..6_u32,
        unmarked in 0..4_usize,
        steps in prop::collection::vec(
            ("([a-d] ){0,2}", prop::option::of((-20..60_i64, 0..90_i64)), prop::bool::weighted(0.9), 0..30_u64),
            1..30,
        ),
    ) {
        let mut shard = container(&[("maxNrOfInstances", &limit.to_string())]);
        for (index, (names, span, is_marked, deleted)) in steps.into_iter().enumerate() {
            shard.at.0 += 30;
            let span = span.map(|(age, length)| (shard.at.0 - age, shard.at.0 - age + length));
            store(&mut shard, &names, span, is_marked && index >= unmarked);
            assert_no_time_is_too_early(&shard);
            shard.apply(support::delete(&format!("{CONTAINER}/contentInstances/{}", instance_id(deleted))));
        }
    }
}

#[test]
fn each_name_has_the_end_of_its_newest_instance_and_repeated_names_write_nothing() {
    let mut shard = container(&[]);
    let changes = [("battery power", 10), ("power", 20), ("power", 30), ("late", 2)]
        .map(|(names, first)| store(&mut shard, names, Some((first, first + 5)), true));
    assert_eq!(changes, [3, 3, 2, 4]);
    let expected = [("battery", 15), ("power", 35), ("late", 7)];
    assert_eq!(times(&shard), expected.map(|(name, time)| (NameHash::of(name), Timestamp(time))).into());
}

#[test]
fn names_beyond_the_limit_become_unknown() {
    let mut shard = container(&[]);
    for number in 1..=600 {
        store(&mut shard, &format!("n{number}"), Some((number, number)), true);
    }
    assert_eq!((times(&shard).len(), times(&shard)[&NameHash::UNKNOWN]), (513, Timestamp(88)));
    let wide: Vec<String> = (0..513).map(|number| format!("w{number}")).collect();
    store(&mut shard, &wide.join(" "), Some((700, 700)), true);
    assert_eq!(times(&shard)[&NameHash::UNKNOWN], Timestamp(700));
    assert_no_time_is_too_early(&shard);
}

#[test]
fn a_tombstone_covers_earlier_containers_and_expires_a_week_after_the_last_deletion() {
    let tombstone = |shard: &Shard| Tombstone::at(&shard.memory, &path(CONTAINER)).unwrap();
    let [mut indexed, mut released] = [true, false].map(|is_marked| {
        let mut shard = Shard::default();
        for _ in 0..2 {
            shard.apply(create(CONTAINER, ResourceType::Container, &[]));
            shard.at.0 += 100;
            store(&mut shard, "power", None, is_marked);
            shard.at.0 += 100;
            shard.apply(support::delete(CONTAINER));
        }
        shard.at.0 += WEEK_MS - 1;
        shard.apply(Operation::Expire);
        shard
    });
    assert_eq!(tombstone(&released), None, "older releases must compute the same state");
    let Tombstone { arrivals, removed, .. } = tombstone(&indexed).unwrap();
    assert_eq!((arrivals, removed), (Timestamp(1_000)..Timestamp(1_301), Timestamp(1_400)));
    for shard in [&mut indexed, &mut released] {
        shard.at.0 += 1;
        shard.apply(Operation::Expire);
    }
    assert_eq!(indexed.memory.records, released.memory.records);
}
