//! Compares a shard that shares the bodies of its outbox entries with one that copies them, as release 0.4.0 does.

use super::*;
use banyan_model::{
    internal::{load_body, payload_size},
    outbox::OutboxEntry,
};

const LARGE_BYTES: usize = 70_000;
/// The number of kinds that [`subscribe`] knows.
const KINDS: usize = 7;

fn container(application: &Path) -> Path {
    application.child("containers").child("c")
}

fn create_container(application: &Path) -> Operation {
    create(&container(application), ResourceType::Container, vec![("maxNrOfInstances", Value::Long(1))])
}

fn subscribe(container: &Path, number: usize) -> Operation {
    let uri = "http://127.0.0.1:9/".to_owned();
    let accessor = |text: &str| {
        let fields = vec![("attributeAccessor", Value::Text(text.to_owned()))];
        ("filterCriteria", Value::Struct(Struct { name: "FilterCriteriaType", fields }))
    };
    let contact = ("contact", Value::Text(uri.clone()));
    let targets = (extra::TARGETS, Value::References(vec![NamedReference { id: uri.clone(), uri }]));
    let events = (extra::EVENTS, Value::Long(1 << 3));
    let attributes = match number % KINDS {
        0 => vec![contact],
        1 => vec![contact, accessor("latest")],
        2 => vec![contact, accessor("latest/content")],
        3 => vec![contact, accessor("latest"), ("minimalTimeBetweenNotifications", Value::Long(5))],
        4 => vec![targets, events],
        5 => vec![targets, events, ("ln", Value::Bool(true))],
        _ => vec![targets, events, (extra::RELEASE, Value::Long(4)), (extra::BATCH_SIZE, Value::Long(50))],
    };
    create(&subscription(container, number), ResourceType::Subscription, attributes)
}

fn subscription(container: &Path, number: usize) -> Path {
    let watched = if number % KINDS < 4 { container.child("contentInstances") } else { container.clone() };
    watched.child("subscriptions").child(format!("s{number}"))
}

/// Returns the outbox as the dispatcher gets it.
fn loaded(shard: &TestShard) -> Vec<OutboxEntry> {
    let load = |(_, record)| {
        let Record::Outbox(mut entry) = record else { panic!("{record:?}") };
        load_body(&shard.replica.view(), &mut entry).unwrap();
        entry
    };
    let entries = shard.records(*b"o", false).into_iter().map(load);
    entries.filter(|entry| entry.queue.root_collection().is_none()).collect()
}

fn acknowledge(entry: &OutboxEntry) -> Operation {
    Operation::Acknowledge { queue: entry.queue.clone(), up_to: entry.sequence }
}

/// Notifies many subscribers of a large value, and returns how many copies of it the outbox stores.
fn stored_copies(mut shard: TestShard) -> usize {
    let [application, _] = applications();
    let container = container(&application);
    shard
        .apply([create(&application, ResourceType::Application, Vec::new()), create_container(&application)]);
    shard.apply((0..10 * KINDS).map(|number| subscribe(&container, number)));
    shard.apply([instance(&container, None, LARGE_BYTES, Vec::new())]);
    let is_large = |entry: &OutboxEntry| payload_size(&entry.message) >= LARGE_BYTES;
    assert_eq!(loaded(&shard).into_iter().filter(is_large).count(), 10 * KINDS);
    let records = shard.records(*b"oQ", false);
    records.iter().filter(|(_, record)| matches!(record, Record::Outbox(entry) if is_large(entry))).count()
}

#[test]
fn a_large_value_is_stored_once_for_each_form_of_notification() {
    with_store(|store| assert_eq!(stored_copies(TestShard::with_steps(store)), 4));
    with_store(|store| assert_eq!(stored_copies(TestShard::start(store, OLD, Timestamp(1_000))), 10 * KINDS));
}

#[test]
fn closing_a_batch_keeps_its_shared_body() {
    with_store(|store| {
        let mut shard = TestShard::with_steps(store);
        let [application, _] = applications();
        let container = container(&application);
        let batching = [KINDS - 1, 2 * KINDS - 1];
        shard.apply([
            create(&application, ResourceType::Application, Vec::new()),
            create_container(&application),
        ]);
        shard.apply(batching.map(|number| subscribe(&container, number)));
        shard.apply([instance(&container, None, LARGE_BYTES, Vec::new())]);
        let bodies = shard.records(*b"Q", false);
        assert_eq!(bodies.len(), 1);
        shard.apply([delete(&container)]);
        assert!(shard.records(*b"Q", false) == bodies, "the body was stored again");
        assert_eq!(
            loaded(&shard).iter().filter(|entry| payload_size(&entry.message) >= LARGE_BYTES).count(),
            2
        );
    });
}

#[test]
fn shared_bodies_equal_copies_and_are_deleted_with_their_last_entry() {
    for seed in 0..3 {
        with_store(|store| with_store(|oracle| compare(store, oracle, seed)));
    }
}

fn compare(store: &Store, oracle: &Store, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut shard = TestShard::with_steps(store);
    let mut oracle = TestShard::start(oracle, OLD, Timestamp(1_000));
    let mut operations: Vec<Operation> = Vec::new();
    for application in applications() {
        operations.extend([
            create(&application, ResourceType::Application, Vec::new()),
            create_container(&application),
        ]);
        operations.extend((0..KINDS).map(|number| subscribe(&container(&application), number)));
    }
    let mut shared_max = 0;
    for round in 0..40 {
        assert_eq!(shard.apply(operations.clone()), oracle.apply(operations));
        if round == 20 {
            shard.split_and_merge(store);
        }
        let entries = loaded(&oracle);
        assert!(loaded(&shard) == entries, "seed {seed}, round {round}");
        shared_max = shared_max.max(shard.records(*b"P", false).len());
        shard.at.0 += 1_000;
        oracle.at = shard.at;
        operations = (0..5).map(|_| random_operation(&mut rng, &entries)).collect();
    }
    assert!(shared_max > 10, "only {shared_max} bodies were shared");
    shard.apply(loaded(&shard).iter().map(acknowledge));
    assert_eq!(shard.records(*b"OPQR", false).len(), 0, "seed {seed}");
}

fn random_operation(rng: &mut StdRng, entries: &[OutboxEntry]) -> Operation {
    let application = &applications()[rng.random_range(0..2)];
    let container = container(application);
    let number = rng.random_range(0..2 * KINDS);
    match rng.random_range(0..50) {
        0 => delete(&container),
        1..5 => create_container(application),
        5..9 => delete(&subscription(&container, number)),
        9..20 => subscribe(&container, number),
        20..38 if !entries.is_empty() => acknowledge(&entries[rng.random_range(0..entries.len())]),
        _ => instance(&container, None, rng.random_range(0..LARGE_BYTES), Vec::new()),
    }
}
