//! Instances that notifications store in a container: they keep their ids and times, and are stored in arrival order.

use crate::support::{Shard, create, delete, instance, path, status};
use banyan_model::{
    Body, Content, Operation, Representation, RequestId, ResourceType, StatusCode, Timestamp, Value,
    forwarded,
    outbox::{Message, next_notify},
    query::{self, Beginning},
    readings::MeasuredSpan,
    value::ContentForm,
};

const CONTAINER: &str = "/applications/a/containers/c";

fn shard(limits: &[(&str, &str)]) -> Shard {
    let mut shard = Shard::default();
    shard.apply(create("/applications/a", ResourceType::Application, &[]));
    shard.apply(create(CONTAINER, ResourceType::Container, limits));
    shard
}

/// Parses `id@time=text`; id and time are optional.
fn carried(text: &str) -> Representation {
    let (name, text) = text.split_once('=').unwrap();
    let (id, created) = name.split_once('@').unwrap_or((name, ""));
    let mut one = Representation::new(ResourceType::ContentInstance);
    if !id.is_empty() {
        one.set("id", Value::Text(id.to_owned()));
    }
    if !created.is_empty() {
        one.set("creationTime", Value::Datetime(Timestamp(created.parse().unwrap())));
    }
    let content = Content {
        content_type: Some("text/plain".into()),
        bytes: text.to_owned().into(),
        form: ContentForm::Text,
    };
    one.set("content", Value::Content(content));
    one
}

fn notify(words: &str) -> Operation {
    Operation::StoreNotify {
        container: path(CONTAINER),
        instances: words.split_whitespace().map(carried).collect(),
    }
}

fn kept(shard: &Shard) -> Vec<String> {
    let short = |id: &str| match id.strip_prefix("ci-") {
        Some(digits) => format!("ci{}", u64::from_str_radix(digits, 16).unwrap()),
        None => id.to_owned(),
    };
    let word = |one: &banyan_model::record::Instance| {
        let text = String::from_utf8_lossy(&one.content.bytes).into_owned();
        format!("{}@{}={text}", short(&one.id), one.creation_time.0)
    };
    shard.kept(&path(CONTAINER)).iter().map(word).collect()
}

/// Applies the notifications, one per line and starting at time 1,000, and checks the container's instances.
#[track_caller]
fn check(notifies: &str, expected: &[&str]) -> Shard {
    let mut shard = shard(&[]);
    for line in notifies.lines() {
        let stored = shard.apply(notify(line));
        assert_eq!(status(&stored), StatusCode::Ok, "{line}: {}", stored.response.info);
        shard.at.0 += 10;
    }
    assert_eq!(kept(&shard), expected);
    shard
}

#[test]
fn instances_keep_their_original_ids_and_times() {
    check("a@900=1 b@950=2", &["a@900=1", "b@950=2"]);
    check(
        "ci-0000000000000007@900=1 x@910=2 ci-0000000000000009@920=3",
        &["ci7@900=1", "x@910=2", "ci9@920=3"],
    );
    check("=1", &["ci1@1000=1"]);
    check("", &[]);
}

#[test]
fn instances_are_in_arrival_order_and_times_never_decrease_or_pass_the_clock() {
    check("a@900=1 b@800=2 c@5000=3\nd@950=4", &["a@900=1", "b@900=2", "c@1000=3", "d@1000=4"]);
}

/// Applies an operation as a leader proposes it once all members support strictly increasing creation times.
fn ordered(shard: &mut Shard, mut operation: Operation) {
    operation.order_instances(shard.at);
    let stored = shard.apply(operation);
    assert!(matches!(status(&stored), StatusCode::Ok | StatusCode::Created), "{}", stored.response.info);
}

