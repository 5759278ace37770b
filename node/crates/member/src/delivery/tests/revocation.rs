//! Tests of when subscriptions are checked, and of an accessRight's dependent shards.

use super::{List, State, subscription};
use crate::delivery::{
    attempt::QueueAction,
    dependent,
    revocation::{self, Triggers},
};
use banyan_model::{
    Path, Timestamp, dependent::Dependent, outbox::Message, outbox::OutboxEntry, placement::ShardId,
};
use banyan_raft::Leadership;
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::sync::{broadcast, watch};

const HOUR: Duration = Duration::from_secs(3600);

/// A shard with 150 subscriptions that the accessRight `r` governs. Two of the subscribers may no longer read.
struct Scene {
    state: Arc<Mutex<State>>,
    list: List,
    rights: broadcast::Sender<Path>,
    subscriptions: broadcast::Sender<Path>,
    leadership: watch::Sender<Leadership>,
}

fn right(name: &str) -> Path {
    Path::parse(&format!("/accessRights/{name}")).unwrap()
}

impl Scene {
    fn new() -> Scene {
        let state = Arc::new(Mutex::new(State {
            watching: (0..150).map(|n| (right("r"), subscription(&format!("s{n}")))).collect(),
            forbidden: [subscription("s3"), subscription("s140")].into(),
            ..State::default()
        }));
        let list = List::new(state.clone());
        let (rights, subscriptions) = (broadcast::Sender::new(4), broadcast::Sender::new(4));
        Scene { state, list, rights, subscriptions, leadership: watch::Sender::default() }
    }

    /// Runs the checks for `time` after `trigger`, and returns the subscriptions that were ended.
    async fn ended(&self, every: Duration, time: Duration, trigger: impl FnOnce()) -> Vec<String> {
        let triggers = Triggers {
            rights: self.rights.subscribe(),
            subscriptions: self.subscriptions.subscribe(),
            leadership: self.leadership.subscribe(),
        };
        trigger();
        tokio::select! {
            () = revocation::run(&self.list, every, triggers) => {}
            () = tokio::time::sleep(time) => {}
        }
        let mut ended = std::mem::take(&mut self.state.lock().log);
        ended.sort();
        ended
    }

    fn lead(&self) {
        self.leadership.send_replace(Leadership { term: 2, leader: None, is_me: true, ready: true });
    }
}

const BOTH: [&str; 2] = ["end s140 PermissionDenied", "end s3 PermissionDenied"];

#[tokio::test(start_paused = true)]
async fn a_changed_access_right_triggers_a_check_of_only_its_subscriptions() {
    let scene = Scene::new();
    let other = || drop(scene.rights.send(right("q")));
    assert!(scene.ended(Duration::ZERO, HOUR, other).await.is_empty());
    let own = || drop(scene.rights.send(right("r")));
    assert_eq!(scene.ended(Duration::ZERO, HOUR, own).await, BOTH);
}

#[tokio::test(start_paused = true)]
async fn a_new_subscription_is_checked() {
    let scene = Scene::new();
    let begin = || drop(scene.subscriptions.send(subscription("s3")));
    assert_eq!(scene.ended(Duration::ZERO, HOUR, begin).await, ["end s3 PermissionDenied"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_checks_all_subscriptions_once() {
    let scene = Scene::new();
    assert_eq!(scene.ended(Duration::ZERO, 24 * HOUR, || scene.lead()).await, BOTH);
    assert_eq!(scene.state.lock().checked_pages, 3);
}

#[tokio::test(start_paused = true)]
async fn a_check_that_fails_is_repeated_soon() {
    let scene = Scene::new();
    scene.state.lock().failing_checks = 300;
    let ended = scene.ended(Duration::ZERO, Duration::from_secs(60), || scene.lead()).await;
    assert_eq!(ended, BOTH);
    // Two rounds failed.
    assert_eq!(scene.state.lock().checked_pages, 3 * 3);
}

#[tokio::test(start_paused = true)]
async fn periodic_rounds_run_at_their_interval() {
    let scene = Scene::new();
    scene.ended(HOUR, 10 * HOUR, || scene.lead()).await;
    let rounds = scene.state.lock().checked_pages / 3;
    assert!((8..=14).contains(&rounds), "{rounds}");
}

#[tokio::test]
async fn a_dependent_shard_is_informed_once_its_lease_has_expired() {
    let mut scene = Scene::new();
    let dependent = Dependent { resource: right("r"), right: right("r"), shard: ShardId(9) };
    let queue = dependent.queue();
    let message = Message::RightChanged;
    let entry = OutboxEntry { queue: queue.clone(), sequence: 5, at: Timestamp(0), trace: None, message };
    let action = dependent::tell(&scene.list, &queue, &entry).await.unwrap();
    assert_eq!(action, QueueAction::Held(Duration::from_secs(1)));
    scene.list.age = Duration::from_secs(1);
    let action = dependent::tell(&scene.list, &queue, &entry).await.unwrap();
    assert_eq!(action, QueueAction::Again(Duration::ZERO));
    assert_eq!(scene.state.lock().log, ["tell shard 9 of /accessRights/r", "acknowledge r 5"]);
}
