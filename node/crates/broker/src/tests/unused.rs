//! The removal of unused topics, and the reserve of a space's quota.

use super::*;
use crate::Reserve;
use banyan_model::{Content, StatusCode, key::Key, tombstone::Tombstone, value::ContentForm};

const DAY: i64 = 24 * 60 * 60;

fn container(topic: &str) -> Path {
    address::path(&message(topic, "").address)
}

impl Shard {
    /// Creates a container that keeps its messages for a day.
    fn create_container(&mut self, topic: &str) {
        let mut representation = Representation::new(ResourceType::Container);
        let age = XsdDuration { millis: 86_400_000, ..XsdDuration::default() };
        representation.set("maxInstanceAge", Value::Duration(age));
        self.create(&container(topic).to_string(), representation);
    }

    /// Creates a container as a leader does for a member, with a quota of 100. Returns false if that is rejected.
    fn create_as(&mut self, member: u64, topic: &str) -> bool {
        let admitted = Reserve::new(&path(APPLICATION), 100).admit(&self.tree, member, &[container(topic)]);
        let Ok(record) = admitted.unwrap() else { return false };
        self.create_container(topic);
        let new_containers = vec![v1::MqttNewContainer { path: Some(container(topic).into()), ..record }];
        self.apply(v1::BrokerBatch { new_containers, ..Default::default() });
        true
    }

    fn create_topics(&mut self, topics: &[&str]) {
        assert!(topics.iter().all(|topic| self.create_as(0, topic)));
    }

    fn pass_days(&mut self, days: i64) {
        for _ in 0..days * 24 {
            self.wait(DAY / 24);
            self.command(Operation::Expire);
        }
    }

    fn has(&self, topic: &str) -> bool {
        self.tree.records.contains_key(&Key::resource(&container(topic)))
    }

    fn keys(&self) -> Vec<Key> {
        self.tree.records.keys().cloned().collect()
    }
}

#[test]
fn reply_topics_and_a_session_that_never_started_leave_no_keys() {
    let mut shard = Shard::new();
    let before = shard.keys();
    shard.create_topics(&["rpc", "rpc/response", "rpc/response/1", "rpc/response/2", "$mqtt/random"]);
    let names = Some(banyan_model::name_index::NameSet::from_iter([]).into());
    shard.publish(v1::MqttPublish { names, ..message("rpc/response/1", "ok") });
    let published = shard.now;
    shard.pass_days(2);
    assert!(!shard.has("rpc"));
    let tombstone = Tombstone::at(&shard.tree, &container("rpc/response/1")).unwrap().unwrap();
    assert!(
        tombstone.arrivals.end.0 < published + 3_700_000,
        "the eviction is not an arrival: {tombstone:?}"
    );
    assert!(tombstone.arrivals.contains(&Timestamp(published)));
    shard.pass_days(7);
    assert_eq!(shard.keys(), before);
}

#[test]
fn a_container_that_somebody_uses_is_never_removed() {
    let mut shard = Shard::new();
    let used = [
        "busy",
        "retained",
        "configured",
        "subscribed",
        "parent",
        "recreated",
        "guest",
        "http",
        "$mqtt/online",
    ];
    shard.create_topics(&used);
    shard.create_topics(&["unused"]);
    shard.publish(retained("retained", "on"));
    shard.command(Operation::UpdateAttribute {
        path: container("configured"),
        attribute: "maxNrOfInstances",
        value: Value::Long(5),
        conditions: Conditions::default(),
    });
    let mut subscription = Representation::new(ResourceType::Subscription);
    subscription.set("contact", Value::Text("http://subscriber.invalid/".into()));
    let subscription_path = "applications/a/containers/subscribed/contentInstances/subscriptions/s";
    shard.create(subscription_path, subscription);
    shard.create_container("parent/child");
    shard.delete("applications/a/containers/recreated");
    shard.create_container("recreated");
    shard.publish(v1::MqttPublish { keeps_container: true, ..message("guest", "1") });
    let mut representation = Representation::new(ResourceType::ContentInstance);
    representation.set(
        "content",
        Value::Content(Content { content_type: None, bytes: "1".into(), form: ContentForm::Text }),
    );
    shard.command(Operation::CreateInstance {
        container: container("http"),
        id: None,
        representation,
        readings: None,
    });
    shard
        .connect(v1::MqttConnect { session: Some(container("$mqtt/online").into()), ..connect(1, 60, None) })
        .unwrap();
    for _ in 0..10 {
        assert_eq!(shard.publish(message("busy", "1")), BrokerStatus::Done);
        shard.pass_days(1);
    }
    assert!(!shard.has("unused"));
    for topic in used {
        assert!(shard.has(topic), "{topic}");
    }

    shard.publish(retained("retained", ""));
    shard.delete(subscription_path);
    shard.pass_days(9);
    for topic in ["busy", "retained", "subscribed"] {
        assert!(!shard.has(topic), "{topic} is no longer used");
    }
}

