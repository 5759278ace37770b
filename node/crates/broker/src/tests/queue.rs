//! The queues of topics, and the unacknowledged messages of groups.

use super::*;
use crate::queue;

const LIMITS: v1::MqttQueueLimits =
    v1::MqttQueueLimits { messages_max: 3, bytes_max: 10, age_seconds_max: 7_200 };
const CAPPED: &str = "applications/a/containers/capped";

fn capped_shard() -> Shard {
    let mut shard = Shard::new();
    let mut container = Representation::new(ResourceType::Container);
    container.set("maxNrOfInstances", Value::Long(1));
    shard.create(CAPPED, container);
    shard
}

fn queued(topic: &str, payload: &str) -> v1::MqttPublish {
    v1::MqttPublish { queue: Some(LIMITS), ..message(topic, payload) }
}

/// Returns the payloads and orders after an order, and whether an overflow is reported.
fn read(shard: &Shard, after: u64) -> (Vec<(String, u64)>, bool) {
    let patterns = vec![(pattern(&format!("{APPLICATION}/#")), [(Slots::ALL, after)].into_iter().collect())];
    let query = Query { slots: Slots::ALL, patterns, until: u64::MAX, is_retained: false, ahead_until: None };
    let mut walk = Walk::new(&query);
    let mut sources = Vec::new();
    while !walk.is_done() {
        sources.extend(walk.step(&shard.tree, &NoCache, &shard.scl, &query).unwrap());
    }
    let has_overflowed = sources.iter().any(|source| source.has_overflowed);
    let page = Merge::new(sources).page(&shard.tree, &shard.scl, &query).unwrap().into_iter();
    let messages =
        page.map(|(_, one)| (String::from_utf8(one.content.bytes.to_vec()).unwrap(), envelope::order(&one)));
    (messages.collect(), has_overflowed)
}

fn payloads(shard: &Shard, after: u64) -> String {
    read(shard, after).0.into_iter().map(|(payload, _)| payload).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_read_merges_the_queue_with_the_containers_from_any_position() {
    let mut shard = capped_shard();
    let all = [queued("capped", "1"), message("capped", "evicted"), queued("x", "2"), queued("capped", "3")];
    for publish in all.into_iter().chain([queued("capped", "4"), message("capped", "5")]) {
        shard.publish(publish);
    }
    let (messages, has_overflowed) = read(&shard, 0);
    assert_eq!((payloads(&shard, 0).as_str(), has_overflowed), ("1 2 3 4 5", false));
    for (index, (_, order)) in messages.iter().enumerate() {
        assert_eq!(read(&shard, *order).0, messages[index + 1..]);
    }
    assert_eq!(
        queue::record(&shard.tree, &path("applications/a/containers/x")).unwrap(),
        None,
        "x has no limits"
    );
}

#[test]
fn a_full_queue_drops_its_oldest_messages_and_reports_that_to_those_who_miss_them() {
    let mut shard = capped_shard();
    shard.publish(queued("capped", "1"));
    let first = read(&shard, 0).0[0].1;
    for payload in ["2", "3", "4"] {
        shard.publish(queued("capped", payload));
    }
    assert_eq!(payloads(&shard, 0), "2 3 4");
    assert_eq!([0, first].map(|after| read(&shard, after).1), [true, false]);
    shard.publish(queued("capped", "123456789"));
    assert_eq!(payloads(&shard, 0), "4 123456789");
}

#[test]
fn a_queue_expires_and_leaves_no_record() {
    let mut shard = capped_shard();
    shard.publish(queued("capped", "1"));
    shard.wait(3_600);
    shard.publish(queued("capped", "2"));
    shard.publish(message("capped", "3"));
    shard.wait(3_601);
    shard.wait(2);
    assert_eq!(payloads(&shard, 0), "2 3");
    shard.wait(3_601);
    assert_eq!(payloads(&shard, 0), "3");
    assert_eq!(queue::record(&shard.tree, &path(CAPPED)).unwrap(), None);
}

#[test]
fn a_late_report_of_a_group_neither_loses_nor_revives_an_unacknowledged_message() {
    let mut shard = Shard::new();
    shard.connect(connect(1, 60, None));
    let number = shard.subscribe(1, "$share/g/x", "g").group_numbers[0];
    let sessions = Some(path("applications/a/containers/$mqtt").into());
    let group = Some(v1::MqttGroupId { sessions, name: "g".into(), number });
    let mut report = |order: u64, open: &[u64]| {
        let position: Position = [(Slots::ALL, order)].into_iter().collect();
        let reference = |order: &u64| v1::InstanceRef {
            address: message("x", "").address,
            sequence: *order,
            order: *order,
        };
        let progress = v1::MqttGroupProgress {
            group: group.clone(),
            position: Some((&position).into()),
            unacknowledged: open.iter().map(reference).collect(),
        };
        shard
            .run(Kind::GroupProgress(progress))
            .unacknowledged
            .iter()
            .map(|one| one.order)
            .collect::<Vec<_>>()
    };
    assert_eq!(report(10, &[2, 5]), [2, 5]);
    assert_eq!(report(20, &[5, 15]), [5, 15]);
    assert_eq!(report(10, &[2, 5]), [5, 15]);
    assert_eq!(report(0, &[]), [5, 15]);
    assert_eq!(report(20, &[]), [0; 0]);
}
