//! Applies batches to a tree in memory.

mod queue;
mod unused;

use crate::{
    Position, Slots,
    address::{self, tests::pattern},
    apply,
    records::{self, Hints},
    search::{Levels, Merge, Query, RangeSummary, Summaries, Walk},
};
use banyan_model::{
    Body, Command, Entity, Operation, Path, Representation, RequestId, ResourceType, Scl, Timestamp, Value,
    apply::{Journal, Outcome, apply_with},
    envelope,
    memory::Memory,
    primitive::{Conditions, NotifyMedia},
    time::XsdDuration,
};
use banyan_proto::v1::{self, BrokerStatus, broker_operation::Kind};
use prost::Message;
use std::ops::ControlFlow;

const APPLICATION: &str = "applications/a";
const SESSION: &str = "applications/a/containers/$mqtt/subcontainers/c";

struct Shard {
    tree: Memory,
    scl: Scl,
    now: i64,
    journal: Journal,
    hints: Hints,
}

struct NoCache;

impl Summaries for NoCache {
    fn skip(&self, _: Levels, _: &[u8], _: &dyn Fn(&RangeSummary) -> bool) -> Option<Vec<u8>> {
        None
    }

    fn offer(&self, _: Levels, _: Vec<u8>, _: RangeSummary) {}
}

fn path(text: &str) -> Path {
    Path::parse(text).unwrap()
}

fn id(serial: u64) -> Option<v1::MqttConnectionId> {
    Some(v1::MqttConnectionId { edge: 7, serial })
}

fn message(topic: &str, payload: &str) -> v1::MqttPublish {
    let address = pattern(&format!("{APPLICATION}/{topic}"));
    v1::MqttPublish { address, payload: payload.to_owned().into(), ..v1::MqttPublish::default() }
}

fn retained(topic: &str, payload: &str) -> v1::MqttPublish {
    v1::MqttPublish { is_retained: true, ..message(topic, payload) }
}

fn writer(connection: u64, fence: u64) -> Option<v1::MqttWriter> {
    Some(v1::MqttWriter { client: "c".into(), connection, fence, session: 1, offline_seconds_max: 0 })
}

fn connect(serial: u64, expiry_seconds: u64, will_delay: Option<u64>) -> v1::MqttConnect {
    let publish = v1::MqttPublish { writer: writer(0, 0), ..message("x", "will") };
    let will = will_delay.map(|delay_seconds| v1::MqttWill { publish: Some(publish), delay_seconds });
    v1::MqttConnect {
        session: Some(path(SESSION).into()),
        id: id(serial),
        expiry_seconds,
        will,
        ..Default::default()
    }
}

impl Shard {
    /// Returns a shard with the topics `x`, `y` and `y/z`, and the container of one session.
    fn new() -> Shard {
        let scl =
            Scl { id: "s".into(), base: "/m2m".into(), authorities: Vec::new(), founded_at: Timestamp(0) };
        let mut shard = Shard {
            tree: Memory::default(),
            scl,
            now: 1_000,
            journal: Journal::default(),
            hints: Hints::default(),
        };
        shard.create(APPLICATION, Representation::new(ResourceType::Application));
        for name in ["x", "y", "y/subcontainers/z", "$mqtt", "$mqtt/subcontainers/c"] {
            shard.create(
                &format!("{APPLICATION}/containers/{name}"),
                Representation::new(ResourceType::Container),
            );
        }
        shard
    }

    fn create(&mut self, at: &str, representation: Representation) {
        self.command(Operation::Create {
            path: path(at),
            representation,
            notify_media: NotifyMedia::default(),
        });
    }

    fn delete(&mut self, at: &str) {
        self.command(Operation::Delete { path: path(at), conditions: Conditions::default() });
    }

    fn command(&mut self, operation: Operation) {
        let at = Timestamp(self.now);
        let command = Command {
            id: RequestId::default(),
            at,
            hops: 0,
            trace: None,
            entity: Entity("e".into()),
            operation,
        };
        let outcome = apply_with(&self.tree, &self.scl, at, &command, &mut self.journal).unwrap();
        assert_eq!(outcome.response.info, "");
        self.tree.write(outcome.changes);
    }

    fn run(&mut self, operation: Kind) -> v1::BrokerResult {
        let operations = vec![v1::BrokerOperation { kind: Some(operation) }];
        let response = self.apply(v1::BrokerBatch { operations, ..Default::default() });
        let Body::Raw { bytes, .. } = response.body else { panic!("no results") };
        v1::BrokerResults::decode(bytes).unwrap().results.remove(0)
    }

    fn apply(&mut self, batch: v1::BrokerBatch) -> banyan_model::ResponsePrimitive {
        let batch =
            (RequestId::default(), v1::BrokerBatch { subtree: Some(path(APPLICATION).into()), ..batch });
        let outcome = apply::apply(
            &self.tree,
            &self.scl,
            Timestamp(self.now),
            batch,
            &mut self.journal,
            &mut self.hints,
        );
        let Outcome { response, changes, .. } = outcome.unwrap();
        self.tree.write(changes);
        response
    }