#[test]
fn a_batch_whose_container_was_removed_changes_nothing_and_is_repeated() {
    let mut shard = Shard::new();
    let before = shard.keys();
    let operations = ["x", "removed", "y"].map(|topic| {
        let publish = v1::MqttPublish { expects_container: true, ..message(topic, topic) };
        v1::BrokerOperation { kind: Some(Kind::Publish(Box::new(publish))) }
    });
    let batch = v1::BrokerBatch { operations: operations.to_vec(), ..Default::default() };
    assert_eq!(shard.apply(batch.clone()).status, StatusCode::ServiceUnavailable);
    assert_eq!((shard.keys(), shard.hints.stored.len()), (before, 0));
    shard.create_topics(&["removed"]);
    shard.apply(batch);
    assert_eq!(shard.read("#", 0, false), ["x", "removed", "y"]);
}

#[test]
fn a_member_leaves_half_of_the_reserve_to_the_others() {
    let mut shard = Shard::new();
    let before = shard.keys();
    let mut fill =
        |member| (0..100).take_while(|number| shard.create_as(member, &format!("{member}-{number}"))).count();
    // The shard starts with 6 of its 100 resources.
    assert_eq!([fill(1), fill(2), fill(3)], [84, 5, 2]);
    shard.pass_days(9);
    assert_eq!(shard.keys(), before);
}

#[test]
fn a_search_passes_more_nested_containers_than_one_step_scans() {
    let mut shard = Shard::new();
    for number in 0..1_100 {
        let topic = format!("y/z/{number}");
        shard.create_container(&topic);
        shard.publish(v1::MqttPublish { is_retained: number % 2 == 0, ..message(&topic, "1") });
    }
    shard.create_container("yy");
    shard.publish(retained("yy", "a neighbor"));
    assert_eq!(
        [true, false].map(|is_retained| shard.read("applications/a/y/#", 0, is_retained).len()),
        [550, 1_100]
    );
}

#[test]
fn remote_copies_are_bounded_and_last_as_long_as_the_container_or_its_tombstone() {
    let mut shard = Shard::new();
    let before = shard.keys();
    shard.create_container("c");
    let names = Some(banyan_model::name_index::NameSet::from_iter([]).into());
    shard.publish(v1::MqttPublish { names, ..message("c", "1") });
    for (uri, bytes) in [("old", 200_000), ("a", 1), ("b", 200_000), ("a", 2)] {
        let copies = vec![v1::RemoteCopy { uri: uri.to_owned(), representation: vec![0_u8; bytes].into() }];
        let remote_copies = vec![v1::RemoteCopiesUpdate { container: Some(container("c").into()), copies }];
        shard.apply(v1::BrokerBatch { remote_copies, ..Default::default() });
    }
    shard.pass_days(10);
    shard.delete(&container("c").to_string());
    shard.pass_days(6);
    let stored = crate::remote_copies::stored(&shard.tree, &container("c")).unwrap();
    let sizes: Vec<_> = stored.iter().map(|copy| (copy.uri.as_str(), copy.representation.len())).collect();
    assert_eq!(sizes, [("a", 2), ("b", 200_000)]);
    shard.pass_days(6);
    assert_eq!(shard.keys(), before);
}
