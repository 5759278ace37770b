//! Measures the creation of a contentInstance in the state machine. The cost must not depend on the number of instances
//! in the container.
#![allow(clippy::unwrap_used, missing_docs)]

use banyan_model::{
    Command, Content, Entity, Operation, Path, Representation, RequestId, ResourceType, Scl, Timestamp,
    Value,
    apply::{Change, apply},
    key::Key,
    memory::Memory,
    record::{Instance, InstancesState, Record, Resource, instance_id},
    value::ContentForm,
};
use divan::{Bencher, black_box};

const CONTENT: &[u8] = &[b'x'; 256];
/// Numbers of instances in the container.
const COUNTS: [u64; 3] = [10, 10_000, 1_000_000];

fn content() -> Content {
    Content { content_type: Some("text/plain".into()), bytes: CONTENT.into(), form: ContentForm::Text }
}

/// Returns a container with `count` instances. If `is_full` is set, `count` is also its limit.
fn filled(container: &Path, count: u64, is_full: bool) -> Memory {
    let mut memory = Memory::default();
    let mut put = |key, record| memory.write(vec![Change::Put { key, record, new: true }]);
    let mut representation = Representation::new(ResourceType::Container);
    if is_full {
        representation.set("maxNrOfInstances", Value::Long(i64::try_from(count).unwrap()));
    }
    let resource = Resource {
        path: container.clone(),
        representation,
        creator: "/m2m".into(),
        version: 1,
        subscriptions: 0,
        notify_media: Default::default(),
    };
    put(Key::resource(container), Record::Resource(resource));
    for sequence in 1..=count {
        let instance = Instance {
            extras: Vec::new(),
            id: instance_id(sequence),
            sequence,
            creation_time: Timestamp(1),
            last_modified_time: Timestamp(1),
            delay_tolerance: None,
            search_strings: Vec::new(),
            content_types: vec!["text/plain".into()],
            content_size: 256,
            content: content(),
            span: None,
            behind: None,
            is_retained: false,
        };
        put(Key::instance(container, sequence), Record::Instance(instance));
    }
    let state = InstancesState {
        count,
        bytes: count * 256,
        next: count + 1,
        oldest: 1,
        latest: count,
        ..InstancesState::default()
    };
    put(Key::instances(container), Record::Instances(state));
    memory
}

fn create_instance(bencher: Bencher<'_, '_>, count: u64, is_full: bool) {
    let scl =
        Scl { id: "nscl".into(), base: "/m2m".into(), authorities: Vec::new(), founded_at: Timestamp(1) };
    let container = Path::parse("applications/a/containers/c").unwrap();
    let mut representation = Representation::new(ResourceType::ContentInstance);
    representation.set("content", Value::Content(content()));
    let memory = filled(&container, count, is_full);
    let command = Command {
        id: RequestId { session: 1, sequence: 1, acked_below: 1 },
        at: Timestamp(2),
        entity: Entity("/m2m/applications/a".into()),
        operation: Operation::CreateInstance { container, id: None, representation, readings: None },
        hops: 0,
        trace: None,
    };
    bencher.bench_local(|| apply(black_box(&memory), &scl, Timestamp(2), black_box(&command)).unwrap());
}

#[divan::bench(args = COUNTS)]
fn create_instance_in_an_unlimited_container(bencher: Bencher<'_, '_>, count: u64) {
    create_instance(bencher, count, false);
}

#[divan::bench(args = COUNTS)]
fn create_instance_in_a_full_container(bencher: Bencher<'_, '_>, count: u64) {
    create_instance(bencher, count, true);
}

fn main() {
    divan::main();
}
