//! Plain and compact records give the same responses, before, during and after their conversion.

use crate::subtree::simulation::SimulatedReplica;
use banyan_model::{
    Command, Content, Entity, Method, Operation, Path, Representation, RequestId, RequestPrimitive,
    ResourceType, ResponsePrimitive, Scl, StatusCode, Timestamp, Value, admit,
    path::Slot,
    placement::{NodeId, Shard, ShardId},
    primitive::NotifyMedia,
    query,
    readings::{MeasuredSpan, NewReadings},
    value::ContentForm,
};
use banyan_proto::convert;
use banyan_storage::{Batch, GroupId, Store};
use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::sync::Arc;

const APPLICATIONS: [&str; 3] = ["a", "containers", "meter-0123456789-0123456789"];
const BELOW_APPLICATION: [&str; 9] = [
    "",
    "/groups",
    "/subscriptions",
    "/containers",
    "/containers/c",
    "/containers/c/subcontainers",
    "/containers/c/contentInstances",
    "/containers/c/contentInstances/oldest",
    "/containers/c/contentInstances/latest",
];

fn path(application: &str, below: &str) -> Path {
    Path::parse(&format!("/applications/{application}{below}")).expect("a path")
}

fn operation(random: &mut StdRng, at: Timestamp) -> Operation {
    let name = APPLICATIONS[random.random_range(0..APPLICATIONS.len())];
    let container = path(name, "/containers/c");
    let is_container = random.random_bool(0.6);
    let path = if is_container { container.clone() } else { path(name, "") };
    let mut representation =
        Representation::new(if is_container { ResourceType::Container } else { ResourceType::Application });
    representation.set("searchStrings", Value::List(vec![name.to_owned(); random.random_range(0..3)]));
    if is_container {
        representation.set("maxNrOfInstances", Value::Long(random.random_range(70..300)));
    }
    match random.random_range(0..600) {
        0 => Operation::Delete { path, conditions: Default::default() },
        1..60 => Operation::Create { path, representation, notify_media: NotifyMedia::Xml },
        60..70 => Operation::Update { path, representation, conditions: Default::default() },
        kind => {
            let text = format!("{}.5 ", random.random_range(0..2_000)).repeat(if kind == 70 {
                900
            } else {
                kind % 3
            });
            let content_type =
                ["text/plain", "application/json"].get(kind % 5).map(|name| (*name).to_owned());
            let mut representation = Representation::new(ResourceType::ContentInstance);
            representation.set(
                "content",
                Value::Content(Content { content_type, bytes: text.into(), form: ContentForm::Text }),
            );
            let span = MeasuredSpan { first: Timestamp(at.0 - random.random_range(0..2) * 5_000), last: at };
            let readings = random.random_bool(0.5).then_some(NewReadings {
                span: Some(span),
                once: false,
                is_retained: false,
            });
            let id = (kind < 90).then(|| format!("i{}", at.0));
            Operation::CreateInstance { container, id, representation, readings }
        }
    }
}

/// Returns the responses to the commands, and then those to reads from the disk.
fn responses(store: &Store, commands: &[Bytes]) -> (Vec<Bytes>, Vec<ResponsePrimitive>) {
    let state = store.state(GroupId(1));
    let scl = Arc::new(Scl {
        id: "nscl".into(),
        base: "/m2m".into(),
        authorities: Vec::new(),
        founded_at: Timestamp(1),
    });
    let shard = Shard::founded(ShardId(1), Slot(0), Slot(u64::MAX), vec![NodeId(1)]);
    let without_cache = || SimulatedReplica::new(shard.clone(), Arc::clone(&scl), state.clone());
    let mut batch = Batch::default();
    let replies = without_cache().replica().apply(commands, &mut batch).expect("the commands are applied");
    state.commit(batch);
    state.make_durable().expect("the state is written");
    let replica = without_cache();
    let view = replica.view();
    let retrieve = |target| {
        let request = RequestPrimitive::new(Method::Retrieve, target, Entity("/m2m".into()));
        match admit::admit(&view, &scl, &request).expect("the state is readable") {
            Ok(admission) => {
                query::retrieve(&view, &scl, &request, &admission).expect("the state is readable")
            }
            Err(refusal) => refusal.into(),
        }
    };
    let targets = APPLICATIONS.iter().flat_map(|name| BELOW_APPLICATION.map(|below| path(name, below)));
    (replies, targets.map(retrieve).collect())
}

#[test]
fn every_response_is_the_same_in_both_forms() {
    const ROUNDS: u64 = 8;
    const COMMANDS: u64 = 120;
    for seed in 0..banyan_testkit::form::size(2, 24) {
        let mut random = StdRng::seed_from_u64(seed);
        let dir = tempfile::tempdir().unwrap();
        let [plain, compact] =
            ["plain", "compact"].map(|name| Store::open(&dir.path().join(name), Default::default()).unwrap());
        compact.enable_compression();
        let mut found = 0;
        for round in 0..ROUNDS {
            if round == 3 * seed % ROUNDS {
                banyan_storage::internal::enable_compact_records(&compact).unwrap();
            }
            let command = |sequence: u64| {
                let at = Timestamp(
                    1_700_000_000_000 + 1_000 * sequence.cast_signed() + random.random_range(0..900),
                );
                let id = RequestId { session: 7, sequence, acked_below: sequence };
                let entity = Entity(["/m2m", "/m2m/applications/a"][random.random_range(0..2)].into());
                let operation = operation(&mut random, at);
                convert::command_into_bytes(Command { id, at, entity, operation, hops: 0, trace: None })
            };
            let commands: Vec<Bytes> = (1 + round * COMMANDS..=(round + 1) * COMMANDS).map(command).collect();
            let expected = responses(&plain, &commands);
            assert!(responses(&compact, &commands) == expected, "seed {seed}, round {round}");
            found += expected.1.iter().filter(|response| response.status == StatusCode::Ok).count();
        }
        assert!(found > 100, "only {found} resources were compared with seed {seed}");
    }
}