    fn publish(&mut self, publish: v1::MqttPublish) -> BrokerStatus {
        self.run(Kind::Publish(Box::new(publish))).status()
    }

    fn connect(&mut self, connect: v1::MqttConnect) -> Option<v1::MqttConnected> {
        self.run(Kind::Connect(Box::new(connect))).connected.map(|connected| *connected)
    }

    fn lose(&mut self, serial: u64) {
        let session = Some(path(SESSION).into());
        self.run(Kind::Disconnect(v1::MqttDisconnect {
            session,
            id: id(serial),
            publishes_will: true,
            ..Default::default()
        }));
    }

    fn subscribe(&mut self, serial: u64, filter: &str, group: &str) -> v1::BrokerResult {
        let subscribe =
            vec![v1::MqttSubscription { filter: filter.into(), group: group.into(), ..Default::default() }];
        self.run(Kind::Save(v1::MqttSave {
            session: Some(path(SESSION).into()),
            id: id(serial),
            subscribe,
            ..Default::default()
        }))
    }

    /// Advances the time, and does what a leader does with the due timers.
    fn wait(&mut self, seconds: i64) {
        self.now += seconds * 1_000;
        loop {
            let mut first = None;
            records::timers(&self.tree, |timer| {
                first = Some(timer).filter(|timer| timer.at_ms <= self.now);
                ControlFlow::Break(())
            })
            .unwrap();
            let Some(mut timer) = first else { return };
            if let Some((connection, will)) = records::due_will(&self.tree, &timer).unwrap() {
                assert_eq!(self.publish(will.clone()), BrokerStatus::Done);
                assert_eq!(self.publish(will), BrokerStatus::Fenced, "a second leader publishes it too");
                timer.published_will = connection;
            }
            self.run(Kind::Timer(timer));
        }
    }

    /// Returns the payloads of the messages after an order.
    fn read(&self, filter: &str, after: u64, is_retained: bool) -> Vec<String> {
        let after: Position = [(Slots::ALL, after)].into_iter().collect();
        let query = Query {
            ahead_until: None,
            slots: Slots::ALL,
            patterns: vec![(pattern(filter), after)],
            until: u64::MAX,
            is_retained,
        };
        let mut walk = Walk::new(&query);
        let mut sources = Vec::new();
        while !walk.is_done() {
            sources.extend(walk.step(&self.tree, &NoCache, &self.scl, &query).unwrap());
        }
        let mut merge = Merge::new(sources);
        let mut payloads = Vec::new();
        while !merge.is_done() {
            let page = merge.page(&self.tree, &self.scl, &query).unwrap();
            payloads.extend(
                page.into_iter().map(|(_, one)| String::from_utf8(one.content.bytes.to_vec()).unwrap()),
            );
        }
        payloads
    }

    fn broker_records(&self) -> usize {
        self.tree
            .records
            .keys()
            .filter(|key| matches!(key.bytes[0], b'y' | b'z') && key.bytes.last() != Some(&b'r'))
            .count()
    }
}

#[test]
fn missed_messages_are_read_in_the_order_in_which_they_were_stored() {
    let mut shard = Shard::new();
    shard.publish(message("x", "before"));
    let position = shard.journal.order.unwrap();
    let expected: Vec<String> = (0..700).map(|number| number.to_string()).collect();
    for (payload, topic) in expected.iter().zip(["y", "x", "x", "y/z"].into_iter().cycle()) {
        shard.publish(message(topic, payload));
    }
    assert_eq!(shard.read("#", position, false), expected);
    assert_eq!(shard.read("applications/+/+/z", position, false).len(), 175);
    assert_eq!(shard.read("applications/a/y/#", shard.journal.order.unwrap(), false), [""; 0]);
}

#[test]
fn a_search_passes_more_names_than_one_step_lists() {
    let mut shard = Shard::new();
    for number in 0..1_100 {
        shard.create(
            &format!("{APPLICATION}/containers/t{number}"),
            Representation::new(ResourceType::Container),
        );
        shard.publish(retained(&format!("t{number}"), "1"));
    }
    assert_eq!(shard.read("applications/a/+", 0, true).len(), 1_100);
}

#[test]
fn the_retained_message_outlives_newer_messages_and_eviction_but_not_deletion() {
    let mut shard = Shard::new();
    let mut container = Representation::new(ResourceType::Container);
    container
        .set("maxInstanceAge", Value::Duration(XsdDuration { negative: false, months: 0, millis: 1_000 }));
    shard.create("applications/a/containers/short", container);
    shard.publish(retained("short", "old"));
    for publish in [retained("x", "kept"), message("x", "passing"), retained("y", "gone"), retained("y", "")]
    {
        shard.publish(publish);
    }
    shard.now += 5_000;
    shard.command(Operation::Expire);
    assert_eq!(shard.read("applications/a/short", 0, false), [""; 0]);
    assert_eq!(shard.read("#", 0, true), ["old", "kept"]);
    shard.delete("applications/a/containers/x/contentInstances/ci-0000000000000001");
    shard.delete("applications/a/containers/short");
    assert_eq!(shard.read("#", 0, true), [""; 0]);
}

