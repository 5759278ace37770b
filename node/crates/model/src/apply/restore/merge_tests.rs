//! A container that a restore has merged must behave like one that never lost its instances.

use super::{
    insert::{Standing, insert, standing},
    renumber::{first_renumbering, renumber},
};
use crate::{
    Content, Path, RequestId, ResourceType, ResponsePrimitive, StatusCode, Timestamp, Value,
    apply::{Journal, NewMessage, Transaction, redate::read},
    fixture::{path, put, scl, tree},
    key::{Key, Range},
    late,
    memory::Memory,
    readings::MeasuredSpan,
    record::{Instance, Record},
    repetition,
    tree::Tree,
    value::ContentForm,
};

const NOW: i64 = 9_000_000;

fn container() -> Path {
    path("applications/a/containers/merged")
}

fn created(attributes: &[(&'static str, Value)]) -> Memory {
    let mut memory = tree();
    put(&mut memory, "applications/a/containers/merged", ResourceType::Container, attributes);
    memory
}

fn entry<T>(memory: &mut Memory, at: i64, step: impl FnOnce(&mut Transaction<'_, Memory>) -> T) -> T {
    let scl = scl();
    let mut journal = Journal::default();
    let mut transaction = Transaction::unordered(&*memory, &scl, Timestamp(at), &journal);
    let result = step(&mut transaction);
    let outcome =
        transaction.finish(RequestId::default(), ResponsePrimitive::status(StatusCode::Ok), &mut journal);
    memory.write(outcome.unwrap().changes);
    result
}

/// The content is the time of arrival.
fn append(memory: &mut Memory, at: i64, measured: Option<i64>) {
    let mut message = NewMessage::new(Content {
        content_type: None,
        bytes: at.to_string().into(),
        form: ContentForm::Text,
    });
    message.span = measured.map(|time| MeasuredSpan::at(Timestamp(time)));
    entry(memory, at, |transaction| transaction.append(&container(), message).unwrap().unwrap());
}

fn instances(memory: &Memory) -> Vec<Instance> {
    read(memory, &Range::instances(&container(), 0, u64::MAX), false, usize::MAX).unwrap()
}

fn arrivals(memory: &Memory) -> Vec<i64> {
    instances(memory).iter().map(|one| str::from_utf8(&one.content.bytes).unwrap().parse().unwrap()).collect()
}

/// Merges as a leader does, and calls `between` after each entry. Returns the number of inserted instances.
fn merge(running: &mut Memory, earlier: &Memory, mut between: impl FnMut(&mut Memory)) -> u64 {
    let scl = scl();
    let mut count = 0;
    for instance in instances(earlier).into_iter().rev() {
        let tree = Tree::new(&*running, &scl);
        let mut next = match standing(&tree, &container(), &instance).unwrap() {
            Standing::Older => first_renumbering(&tree, &container(), &instance, None).unwrap(),
            Standing::Vacant => None,
            Standing::Present | Standing::Displaced => continue,
        };
        while let Some(step) = next.filter(|step| step.below != Some(0)) {
            next = Some(
                entry(running, NOW, |transaction| renumber(transaction, &container(), step))
                    .unwrap()
                    .unwrap(),
            );
            check(running);
            between(running);
        }
        count += entry(running, NOW, |transaction| insert(transaction, &container(), vec![instance]))
            .unwrap()
            .count;
        check(running);
    }
    count
}

/// Checks the counters, and that a search by time finds every instance.
fn check(memory: &Memory) {
    let scl = scl();
    let tree = Tree::new(memory, &scl);
    let all = instances(memory);
    let state = tree.instances(&container()).unwrap().unwrap();
    let bytes: u64 = all.iter().map(|one| one.content_size).sum();
    assert_eq!((state.count, state.bytes), (all.len() as u64, bytes));
    assert_eq!((state.oldest, state.latest), (all[0].sequence, all[all.len() - 1].sequence));
    assert!(state.next > state.latest && all.is_sorted_by_key(Instance::newest_reading));
    for instance in &all {
        assert_eq!(instance.id, crate::record::instance_id(instance.sequence));
        if let Some(span) = instance.span {
            let found = repetition::newest(&tree, &container(), span, &instance.content).unwrap();
            assert_eq!(found.as_ref(), Some(instance));
        }
    }
    let is_late = |key: &Key, record: &Record| {
        key.bytes.starts_with(&late_prefix()) && late::read(&key.bytes, record).is_some()
    };
    let indexed = memory.records.iter().filter(|(key, record)| is_late(key, record)).count();
    assert_eq!(indexed, all.iter().filter(|one| one.behind.is_some()).count());
}

fn late_prefix() -> Vec<u8> {
    let group = crate::late_group::LateGroup::of(MeasuredSpan::at(Timestamp(0)));
    let Range { from, to, .. } = Range::late(&container(), group, Timestamp(i64::MIN), Timestamp(i64::MAX));
    from.iter().zip(to).take_while(|(one, other)| **one == *other).map(|(one, _)| *one).collect()
}

#[test]
fn a_container_that_was_created_again_gets_its_instances_back_in_any_order_of_measurement() {
    // Without a time, before all others, between them, and after the arrival of all.
    let times = [None, Some(1_500_000), Some(2_000_001), Some(2_500_000), Some(8_000_000)];
    for case in 0..times.len().pow(4) {
        let time = |position: u32| times[case / times.len().pow(position) % times.len()];
        let (mut earlier, mut running) = (created(&[]), created(&[]));
        append(&mut earlier, 2_000_000, time(0));
        append(&mut earlier, 2_000_002, time(1));
        append(&mut running, 3_000_000, time(2));
        append(&mut running, 3_000_002, time(3));
        assert_eq!(merge(&mut running, &earlier, |_| ()), 2, "case {case}");
        assert_eq!(merge(&mut running, &earlier, |_| ()), 0, "case {case}");
        append(&mut running, NOW + 10, Some(2_400_000));
        append(&mut running, NOW + 20, None);
        check(&running);
        assert_eq!(arrivals(&running), [2_000_000, 2_000_002, 3_000_000, 3_000_002, NOW + 10, NOW + 20]);
    }
}

#[test]
fn a_client_appends_between_the_steps_of_a_renumbering() {
    let (mut earlier, mut running) = (created(&[]), created(&[]));
    let mut expected: Vec<i64> = (2_000_000..2_000_003).chain(3_000_000..3_002_100).collect();
    for at in &expected {
        append(if *at < 3_000_000 { &mut earlier } else { &mut running }, *at, None);
    }
    let mut at = NOW;
    merge(&mut running, &earlier, |memory| {
        at += 10;
        append(memory, at, None);
        expected.push(at);
    });
    assert_eq!((arrivals(&running), at), (expected, NOW + 30));
}

#[test]
fn a_restore_fills_the_room_that_the_limits_leave_and_evicts_nothing() {
    let mut earlier = created(&[]);
    (2_000_000..2_000_005).for_each(|at| append(&mut earlier, at, None));
    let mut running = created(&[("maxNrOfInstances", Value::Long(3))]);
    append(&mut running, 3_000_000, None);
    assert_eq!(merge(&mut running, &earlier, |_| ()), 2);
    assert_eq!(arrivals(&running), [2_000_003, 2_000_004, 3_000_000]);
}
