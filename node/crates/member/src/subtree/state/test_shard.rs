//! A shard's replica on a real store, which tests drive entry by entry.

#![allow(clippy::unwrap_used)]

use super::{
    split_state::tests::{AT, NEW, OLD, enable_stepped_deletion, part},
    territory::Territory,
};
use crate::subtree::simulation::SimulatedReplica;
use banyan_model::{
    Command, Content, Entity, Operation, Path, Representation, RequestId, ResourceType, Scl, StatusCode,
    Timestamp, Value,
    internal::deletion,
    name_index::{NameHash, NameSet},
    path::Slot,
    placement::{MergeStepKind, Shard, ShardId},
    primitive::{Conditions, NotifyMedia},
    value::ContentForm,
};
use banyan_proto::{convert, internal::deletion::step_to_bytes, v1};
use banyan_storage::{Batch, GroupId, GroupState, Store};
use bytes::Bytes;
use std::sync::Arc;

pub(super) fn scl() -> Scl {
    Scl { id: "nscl".to_owned(), base: "/m2m".to_owned(), authorities: Vec::new(), founded_at: Timestamp(1) }
}

/// Returns an application in each half of the slots.
pub(super) fn applications() -> [Path; 2] {
    let all = || (0..100).map(|number| Path::parse(&format!("/applications/a{number}")).unwrap());
    [true, false].map(|is_lower| all().find(|path| (path.slot() < AT) == is_lower).unwrap())
}

pub(super) fn with_store(test: impl FnOnce(&Store)) {
    let directory = tempfile::tempdir().unwrap();
    test(&Store::open(&directory.path().join("data"), Default::default()).unwrap());
}

pub(super) struct TestShard {
    pub(super) replica: SimulatedReplica,
    pub(super) state: GroupState,
    pub(super) at: Timestamp,
    /// The largest number of changes in a batch so far.
    pub(super) changes_max: usize,
}

impl TestShard {
    pub(super) fn start(store: &Store, id: ShardId, at: Timestamp) -> TestShard {
        let state = store.state(GroupId(id.0));
        let shard = Shard::founded(id, Slot(0), Slot(u64::MAX), Vec::new());
        TestShard {
            replica: SimulatedReplica::new(shard, Arc::new(scl()), state.clone()),
            state,
            at,
            changes_max: 0,
        }
    }

    pub(super) fn with_steps(store: &Store) -> TestShard {
        let mut shard = TestShard::start(store, OLD, Timestamp(1_000));
        shard.apply([Operation::Expire]);
        shard.enable_steps();
        shard
    }

    /// Enables the feature in a running replica, as its Raft group does.
    pub(super) fn enable_steps(&mut self) {
        enable_stepped_deletion(&self.state);
        self.replica.replica().applied();
    }

    pub(super) fn commit(&mut self, entries: &[Bytes]) -> Vec<Bytes> {
        let mut batch = Batch::default();
        let replies = self.replica.replica().apply(entries, &mut batch).unwrap();
        self.changes_max = self.changes_max.max(batch.len());
        self.state.commit(batch);
        self.replica.replica().applied();
        replies
    }

    pub(super) fn entry(&self, operation: Operation) -> Bytes {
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
    pub(super) fn apply(&mut self, operations: impl IntoIterator<Item = Operation>) -> Vec<StatusCode> {
        let entries: Vec<_> = operations.into_iter().map(|operation| self.entry(operation)).collect();
        self.commit(&entries).into_iter().map(status).collect()
    }

    pub(super) fn step_entry(&self, path: &Path, records_max: u32) -> Bytes {
        step_to_bytes(v1::DeletionStep { at_ms: self.at.0, path: Some(path.into()), records_max })
    }

    pub(super) fn pending(&self) -> Option<Path> {
        deletion::last_marked(&self.replica.view(), &deletion::markers(&Path::scl_base())).unwrap()
    }

    /// Returns false if no deletion is pending.
    pub(super) fn step(&mut self, records_max: u32) -> bool {
        self.pending().map(|path| self.commit(&[self.step_entry(&path, records_max)])).is_some()
    }

    pub(super) fn finish(&mut self) {
        assert!((0..10_000).any(|_| !self.step(100)), "the steps make no progress");
    }

    pub(super) fn territory(&self) -> Option<Territory> {
        Territory::read(OLD, &self.state.view()).unwrap()
    }

    /// Splits the shard and merges it again, with steps in both halves.
    pub(super) fn split_and_merge(&mut self, store: &Store) {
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
}

pub(super) fn status(reply: Bytes) -> StatusCode {
    convert::response_from_bytes(reply).unwrap().status
}

pub(super) type Attributes = Vec<(&'static str, Value)>;

pub(super) fn create(path: &Path, resource_type: ResourceType, attributes: Attributes) -> Operation {
    let representation = Representation { resource_type, attributes };
    Operation::Create { path: path.clone(), representation, notify_media: NotifyMedia::Xml }
}

pub(super) fn instance(
    container: &Path,
    id: Option<String>,
    size: usize,
    attributes: Attributes,
) -> Operation {
    let mut representation = Representation { resource_type: ResourceType::ContentInstance, attributes };
    let content = Content { content_type: None, bytes: vec![b'1'; size].into(), form: ContentForm::Text };
    representation.set("content", Value::Content(content));
    NameSet::from_iter([NameHash::of("power")]).mark(&mut representation);
    Operation::CreateInstance { container: container.clone(), id, representation, readings: None }
}

pub(super) fn delete(path: &Path) -> Operation {
    Operation::Delete { path: path.clone(), conditions: Conditions::default() }
}