#[test]
fn an_instance_has_an_exact_order_from_the_first_batch_on() {
    let mut shard = Shard::new();
    assert_eq!(shard.journal.order, None, "release 0.3.0 cannot read orders");
    shard.publish(message("x", "1"));
    let first = shard.journal.order.unwrap();
    shard.now -= 500;
    shard.publish(message("x", "2"));
    assert!(envelope::is_exact(first) && shard.journal.order.unwrap() > first);
}

#[test]
fn a_qos_2_message_is_stored_once_until_it_is_released() {
    let mut shard = Shard::new();
    let publish = v1::MqttPublish { writer: writer(1, 0), packet_id: 9, ..message("x", "1") };
    assert_eq!(
        [(); 2].map(|()| shard.publish(publish.clone())),
        [BrokerStatus::Done, BrokerStatus::Duplicate]
    );
    shard.run(Kind::Release(v1::MqttRelease { writer: writer(2, 0), packet_id: 9 }));
    assert_eq!(shard.broker_records(), 0);
    assert_eq!(shard.publish(publish), BrokerStatus::Done);
    shard.wait(9 * 24 * 60 * 60);
    assert_eq!(shard.broker_records(), 0);
}

#[test]
fn a_replaced_connection_can_neither_publish_nor_change_the_session() {
    let mut shard = Shard::new();
    let old = shard.connect(connect(1, 60, None)).unwrap();
    assert_eq!(shard.connect(connect(2, 60, None)), None, "the old edge ends the connection first");
    let new = shard.connect(v1::MqttConnect { is_forced: true, ..connect(2, 60, None) }).unwrap();
    assert!(new.must_fence && new.is_session_present && !old.must_fence);
    assert_eq!(shard.hints.closed.iter().map(|closed| closed.id.serial).collect::<Vec<_>>(), [1]);
    shard.publish(v1::MqttPublish { writer: writer(new.connection, new.connection), ..message("x", "off") });
    let stale = v1::MqttPublish { writer: writer(old.connection, 0), ..message("x", "on") };
    assert_eq!(shard.publish(stale), BrokerStatus::Fenced);
    assert_eq!(shard.subscribe(1, "x", "").status(), BrokerStatus::Fenced);
    assert_eq!(records::connections(&shard.tree, 7, None, 10).unwrap().len(), 1);
}

#[test]
fn a_will_waits_for_its_delay_and_precedes_the_next_connection() {
    let mut shard = Shard::new();
    shard.connect(connect(1, 60, Some(10)));
    shard.lose(1);
    shard.wait(9);
    assert!(shard.connect(connect(2, 60, Some(10))).is_some(), "resuming cancels the will");
    shard.wait(20);
    assert_eq!(shard.read("#", 0, false), [""; 0]);
    shard.lose(2);
    let clean = v1::MqttConnect { is_clean: true, ..connect(3, 60, None) };
    assert_eq!(shard.connect(clean.clone()), None);
    shard.wait(0);
    assert_eq!(shard.read("#", 0, false), ["will"]);
    assert!(!shard.connect(clean).unwrap().is_session_present);
}

#[test]
fn an_expired_session_leaves_nothing_behind() {
    let mut shard = Shard::new();
    shard.connect(connect(1, 60, Some(600)));
    shard.subscribe(1, "$share/g/x", "g");
    shard.lose(1);
    shard.wait(59);
    assert_eq!(shard.read("#", 0, false), [""; 0]);
    shard.wait(1);
    assert_eq!(shard.read("#", 0, false), ["will"], "a will is due when its session ends");
    shard.wait(60 * 60);
    assert_eq!((shard.broker_records(), records::edges(&shard.tree).unwrap()), (0, Vec::new()));
}

#[test]
fn a_group_lasts_while_it_has_a_member() {
    let mut shard = Shard::new();
    shard.connect(connect(1, 60, None));
    let first = shard.subscribe(1, "$share/g/x", "g").group_numbers;
    assert_eq!(shard.subscribe(1, "$share/g/x", "g").group_numbers, first);
    shard.delete(SESSION);
    shard.connect(connect(2, 0, None));
    assert_ne!(shard.subscribe(2, "$share/g/x", "g").group_numbers, first);
}

#[test]
fn a_batch_cannot_change_another_subtree() {
    let mut shard = Shard::new();
    let foreign = v1::MqttPublish { address: address::join(["applications", "b", "x"]), ..message("x", "1") };
    assert_eq!(shard.publish(foreign), BrokerStatus::Rejected);
}
