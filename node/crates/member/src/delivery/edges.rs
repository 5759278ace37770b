//! The connected edges, and the distribution of jobs among them.
//!
//! Each edge reports how many jobs it can run concurrently. The next job goes to the edge with the largest share of
//! free slots, so a slow edge gets fewer jobs and a new edge is used immediately. When an edge's stream closes, its
//! pending jobs go to another edge.

mod holder;

use super::DeliveryFailures;
use crate::request::SlotPool;
use banyan_proto::{
    convert,
    v1::{ConnectedEdge, DeliveryJob, DeliveryResult, EdgeAbility, EdgeReport, EgressReady},
};
use futures_util::{Stream, future::join_all};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::sync::{Notify, mpsc, oneshot, watch};

/// Upper bound for the number of slots that an edge reports.
const SLOTS_MAX: u32 = 65_536;
/// Number of edges that may lose a job before it counts as failed.
const EDGES_PER_TRY: usize = 3;

/// The edges that are connected to this node; cheap to clone.
#[derive(Clone, Default)]
pub struct Edges {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    state: Mutex<State>,
    /// Notified when a slot becomes free.
    slot_free: Notify,
    slots: SlotPool,
    count: watch::Sender<usize>,
    failures: Arc<DeliveryFailures>,
}

#[derive(Default)]
struct State {
    next_edge: u64,
    next_job: u64,
    edges: BTreeMap<u64, Edge>,
    /// The edge that last reached each contact.
    holders: holder::Holders,
}

struct Edge {
    name: String,
    report: Option<EdgeReport>,
    abilities: BTreeSet<EdgeAbility>,
    slots: u32,
    /// Number of the last job sent to this edge, so that equally loaded edges take turns.
    last: u64,
    /// The channel's capacity is `slots`, so that an edge with a free slot always accepts a job.
    jobs: mpsc::Sender<DeliveryJob>,
    unanswered: HashMap<u64, oneshot::Sender<DeliveryResult>>,
}

impl Edge {
    fn free(&self) -> u64 {
        u64::from(self.slots).saturating_sub(self.unanswered.len() as u64)
    }

    fn can_do(&self, job: &DeliveryJob) -> bool {
        match job.needs() {
            EdgeAbility::Unspecified => true,
            ability => self.abilities.contains(&ability),
        }
    }

    /// Assigns the next number to a job and sends the job to this edge.
    fn take(&mut self, job: &DeliveryJob, last: &mut u64) -> Option<oneshot::Receiver<DeliveryResult>> {
        let number = *last + 1;
        self.jobs.try_send(DeliveryJob { job: number, ..job.clone() }).ok()?;
        *last = number;
        self.last = number;
        let (sender, receiver) = oneshot::channel();
        self.unanswered.insert(number, sender);
        Some(receiver)
    }
}

impl Edges {
    /// Registers an edge without special capabilities. Dropping either half removes the edge.
    pub fn attach(&self, name: &str, slots: u32) -> (Jobs, Results) {
        self.connect(&EgressReady { edge: name.to_owned(), slots, ..EgressReady::default() })
    }

    /// Registers an edge that opened its stream. Dropping either half removes the edge.
    pub(crate) fn connect(&self, ready: &EgressReady) -> (Jobs, Results) {
        let slots = ready.slots.clamp(1, SLOTS_MAX);
        let (jobs, receiver) = mpsc::channel(slots as usize);
        let id = {
            let mut state = self.inner.state.lock();
            state.next_edge += 1;
            let id = state.next_edge;
            let edge = Edge {
                name: ready.edge.clone(),
                report: None,
                abilities: abilities(ready),
                slots,
                last: 0,
                jobs,
                unanswered: HashMap::new(),
            };
            state.edges.insert(id, edge);
            self.publish(&state);
            id
        };
        self.inner.slot_free.notify_waiters();
        tracing::info!(edge = ready.edge, slots, "edge connected for deliveries");
        let end = |_| End { edges: self.clone(), id };
        (Jobs { receiver, _end: end(()) }, Results { end: end(()) })
    }

    /// Publishes the number of edges and of their slots. Without edges, no job waits for a slot, so that each can fail.
    fn publish(&self, state: &State) {
        self.inner.count.send_replace(state.edges.len());
        let slots = state.edges.values().map(|edge| edge.slots as usize).reduce(usize::saturating_add);
        self.inner.slots.resize(slots.unwrap_or(usize::MAX));
    }

    /// Returns the slots of all edges. A job for an address that a client has chosen holds one during
    /// [`Edges::deliver`].
    pub(super) fn slots(&self) -> &SlotPool {
        &self.inner.slots
    }

    /// Returns the failure records of the queues.
    pub(super) fn failures(&self) -> Arc<DeliveryFailures> {
        Arc::clone(&self.inner.failures)
    }

    /// Returns true if any edge has the capability.
    pub(crate) fn have(&self, ability: EdgeAbility) -> bool {
        self.inner.state.lock().edges.values().any(|edge| edge.abilities.contains(&ability))
    }

    /// Returns a receiver that tracks the number of connected edges.
    pub fn count(&self) -> watch::Receiver<usize> {
        self.inner.count.subscribe()
    }

    /// Returns the connected edges with their latest reports.
    pub fn reports(&self) -> Vec<ConnectedEdge> {
        let state = self.inner.state.lock();
        let connected = |edge: &Edge| ConnectedEdge { edge: edge.name.clone(), report: edge.report.clone() };
        state.edges.values().map(connected).collect()
    }

