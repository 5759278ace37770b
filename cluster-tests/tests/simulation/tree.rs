//! The clients' requests to the tree, and the stored result.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use banyan_model::key::Key;
use banyan_model::path::Slot;
use banyan_model::placement::{NodeId, Shard, ShardId};
use banyan_model::primitive::{Conditions, NotifyMedia};
use banyan_model::record::Record;
use banyan_model::value::ContentForm;
use banyan_model::{
    Command, Content, Entity, Operation, Path, Representation, RequestId, ResourceType, Scl, Timestamp, Value,
};
use banyan_proto::convert;
use banyan_raft::Replica;
use banyan_storage::GroupState;
use bytes::Bytes;

pub(crate) const GROUP: u64 = 1;
pub(crate) const NODES: [NodeId; 3] = [NodeId(11), NodeId(22), NodeId(33)];
pub(crate) const REGISTERS: [&str; 2] = ["r0", "r1"];
/// Container that keeps all instances.
pub(crate) const LOG: &str = "log";
/// Container that keeps only the newest instances.
pub(crate) const RING: &str = "ring";
pub(crate) const RING_INSTANCES: i64 = 5;

/// Attribute that holds a register's value.
const VALUE: &str = "searchStrings";
/// Length in bytes of the physical key prefix that precedes the model's key.
const PREFIX_BYTES: usize = 9;

pub(crate) fn scl() -> Arc<Scl> {
    let id = "nscl".to_owned();
    let base = "/m2m".to_owned();
    Arc::new(Scl { id, base, authorities: Vec::new(), founded_at: Timestamp(1) })
}

/// Returns a shard with all slots.
pub(crate) fn shard() -> Shard {
    Shard::founded(ShardId(GROUP), Slot(0), Slot(u64::MAX), NODES.to_vec())
}

fn path(text: &str) -> Path {
    Path::parse(text).expect("a valid path")
}

pub(crate) fn register(name: &str) -> Path {
    path(&format!("/applications/{name}"))
}

fn container(name: &str) -> Path {
    path(&format!("/applications/r0/containers/{name}"))
}

/// Returns the operations that create the initial resources.
pub(crate) fn foundation() -> Vec<Operation> {
    let create = |path: Path, representation| Operation::Create {
        path,
        representation,
        notify_media: NotifyMedia::Xml,
    };
    let mut operations: Vec<Operation> = REGISTERS
        .iter()
        .map(|name| create(register(name), Representation::new(ResourceType::Application)))
        .collect();
    for (name, instances_max) in [(LOG, 1_000_000), (RING, RING_INSTANCES)] {
        let mut representation = Representation::new(ResourceType::Container);
        representation.set("maxNrOfInstances", Value::Long(instances_max));
        operations.push(create(container(name), representation));
    }
    operations
}

pub(crate) fn create_instance(name: &str, content: &str) -> Operation {
    let mut representation = Representation::new(ResourceType::ContentInstance);
    let content = Content {
        content_type: Some("text/plain".to_owned()),
        bytes: content.to_owned().into(),
        form: ContentForm::Text,
    };
    representation.set("content", Value::Content(content));
    Operation::CreateInstance { container: container(name), id: None, representation, readings: None }
}

pub(crate) fn write_register(name: &str, value: &str) -> Operation {
    Operation::UpdateAttribute {
        path: register(name),
        attribute: VALUE,
        value: Value::List(vec![value.to_owned()]),
        conditions: Conditions::default(),
    }
}

/// Returns the value of a register from its representation.
pub(crate) fn value_of(register: &Representation) -> Option<String> {
    match register.get(VALUE) {
        Some(Value::List(values)) => values.first().cloned(),
        _ => None,
    }
}

pub(crate) fn command(id: RequestId, at_ms: u64, operation: Operation) -> Bytes {
    let at = Timestamp(1_000_000 + i64::try_from(at_ms).expect("a run is short"));
    let entity = Entity("/m2m/applications/r0".to_owned());
    convert::command_to_bytes(&Command { id, at, hops: 0, trace: None, entity, operation })
}

/// Stored content of a replica.
pub(crate) struct ReplicaContent {
    /// All keys with their values, except Raft's own.
    pub(crate) rows: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Sequence number and content of each container's instances, in order.
    pub(crate) instances: BTreeMap<&'static str, Vec<(u64, String)>>,
}

impl ReplicaContent {
    pub(crate) fn of(state: &GroupState, replica: &dyn Replica) -> ReplicaContent {
        let mut rows = BTreeMap::new();
        for (from, to) in replica.ranges() {
            let collected = state.view().scan(&from, &to, false, &mut |key, value| {
                rows.insert(key.to_vec(), value.to_vec());
                ControlFlow::Continue(())
            });
            collected.expect("the disk is readable");
        }
        let instances = [LOG, RING].map(|name| (name, instances(&rows, &container(name)))).into();
        ReplicaContent { rows, instances }
    }
}

fn instances(rows: &BTreeMap<Vec<u8>, Vec<u8>>, container: &Path) -> Vec<(u64, String)> {
    let first = Key::instance(container, 0).bytes;
    // The key ends with the eight-byte sequence number, after the container.
    let prefix = &first[..first.len() - 8];
    let of_container = rows.iter().filter(|(key, _)| key[PREFIX_BYTES..].starts_with(prefix));
    let decoded = of_container.filter_map(|(_, value)| {
        match convert::record_from_bytes(Bytes::copy_from_slice(value)).expect("a record") {
            Record::Instance(instance) => {
                Some((instance.sequence, String::from_utf8_lossy(&instance.content.bytes).into_owned()))
            }
            _ => None,
        }
    });
    decoded.collect()
}