#[test]
fn creation_times_increase_strictly_regardless_of_the_source() {
    let mut shard = shard(&[]);
    shard.at.0 += 10;
    // Two meters: the second one's values arrive late.
    ordered(&mut shard, notify("a@1003=1 b@1008=2"));
    ordered(&mut shard, notify("c@1005=3 d@1009=4"));
    ordered(&mut shard, instance(CONTAINER, Some("e"), "5"));
    ordered(&mut shard, instance(CONTAINER, Some("f"), "6"));
    assert_eq!(kept(&shard), ["a@1003=1", "b@1008=2", "c@1009=3", "d@1010=4", "e@1011=5", "f@1012=6"]);
    // A batch without times, and one from an SCL whose clock is ahead.
    ordered(&mut shard, notify("=7 =8 g@9999=9"));
    let times = |shard: &Shard| -> Vec<i64> {
        shard.kept(&path(CONTAINER)).iter().map(|one| one.creation_time.0).collect()
    };
    assert_eq!(times(&shard)[6..], [1_013, 1_014, 1_015]);
    // The clock catches up, and later times are kept again.
    shard.at.0 = 2_000;
    ordered(&mut shard, notify("h@1990=1"));
    ordered(&mut shard, instance(CONTAINER, None, "2"));
    assert_eq!(times(&shard)[9..], [1_990, 2_001], "the notify came at 2000");
}

#[test]
fn an_instance_is_later_than_deleted_ones() {
    let mut shard = shard(&[]);
    shard.at.0 += 10;
    for _ in 0..5 {
        ordered(&mut shard, instance(CONTAINER, None, "burst"));
    }
    let latest = |shard: &Shard| shard.kept(&path(CONTAINER)).last().unwrap().clone();
    let burst = latest(&shard);
    assert_eq!(burst.creation_time.0, 1_014, "ahead of the clock");
    for again in [instance(CONTAINER, Some("x"), "1"), notify("y@900=2")] {
        let deleted = latest(&shard);
        shard.apply(delete(&format!("{CONTAINER}/contentInstances/{}", deleted.id)));
        ordered(&mut shard, again);
        assert!(latest(&shard).creation_time > deleted.creation_time, "{:?}", latest(&shard));
    }
}

/// A replica of this release and a 0.2 replica must agree on every entry that a 0.2 leader wrote.
#[test]
fn entries_from_older_leaders_are_applied_with_the_old_rule() {
    let mut shard = check("a@900=1 b@800=2\nc@5000=3", &["a@900=1", "b@900=2", "c@1010=3"]);
    shard.apply(instance(CONTAINER, Some("d"), "4"));
    shard.apply(instance(CONTAINER, Some("e"), "5"));
    assert_eq!(kept(&shard)[3..], ["d@1020=4", "e@1020=5"]);
}

#[test]
fn a_duplicate_instance_is_not_stored_again() {
    check("a@900=1\na@900=1 b@910=2", &["a@900=1", "b@910=2"]);
    check("ci-0000000000000004@900=1\nci-0000000000000004@900=1", &["ci4@900=1"]);
}

#[test]
fn an_unavailable_id_is_replaced_and_reported_in_the_response() {
    let mut shard = check("a@900=1\na@900=2", &["a@900=1", "ci2@900=2"]);
    let stored = shard.apply(notify("a@990=3 latest@990=4 ci-0000000000000001@990=5"));
    assert_eq!(
        stored.response.info,
        "id: not available, stored under a generated id: a, latest, ci-0000000000000001"
    );
    let all = kept(&shard);
    assert_eq!(all[2..], ["ci3@990=3", "ci4@990=4", "ci5@990=5"]);
}

#[test]
fn a_very_large_generated_id_does_not_exhaust_the_sequences() {
    let mut shard = check("ci-ffffffffffffffff@900=1", &["ci1@900=1"]);
    for _ in 0..3 {
        let created = shard.apply(instance(CONTAINER, None, "own"));
        assert_eq!(status(&created), StatusCode::Created);
    }
    assert_eq!(kept(&shard).len(), 4);
}

#[test]
fn limits_apply_and_a_rejected_notification_stores_nothing() {
    let mut shard = shard(&[("maxNrOfInstances", "2"), ("maxByteSize", "4")]);
    shard.apply(notify("a=1 b=2 c=3"));
    assert_eq!(kept(&shard), ["b@1000=2", "c@1000=3"]);
    let refused = shard.apply(notify("d=4 e=12345"));
    assert_eq!(status(&refused), StatusCode::BadRequest);
    assert_eq!(kept(&shard), ["b@1000=2", "c@1000=3"]);
}