    /// Runs a job on an edge and returns the result. The timeout `limit` starts when an edge has accepted the job.
    /// Returns `None` if no edge can run the job or none responded.
    pub(crate) async fn deliver(&self, job: &DeliveryJob, limit: Duration) -> Option<DeliveryResult> {
        if banyan_model::contact::is_held_by_an_edge(&job.contact) {
            return Box::pin(self.deliver_by_holder(job, limit)).await;
        }
        if job.needs() == EdgeAbility::Onem2m && !job.contact.is_empty() && !is_url(&job.contact) {
            return Box::pin(self.deliver_to_application(job, limit)).await;
        }
        self.deliver_by_any(job, limit).await
    }

    async fn deliver_by_any(&self, job: &DeliveryJob, limit: Duration) -> Option<DeliveryResult> {
        for _ in 0..EDGES_PER_TRY {
            let result = self.hand_out(job).await?;
            match tokio::time::timeout(limit, result).await {
                Ok(Ok(result)) => return Some(result),
                // The stream closed: try another edge.
                Ok(Err(_)) => {}
                // The edge is still running the job, so its slot stays occupied until it responds.
                Err(_) => return None,
            }
        }
        None
    }

    /// Runs a job on every capable edge that has a free slot, and returns the best result.
    pub(crate) async fn deliver_by_all(&self, job: &DeliveryJob, limit: Duration) -> Option<DeliveryResult> {
        let waiting = self.inner.state.lock().hand_out_to_all(job);
        let results = join_all(waiting.into_iter().map(|result| tokio::time::timeout(limit, result))).await;
        results.into_iter().flatten().flatten().min_by_key(convert::outcome)
    }

    /// Waits for a free slot and sends the job to that edge. Returns `None` if no edge can run the job.
    async fn hand_out(&self, job: &DeliveryJob) -> Option<oneshot::Receiver<DeliveryResult>> {
        loop {
            let mut slot_free = std::pin::pin!(self.inner.slot_free.notified());
            slot_free.as_mut().enable();
            {
                let mut state = self.inner.state.lock();
                if !state.edges.values().any(|edge| edge.can_do(job)) {
                    return None;
                }
                if let Some(result) = state.hand_out(job) {
                    return Some(result);
                }
            }
            slot_free.await;
        }
    }

    fn answered(&self, edge: u64, result: DeliveryResult) {
        let waiting = {
            let mut state = self.inner.state.lock();
            state.edges.get_mut(&edge).and_then(|edge| edge.unanswered.remove(&result.job))
        };
        let Some(waiting) = waiting else {
            return tracing::debug!(job = result.job, "ignoring the result of an unknown delivery job");
        };
        // The receiver may have timed out.
        let _ = waiting.send(result);
        self.inner.slot_free.notify_one();
    }

    fn detach(&self, id: u64) {
        let edge = {
            let mut state = self.inner.state.lock();
            let edge = state.edges.remove(&id);
            self.publish(&state);
            edge
        };
        if let Some(edge) = edge {
            tracing::info!(given_back = edge.unanswered.len(), "delivery stream of an edge closed");
            drop(edge);
            self.inner.slot_free.notify_waiters();
        }
    }
}

/// Returns true for a oneM2M target that every edge can call.
fn is_url(target: &str) -> bool {
    !target.starts_with('/') && !banyan_model::onem2m::event::is_mqtt_target(target)
}

/// Returns the edge's capabilities that this release knows. Edges of earlier releases report them as booleans.
fn abilities(ready: &EgressReady) -> BTreeSet<EdgeAbility> {
    let mut abilities: BTreeSet<EdgeAbility> = ready.abilities().collect();
    if ready.manages_devices {
        abilities.insert(EdgeAbility::ManagedDevices);
    }
    if ready.knows_positions {
        abilities.insert(EdgeAbility::Positions);
    }
    abilities
}

impl State {
    fn hand_out(&mut self, job: &DeliveryJob) -> Option<oneshot::Receiver<DeliveryResult>> {
        let share = |edge: &Edge| edge.free() * u64::from(SLOTS_MAX) / u64::from(edge.slots);
        let edge = self
            .edges
            .values_mut()
            .filter(|edge| edge.free() > 0 && edge.can_do(job))
            .max_by_key(|edge| (share(edge), std::cmp::Reverse(edge.last)))?;
        edge.take(job, &mut self.next_job)
    }

    fn hand_out_to_all(&mut self, job: &DeliveryJob) -> Vec<oneshot::Receiver<DeliveryResult>> {
        let edges = self.edges.values_mut().filter(|edge| edge.free() > 0 && edge.can_do(job));
        edges.filter_map(|edge| edge.take(job, &mut self.next_job)).collect()
    }
}

/// Jobs for one edge; the stream ends when the edge is removed.
pub struct Jobs {
    receiver: mpsc::Receiver<DeliveryJob>,
    _end: End,
}

impl Stream for Jobs {
    type Item = DeliveryJob;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<DeliveryJob>> {
        self.receiver.poll_recv(cx)
    }
}

/// Sink for the results of one edge.
pub struct Results {
    end: End,
}

impl Results {
    /// Accepts a result and frees the slot of its job.
    pub fn received(&self, result: DeliveryResult) {
        self.end.edges.answered(self.end.id, result);
    }

    /// Stores the edge's latest report.
    pub fn reported(&self, report: EdgeReport) {
        if let Some(edge) = self.end.edges.inner.state.lock().edges.get_mut(&self.end.id) {
            edge.report = Some(report);
        }
    }

    /// Records that the edge received a request from a subscriber that it had failed to notify.
    pub fn subscriber_is_back(&self, subscriber: &str) {
        self.end.edges.inner.failures.subscriber_is_back(subscriber);
    }
}

/// Removes the edge on drop.
struct End {
    edges: Edges,
    id: u64,
}

impl Drop for End {
    fn drop(&mut self) {
        self.edges.detach(self.id);
    }
}
