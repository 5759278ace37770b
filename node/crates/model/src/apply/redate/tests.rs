use super::*;
use crate::{
    Content, RequestId, ResourceType, ResponsePrimitive, StatusCode,
    apply::{Journal, NewMessage, next_due},
    fixture::{path, put, scl, tree},
    memory::Memory,
    query,
    readings::MeasuredSpan,
    time::XsdDuration,
    value::ContentForm,
};

const CONTAINER: &str = "applications/a/containers/ahead";
const NOW: i64 = 2_000_000;
const FUTURE: i64 = 9_000_000;
const AGE_MS: u32 = 50_000_000;

fn container() -> Memory {
    let mut memory = tree();
    let age = Value::Duration(XsdDuration { millis: AGE_MS.into(), ..XsdDuration::default() });
    put(&mut memory, CONTAINER, ResourceType::Container, &[("maxInstanceAge", age)]);
    memory
}

fn entry(memory: &mut Memory, at: i64, steps: impl FnOnce(&mut Transaction<'_, Memory>)) {
    let scl = scl();
    let mut journal = Journal::default();
    let mut transaction = Transaction::unordered(&*memory, &scl, Timestamp(at), &journal);
    steps(&mut transaction);
    let outcome =
        transaction.finish(RequestId::default(), ResponsePrimitive::status(StatusCode::Ok), &mut journal);
    memory.write(outcome.unwrap().changes);
}

fn append(memory: &mut Memory, at: i64, measured: Option<i64>) {
    let mut message =
        NewMessage::new(Content { content_type: None, bytes: "1".into(), form: ContentForm::Text });
    message.span = measured.map(|time| MeasuredSpan::at(Timestamp(time)));
    entry(memory, at, |transaction| _ = transaction.append(&path(CONTAINER), message).unwrap().unwrap());
}

/// Returns true if further steps are needed.
fn step(memory: &mut Memory) -> bool {
    entry(memory, NOW, |transaction| redate(transaction, &path(CONTAINER)).unwrap());
    is_being_redated(memory, &path(CONTAINER)).unwrap()
}

#[test]
fn a_repaired_container_equals_one_whose_instances_arrived_at_the_repair() {
    let [mut repaired, mut correct] = [FUTURE, NOW].map(|at| {
        let mut memory = container();
        append(&mut memory, NOW - 900, None);
        for measured in [Some(NOW - 500), None, Some(NOW - 400), Some(NOW + 100), None, Some(NOW + 200)] {
            append(&mut memory, at, measured);
        }
        memory
    });
    assert!(!step(&mut repaired));
    for memory in [&mut repaired, &mut correct] {
        append(memory, NOW + 300, None);
        let Some(Record::Instances(state)) = memory.records.get_mut(&Key::instances(&path(CONTAINER))) else {
            panic!("the container exists")
        };
        state.version = 0;
    }
    assert_eq!(repaired.records, correct.records);
}

#[test]
fn a_large_container_is_repaired_in_steps_while_it_receives_instances() {
    let mut memory = container();
    (0..=INSTANCES_MAX).for_each(|_| append(&mut memory, FUTURE, None));
    assert!(step(&mut memory));
    append(&mut memory, NOW, None);
    assert!(!step(&mut memory));
    let last = Timestamp(NOW + 999)..Timestamp(FUTURE);
    let page =
        query::window(&Tree::new(&memory, &scl()), &path(CONTAINER), &last, 0, Timestamp(NOW)).unwrap();
    let times: Vec<i64> = page.instances.iter().map(|instance| instance.creation_time.0 - NOW).collect();
    assert_eq!(times, [999, 1_000, 1_001]);
    assert_eq!(next_due(&memory).unwrap(), Some(Timestamp(NOW + i64::from(AGE_MS))));
}

#[test]
fn a_tombstone_from_the_future_ends_at_the_repair() {
    let mut memory = container();
    let container = Tree::new(&memory, &scl()).resource(&path(CONTAINER)).unwrap().unwrap();
    let tombstone =
        Tombstone { container, arrivals: Timestamp(5)..Timestamp(FUTURE), removed: Timestamp(FUTURE) };
    memory.records.insert(Tombstone::key(&path(CONTAINER)), tombstone.into_record());
    assert!(needs_redating(&Tree::new(&memory, &scl()), &path(CONTAINER), Timestamp(NOW)).unwrap());
    assert!(!step(&mut memory));
    let tombstone = Tombstone::at(&memory, &path(CONTAINER)).unwrap().unwrap();
    assert_eq!(next_due(&memory).unwrap(), Some(tombstone.expires()));
    assert_eq!((tombstone.arrivals, tombstone.removed), (Timestamp(5)..Timestamp(NOW + 1), Timestamp(NOW)));
}
