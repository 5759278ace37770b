//! Counts the allocations of one create: at the edge, for its log entry, and at a replica.

use std::sync::Arc;

use allocation_counter::measure;
use banyan::subtree::simulation::SimulatedReplica;
use banyan_codec::{Expect, Format, Limits, decode_content, encode_body};
use banyan_model::path::Slot;
use banyan_model::placement::{NodeId, Shard, ShardId};
use banyan_model::primitive::NotifyMedia;
use banyan_model::{
    Body, Command, Entity, Method, Operation, Path, Representation, RequestId, RequestPrimitive,
    ResourceType, Scl, Timestamp, Value,
};
use banyan_proto::convert;
use banyan_raft::Replica;
use banyan_storage::{Batch, GroupId, GroupState, Store};
use bytes::Bytes;
use cluster_tests::body;

/// Number of measured requests. The same number of requests warms the caches first.
const COUNT: u64 = 256;

/// Allocation limit for each stage of a request.
const CREATE_MAX: [(&str, u64); 4] = [("read", 15), ("propose", 1), ("apply", 77), ("answer", 12)];

/// A replica with a container that has reached its limit.
struct FullContainer {
    replica: Arc<dyn Replica>,
    state: GroupState,
    next: u64,
}

fn path(text: &str) -> Path {
    Path::parse(text).expect("a path")
}

impl FullContainer {
    fn new(store: &Store) -> FullContainer {
        let state = store.state(GroupId(1));
        let scl =
            Scl { id: "nscl".into(), base: "/m2m".into(), authorities: Vec::new(), founded_at: Timestamp(1) };
        let shard = Shard::founded(ShardId(1), Slot(0), Slot(u64::MAX), vec![NodeId(1)]);
        let replica = SimulatedReplica::new(shard, Arc::new(scl), state.clone()).replica();
        let mut container = FullContainer { replica, state, next: 1 };
        let mut limited = Representation::new(ResourceType::Container);
        limited.set("maxNrOfInstances", Value::Long(10));
        let create =
            |path, representation| Operation::Create { path, representation, notify_media: NotifyMedia::Xml };
        let foundation = [
            create(path("/applications/a"), Representation::new(ResourceType::Application)),
            create(path("/applications/a/containers/c"), limited),
        ];
        for operation in foundation {
            let command = container.command(operation);
            container.apply(&command);
        }
        container
    }

    fn command(&mut self, operation: Operation) -> Command {
        let id = RequestId { session: 7, sequence: self.next, acked_below: self.next };
        self.next += 1;
        let entity = Entity("/m2m/applications/a".into());
        let at = Timestamp(1_700_000_000_000 + i64::try_from(self.next).expect("few"));
        Command { id, at, entity, operation, hops: 0, trace: None }
    }

    fn apply(&self, command: &Command) -> Bytes {
        self.apply_entry(convert::command_to_bytes(command))
    }

    fn apply_entry(&self, entry: Bytes) -> Bytes {
        let mut batch = Batch::default();
        let mut replies = self.replica.apply(&[entry], &mut batch).expect("the state is sound");
        self.state.commit(batch);
        self.replica.applied();
        replies.remove(0)
    }
}

#[test]
fn a_create_allocates_no_more_than_before() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let store = Store::open(dir.path(), banyan_storage::Config::default()).expect("a store");
    let mut container = FullContainer::new(&store);
    let instance = Bytes::from(body::content_instance(None, &"x".repeat(256)));
    let mut counted = [0; 4];
    for turn in 0..2 * COUNT {
        let mut request = RequestPrimitive::new(
            Method::Create,
            path("/applications/a/containers/c/contentInstances"),
            Entity("/m2m/applications/a".into()),
        );
        let mut bytes = Bytes::new();
        let read = measure(|| {
            request.body = decode_content("application/xml", &instance, &Limits::default(), Expect::Any);
            bytes = convert::request_into_bytes(request);
        });
        let request = convert::request_from_bytes(bytes).expect("a request");
        let Body::Representation(representation) = request.body else { panic!("{:?}", request.body) };
        let command = container.command(Operation::CreateInstance {
            container: path("/applications/a/containers/c"),
            id: None,
            representation,
            readings: None,
        });
        let mut entry = Bytes::new();
        let propose = measure(|| entry = convert::command_into_bytes(command));
        let mut reply = Bytes::new();
        let apply = measure(|| reply = container.apply_entry(entry));
        let response = measure(|| {
            let response = convert::response_from_bytes(reply).expect("a response");
            assert!(encode_body(Format::Xml, &response.body).is_some());
        });
        if turn >= COUNT {
            for (sum, stage) in counted.iter_mut().zip([read, propose, apply, response]) {
                *sum += stage.count_total;
            }
        }
    }
    for ((stage, max), sum) in CREATE_MAX.into_iter().zip(counted) {
        let each = sum.div_ceil(COUNT);
        println!("{stage}: {each} allocations");
        assert!(each <= max, "{stage}: {each} allocations, the limit is {max}");
    }
}
