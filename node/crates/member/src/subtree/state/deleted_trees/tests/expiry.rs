//! The work of one `Expire`, with and without the feature `stepped-deletion`.

use super::{Attributes, OLD, TestShard, applications, create, delete, instance, with_store};
use banyan_model::{
    Command, Entity, Operation, RequestId, ResourceType, Timestamp, TreeView, Value, apply, key::Range,
};
use banyan_proto::convert;
use banyan_storage::Store;
use std::ops::ControlFlow;

const MINUTE_MS: i64 = 60_000;

fn age_limit(millis: u64) -> Attributes {
    vec![(
        "maxInstanceAge",
        Value::Duration(banyan_model::time::XsdDuration { millis, ..Default::default() }),
    )]
}

/// Fills containers, lets all instances expire, and returns how many each `Expire` has evicted.
fn evictions_per_entry(mut shard: TestShard, containers: usize, instances: usize) -> Vec<usize> {
    let [application, _] = applications();
    shard.apply([create(&application, ResourceType::Application, Vec::new())]);
    for number in 0..containers {
        let container = application.child("containers").child(format!("c{number}"));
        shard.apply([create(&container, ResourceType::Container, age_limit(1_000))]);
        shard.apply(vec![instance(&container, None, 1, Vec::new()); instances]);
    }
    shard.at.0 += 3_600_000;
    let mut left = containers * instances;
    let mut evictions = Vec::new();
    while left > 0 {
        shard.apply([Operation::Expire]);
        let evicted = left - shard.records(*b"i", false).len();
        assert!(evicted > 0, "the expiry makes no progress");
        evictions.push(evicted);
        left -= evicted;
    }
    evictions
}

#[test]
fn a_backlog_expires_in_small_entries() {
    with_store(|store| assert_eq!(evictions_per_entry(TestShard::with_steps(store), 50, 1), [16, 16, 16, 2]));
    with_store(|store| {
        assert_eq!(evictions_per_entry(TestShard::with_steps(store), 1, 2_500), [1_024, 1_024, 452])
    });
}

#[test]
fn a_backlog_expires_as_in_release_0_4_0_until_the_feature_is_enabled() {
    let start = |store: &Store| TestShard::start(store, OLD, Timestamp(1_000));
    with_store(|store| assert_eq!(evictions_per_entry(start(store), 300, 1), [256, 44]));
    with_store(|store| assert_eq!(evictions_per_entry(start(store), 1, 4_100), [4_096, 4]));
}

fn request_id(session: u64) -> RequestId {
    RequestId { session, sequence: 1, acked_below: 0 }
}

/// Applies one request in each session, as CoAP messages do.
fn use_sessions(shard: &mut TestShard, sessions: impl IntoIterator<Item = u64>) {
    let [application, _] = applications();
    let entry = |session| {
        convert::command_into_bytes(Command {
            id: request_id(session),
            at: shard.at,
            hops: 0,
            trace: None,
            entity: Entity("/m2m".to_owned()),
            operation: delete(&application),
        })
    };
    let entries: Vec<_> = sessions.into_iter().map(entry).collect();
    shard.commit(&entries);
}

/// Returns the number of these sessions whose reply is still recorded.
fn replies(shard: &TestShard, sessions: impl IntoIterator<Item = u64>) -> usize {
    let view = shard.replica.view();
    sessions
        .into_iter()
        .filter(|session| apply::recorded(&view, request_id(*session)).unwrap().is_some())
        .count()
}

/// Lets time pass with a leader whose timer is exact.
fn pass_minutes(shard: &mut TestShard, minutes: i64) {
    let until = Timestamp(shard.at.0 + minutes * MINUTE_MS);
    for _ in 0..1_000 {
        let due = apply::next_due(&shard.replica.view()).unwrap();
        let Some(due) = due.filter(|due| *due <= until) else {
            shard.at = until;
            return;
        };
        shard.at = shard.at.max(due);
        shard.apply([Operation::Expire]);
    }
    panic!("the expiry makes no progress");
}

#[track_caller]
fn assert_no_session_is_left(shard: &TestShard) {
    let view = shard.replica.view();
    let mut count = 0;
    let scanned = view.scan(&Range::sessions(), false, &mut |_, _| {
        count += 1;
        ControlFlow::Continue(())
    });
    scanned.unwrap();
    assert_eq!((count, apply::next_due(&view).unwrap()), (0, None));
}

#[test]
fn one_entry_reads_few_sessions_and_only_idle_ones_expire() {
    with_store(|store| {
        let mut shard = TestShard::with_steps(store);
        let idle = || (1_001..=2_000).chain([u64::MAX]);
        use_sessions(&mut shard, idle());
        pass_minutes(&mut shard, 15);
        use_sessions(&mut shard, 1..=1_000);
        shard.at.0 += MINUTE_MS;
        // The first three steps read only sessions that are in use.
        let left = [(); 5].map(|()| {
            shard.apply([Operation::Expire]);
            replies(&shard, idle())
        });
        assert_eq!(left, [1_001, 1_001, 1_001, 977, 721]);
        pass_minutes(&mut shard, 14);
        assert_eq!((replies(&shard, idle()), replies(&shard, 1..=1_000)), (0, 1_000));
        pass_minutes(&mut shard, 3);
        assert_no_session_is_left(&shard);
    });
}

#[test]
fn a_jump_of_the_clock_postpones_the_expiry_of_all_sessions_with_few_changes() {
    with_store(|store| {
        let mut shard = TestShard::with_steps(store);
        use_sessions(&mut shard, 1..=1_000);
        shard.changes_max = 0;
        shard.at.0 += 60 * MINUTE_MS;
        pass_minutes(&mut shard, 15);
        assert_eq!(replies(&shard, 1..=1_000), 1_000);
        assert!(shard.changes_max < 10, "{} changes", shard.changes_max);
        pass_minutes(&mut shard, 1);
        assert_no_session_is_left(&shard);
    });
}

#[test]
fn sessions_from_before_the_feature_expire() {
    with_store(|store| {
        let mut shard = TestShard::start(store, OLD, Timestamp(1_000));
        use_sessions(&mut shard, 1..=300);
        shard.enable_steps();
        pass_minutes(&mut shard, 15);
        assert_eq!(replies(&shard, 1..=300), 300);
        pass_minutes(&mut shard, 17);
        assert_no_session_is_left(&shard);
    });
}

#[test]
fn a_sweep_continues_after_a_split_and_a_merge() {
    with_store(|store| {
        let mut shard = TestShard::with_steps(store);
        use_sessions(&mut shard, 1..=600);
        pass_minutes(&mut shard, 10);
        use_sessions(&mut shard, 601..=700);
        shard.at.0 += 6 * MINUTE_MS;
        shard.apply([Operation::Expire]);
        assert_eq!(replies(&shard, 1..=600), 600 - 256);
        shard.split_and_merge(store);
        pass_minutes(&mut shard, 9);
        assert_eq!((replies(&shard, 1..=600), replies(&shard, 601..=700)), (0, 100));
        pass_minutes(&mut shard, 3);
        assert_no_session_is_left(&shard);
    });
}
