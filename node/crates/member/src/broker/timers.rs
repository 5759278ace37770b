//! The leader's task that publishes wills, expires sessions, and ends the connections of edges that are gone.
//!
//! A will usually belongs to another subtree than its session. It is therefore published first, and only then is its timer
//! handled. If the leader fails in between, the next one publishes the will again, and the fence rejects it.

use super::Broker;
use crate::subtree::{ShardError, ShardHandle};
use banyan_broker::{OPERATIONS_MAX, address};
use banyan_client::{Client, internal::submit_batch};
use banyan_model::{Path, Timestamp};
use banyan_proto::v1::{self, BrokerStatus, broker_operation::Kind};
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use std::{
    collections::{HashMap, HashSet, VecDeque},
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// Maximum number of timers in progress. Wills for a shard without a leader stay among them.
const TIMERS_MAX: usize = 4_096;
/// Interval at which edges are checked, and the number of checks in a row that a silent edge must fail. They are counted
/// instead of timed, so that a node that was paused does not declare all edges gone.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CHECKS_MAX: u32 = 12;
/// Delay before the state is read again after a failure.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Maximum sleep time while a timer exists. The wall clock may be adjusted in the meantime.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// The time, path and suffix of a timer.
type TimerKey = (i64, Vec<String>, bytes::Bytes);

struct Timers {
    broker: Broker,
    shard: ShardHandle,
    in_progress: HashSet<TimerKey>,
    tasks: FuturesUnordered<BoxFuture<'static, Vec<TimerKey>>>,
    /// The number of checks in a row in which each edge was silent.
    silent: HashMap<u64, u32>,
    has_connections: bool,
    checked_at: Instant,
}

/// Runs the timers whenever the replica is the leader. The caller cancels the task.
pub(super) async fn run(broker: Broker, shard: ShardHandle) {
    let mut leadership = shard.group().leadership();
    while let Ok(term) = leadership.wait_for(|now| now.ready).await.map(|now| now.term) {
        let timers = Timers {
            broker: broker.clone(),
            shard: shard.clone(),
            in_progress: HashSet::new(),
            tasks: FuturesUnordered::new(),
            silent: HashMap::new(),
            has_connections: false,
            checked_at: Instant::now(),
        };
        tokio::select! {
            () = timers.lead() => {}
            _ = leadership.wait_for(|now| !now.ready || now.term != term) => {}
        }
    }
}

impl Timers {
    async fn lead(mut self) {
        // A merge brings timers and connections without a signal.
        let mut reshaped = self.broker.router.shards().parted();
        loop {
            let started = self.check_edges().and_then(|()| self.start_due());
            let retry = |_| Some(later(self.shard.now(), RETRY_DELAY));
            let until_check = CHECK_INTERVAL.saturating_sub(self.checked_at.elapsed()).max(RETRY_DELAY / 10);
            let check = self.has_connections.then(|| later(self.shard.now(), until_check));
            let mut next = started.unwrap_or_else(retry).into_iter().chain(check).min();
            loop {
                let millis =
                    next.map(|next| u64::try_from(next.0.saturating_sub(self.shard.now().0)).unwrap_or(0));
                let delay = millis.map_or(SLEEP_MAX, Duration::from_millis).min(SLEEP_MAX);
                tokio::select! {
                    () = sleep(delay), if next.is_some() => break,
                    () = crate::clock::jump(), if next.is_some() => break,
                    Ok(()) = reshaped.changed() => break,
                    Some(done) = self.tasks.next() => {
                        self.in_progress.retain(|key| !done.contains(key));
                        break;
                    }
                    added = self.shard.timer_added() => next = next.into_iter().chain(added).min(),
                }
            }
        }
    }

    /// Starts to handle the due timers, and returns the time of the next one.
    fn start_due(&mut self) -> Result<Option<Timestamp>, ShardError> {
        let count = TIMERS_MAX.saturating_sub(self.in_progress.len()).min(OPERATIONS_MAX);
        let due = self.shard.due_timers(count, |timer| !self.in_progress.contains(&key(timer)))?;
        let mut by_target: HashMap<Option<Path>, Vec<_>> = HashMap::new();
        for (timer, will) in due.timers {
            self.in_progress.insert(key(&timer));
            let target = will.as_ref().map(|will| address::path(&will.address).subtree().path());
            by_target.entry(target).or_default().push((timer, will));
        }
        for (target, timers) in by_target {
            self.tasks.push(handle(self.broker.router.client().clone(), target, timers).boxed());
        }
        // Without capacity, the next completed task continues.
        Ok(due.next.filter(|_| count > 0))
    }

    /// Ends the connections of the edges that have been silent for too long.
    fn check_edges(&mut self) -> Result<(), ShardError> {
        if self.has_connections && self.checked_at.elapsed() < CHECK_INTERVAL {
            return Ok(());
        }
        let edges = self.shard.connected_edges()?;
        self.checked_at = Instant::now();
        self.has_connections = !edges.is_empty();
        let silent = edges.into_iter().filter(|edge| self.broker.is_silent(*edge));
        self.silent =
            silent.map(|edge| (edge, self.silent.get(&edge).map_or(1, |checks| checks + 1))).collect();
        for (edge, checks) in &mut self.silent {
            if *checks >= CHECKS_MAX {
                *checks = 0;
                let ending = end_connections(self.broker.clone(), self.shard.clone(), *edge);
                self.tasks.push(ending.map(|()| Vec::new()).boxed());
            }
        }
        Ok(())
    }
}

fn key(timer: &v1::MqttTimer) -> TimerKey {
    (timer.at_ms, timer.path.clone().unwrap_or_default().segments, timer.suffix.clone())
}

fn later(now: Timestamp, delay: Duration) -> Timestamp {
    Timestamp(now.0.saturating_add(i64::try_from(delay.as_millis()).unwrap_or(i64::MAX)))
}

/// Publishes the wills of some timers to one subtree, then handles the timers.
async fn handle(
    client: Client,
    target: Option<Path>,
    timers: Vec<(v1::MqttTimer, Option<v1::MqttPublish>)>,
) -> Vec<TimerKey> {
    let (timers, wills): (Vec<_>, Vec<_>) = timers.into_iter().unzip();
    let keys = timers.iter().map(key).collect();
    let wills = wills
        .into_iter()
        .flatten()
        .map(|will| Kind::Publish(Box::new(v1::MqttPublish { is_will: true, ..will })));
    if let Some(target) = target {
        write(&client, wills.map(|will| (target.clone(), will)).collect()).await;
    }
    let subtree =
        |timer: &v1::MqttTimer| timer.path.clone().map(Path::from).unwrap_or_default().subtree().path();
    write(&client, timers.into_iter().map(|timer| (subtree(&timer), Kind::Timer(timer))).collect()).await;
    keys
}

async fn end_connections(broker: Broker, shard: ShardHandle, edge: u64) {
    tracing::warn!(
        shard = shard.id().0,
        "an edge is gone; ending its MQTT connections and publishing their wills"
    );
    let mut after = None;
    // After a failure, a later check starts again.
    while broker.is_silent(edge)
        && let Ok(connections) = shard.connections(edge, after.as_ref(), OPERATIONS_MAX)
        && let Some(last) = connections.last()
    {
        after = Some(last.clone());
        let operations = connections.into_iter().map(|connection| {
            let disconnect = v1::MqttDisconnect {
                session: Some((&connection.session).into()),
                id: Some(v1::MqttConnectionId { edge, serial: connection.serial }),
                publishes_will: true,
                is_abrupt: true,
                ..v1::MqttDisconnect::default()
            };
            (connection.session.subtree().path(), Kind::Disconnect(disconnect))
        });
        write(broker.router.client(), operations.collect()).await;
    }
}

/// Writes operations to their subtrees, and logs those that are rejected.
async fn write(client: &Client, operations: Vec<(Path, Kind)>) {
    let mut by_subtree: HashMap<Path, VecDeque<Kind>> = HashMap::new();
    for (subtree, operation) in operations {
        by_subtree.entry(subtree).or_default().push_back(operation);
    }
    let mut writes: FuturesUnordered<_> = by_subtree
        .into_iter()
        .map(|(subtree, operations)| write_subtree(client, subtree, operations))
        .collect();
    while writes.next().await.is_some() {}
}

async fn write_subtree(client: &Client, subtree: Path, mut queue: VecDeque<Kind>) {
    while !queue.is_empty() {
        let count = banyan_broker::batch_length(queue.iter());
        let operations = queue.range(..count).map(|kind| v1::BrokerOperation { kind: Some(kind.clone()) });
        let batch = v1::BrokerBatch {
            subtree: Some((&subtree).into()),
            operations: operations.collect(),
            may_truncate: true,
            ..Default::default()
        };
        let outcome = submit_batch(client, &subtree, &batch, |_| ()).await;
        queue.drain(..outcome.as_ref().map_or(count, Vec::len));
        let reasons = match outcome {
            Ok(results) => {
                let rejected = results.into_iter().filter(|result| result.status() == BrokerStatus::Rejected);
                rejected.map(|result| format!("status {}: {}", result.status_code, result.reason)).collect()
            }
            Err(error) => vec![error.to_string()],
        };
        if let Some(reason) = reasons.first() {
            tracing::warn!(%subtree, count = reasons.len(), reason, "MQTT will or timer was rejected");
        }
    }
}