#[test]
fn subscribers_are_notified_of_each_instance_exactly_once() {
    let mut shard = shard(&[]);
    let subscription = format!("{CONTAINER}/contentInstances/subscriptions/s");
    shard.apply(create(&subscription, ResourceType::Subscription, &[]));
    let before = shard.queue(&path(&subscription)).len();
    shard.apply(notify("a@900=1 b@900=2"));
    shard.apply(notify("b@900=2"));
    assert_eq!(shard.said(&path(&subscription))[before..], ["instance a", "instance b"]);
}

#[test]
fn a_notification_is_applied_once_per_request_id() {
    let mut shard = shard(&[]);
    let id = RequestId { session: 7, sequence: 3, acked_below: 3 };
    shard.apply_as(id, notify("=1"));
    let again = shard.apply_as(id, notify("=1"));
    assert!(again.replayed.is_some());
    assert_eq!(kept(&shard), ["ci1@1000=1"]);
}

/// Applies a notification as a leader proposes it once all members support `forwarded-times`.
fn forward(shard: &mut Shard, text: &str, span: Option<MeasuredSpan>) {
    let mut instance = carried(text);
    forwarded::mark(&mut instance, span);
    ordered(shard, Operation::StoreNotify { container: path(CONTAINER), instances: vec![instance] });
}

#[test]
fn a_watch_resumes_with_forwarded_instances_that_are_older_than_its_position() {
    let mut shard = shard(&[]);
    shard.at.0 = 2_000;
    forward(&mut shard, "a@900=1", None);
    shard.at.0 = 3_000;
    forward(&mut shard, "b@910=2", Some(MeasuredSpan::at(Timestamp(910))));
    forward(&mut shard, "c@920=3", None);
    assert_eq!(kept(&shard), ["a@900=1", "b@910=2", "c@920=3"]);
    assert!(shard.kept(&path(CONTAINER)).iter().all(|one| one.span.is_none() && one.extras.is_empty()));

    let container = path(CONTAINER);
    let since = Beginning::Since(Timestamp(2_500));
    let found = query::containers_with(&shard.memory, &shard.scl, &container, since, None).unwrap();
    assert_eq!(found.containers, [(container.clone(), 2)]);
    let page = query::arrivals(&shard.memory, &shard.scl, &container, 2).unwrap().unwrap();
    let times: Vec<_> = page.instances.iter().map(|one| (one.creation_time.0, one.first().0)).collect();
    assert_eq!(times, [(3_000, 910), (3_001, 920)], "arrival and measurement");
}

#[test]
fn only_a_container_is_sent_the_times_of_readings() {
    let span = MeasuredSpan { first: Timestamp(100), last: Timestamp(250) };
    for (contact, expected) in
        [("http://nscl/m2m/containers/d/contentInstances", Some(span)), ("http://application/inbox", None)]
    {
        // The first notification refers to stored instances, and later notifications contain copies.
        for is_first in [true, false] {
            let mut shard = shard(&[]);
            let subscription = format!("{CONTAINER}/contentInstances/subscriptions/s");
            let mut subscribe = create(&subscription, ResourceType::Subscription, &[]);
            if let Operation::Create { representation, .. } = &mut subscribe {
                representation.set("contact", Value::Text(contact.to_owned()));
            }
            if is_first {
                forward(&mut shard, "a@900=1", Some(span));
            }
            shard.apply(subscribe);
            if !is_first {
                forward(&mut shard, "a@900=1", Some(span));
            }
            let mut entry = shard.queue(&path(&subscription)).pop().unwrap();
            let Message::Notify { notification, .. } = &mut entry.message else { panic!("no notify") };
            *notification =
                query::resolve_references(&shard.memory, &shard.scl, &entry.queue, notification.clone())
                    .unwrap();
            let Body::Representation(sent) = next_notify(&shard.scl, &[entry]).unwrap().body else {
                panic!()
            };
            let Some(Value::Struct(all)) = sent.get("contentInstanceCollection") else { panic!("{sent:?}") };
            let Some(Value::Resource(mut instance)) = all.get("contentInstance").cloned() else { panic!() };
            assert_eq!(forwarded::take_span(&mut instance), expected, "{contact}, first: {is_first}");
            assert_eq!(instance.get("searchStrings"), Some(&Value::List(Vec::new())));
        }
    }
}
