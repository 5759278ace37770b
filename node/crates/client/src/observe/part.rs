//! The part of a watch that follows one shard across leader changes.

use super::{
    Arrival, BACKOFF_MAX, Observation,
    messages::{Messages, ReserveMemory},
    progress::Progress,
};
use crate::{Client, RequestError, request::ATTEMPT_TIMEOUT, target::RequestTarget};
use banyan_model::{
    Path, Timestamp,
    placement::{NodeId, ShardId},
    readings::MeasuredInstance,
};
use banyan_program::backoff::Backoff;
use banyan_proto::v1;
use futures_util::{Stream, stream};
use std::{collections::VecDeque, sync::Arc, time::Duration};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};
use tonic::{Code, Status};

const BACKOFF_MIN: Duration = Duration::from_millis(30);
/// Retry-After value when a node has reached its watch limit.
const BUSY_RETRY_AFTER: Duration = Duration::from_secs(5);

/// A watch on the containers of one shard.
pub(super) struct WatchPart {
    client: Client,
    observation: Arc<Observation>,
    target: RequestTarget,
    progress: Progress,
    arrivals: Option<Messages>,
    reserve: Option<ReserveMemory>,
    backoff: Backoff,
    /// Number of attempts without a known leader, which go to the replicas round-robin.
    turn: usize,
    was_open: bool,
    events: VecDeque<PartEvent>,
}

pub(super) enum PartEvent {
    /// The first stream is open. Contains its start time, unless the observation specified a time for the shard.
    Open(Option<Timestamp>),
    Arrivals(Vec<Arrival>),
    CompleteBefore(Timestamp),
    Unreadable,
    RetainedComplete,
    /// The part has stopped, because other shards now own its slots.
    Detached(Progress),
    Failed(RequestError),
}

/// The reason why a part has no stream.
enum NoStream {
    /// There is currently no leader, or the leader has changed.
    Later,
    /// The shard was split or merged.
    Reshaped,
    Failed(RequestError),
}

impl WatchPart {
    /// Creates a part. With `was_open`, the part resumes from earlier parts and does not report [`PartEvent::Open`].
    pub(super) fn new(
        client: Client,
        observation: Arc<Observation>,
        target: RequestTarget,
        progress: Progress,
        was_open: bool,
        reserve: Option<ReserveMemory>,
    ) -> WatchPart {
        WatchPart {
            client,
            observation,
            target,
            progress,
            arrivals: None,
            reserve,
            backoff: Backoff::new(BACKOFF_MIN, BACKOFF_MAX),
            turn: 0,
            was_open,
            events: VecDeque::new(),
        }
    }

    /// Returns the events of the part. The last one is a failure, or [`PartEvent::Detached`], which the caller can
    /// request by dropping the sender of `detach`.
    pub(super) fn events(self, detach: oneshot::Receiver<()>) -> impl Stream<Item = PartEvent> + Send {
        stream::unfold(Some((self, detach)), |state| async move {
            let (mut part, mut detach) = state?;
            // `part.progress` already counts the queued events as returned, so emit them before detaching.
            let event = match part.events.pop_front() {
                Some(event) => event,
                None => tokio::select! {
                    biased;
                    _ = &mut detach => PartEvent::Detached(part.progress.clone()),
                    event = part.next() => event,
                },
            };
            let is_last = matches!(event, PartEvent::Detached(_) | PartEvent::Failed(_));
            Some((event, (!is_last).then_some((part, detach))))
        })
    }

    /// Waits for the next event. The future is pending only while no event is queued.
    async fn next(&mut self) -> PartEvent {
        loop {
            if let Some(event) = self.events.pop_front() {
                return event;
            }
            if let Some(arrivals) = &mut self.arrivals {
                match arrivals.next(self.reserve.as_ref()).await {
                    Ok(Some(message)) => self.receive(message, false),
                    Ok(None) => self.arrivals = None,
                    Err(status) => {
                        tracing::debug!(%status, "watch stream failed");
                        self.arrivals = None;
                    }
                }
                continue;
            }
            match self.open().await {
                Ok(()) => {}
                Err(NoStream::Later) => sleep(self.backoff.failed(rand::random())).await,
                Err(NoStream::Reshaped) => return PartEvent::Detached(self.progress.clone()),
                Err(NoStream::Failed(error)) => return PartEvent::Failed(error),
            }
        }
    }

    /// Opens a stream to the presumed shard leader, and receives the first message.
    async fn open(&mut self) -> Result<(), NoStream> {
        let client = self.client.clone();
        let state = client.state();
        let Ok(_permit) = state.observers_opening.acquire().await else { return Err(NoStream::Later) };
        let map = state.map().ok_or(NoStream::Later)?;
        let shard = self.target.shard(&map).ok_or(NoStream::Reshaped)?;
        let leader = state.leader(shard.id).filter(|leader| state.is_up(*leader));
        let node = match leader {
            Some(leader) => leader,
            None => {
                self.turn += 1;
                *shard.replicas.get(self.turn % shard.replicas.len().max(1)).ok_or(NoStream::Later)?
            }
        };
        let request = v1::ObserveRequest {
            scope: Some((&self.observation.scope).into()),
            shard: shard.id.0,
            last_slot: self.target.last_slot(),
            requesting_entity: self.observation.entity.0.clone(),
            since_ms: self.progress.since().map(|time| time.0),
            newest: self.observation.since.as_ref().map_or(0, |since| since.newest),
            with_retained: self.progress.owes_retained(),
        };
        let channel = state.observer_channel(node).map_err(|error| {
            tracing::debug!(%node, error = &error as &dyn std::error::Error, "failed to create a channel for a watch");
            NoStream::Later
        })?;
        let opening = async {
            let mut arrivals = Messages::open(channel, request).await?;
            // The first message has no instances.
            let first = arrivals.next(None).await?;
            Ok::<_, Status>((arrivals, first))
        };
        match timeout(ATTEMPT_TIMEOUT, opening).await {
            Ok(Ok((arrivals, Some(first)))) => {
                self.arrivals = Some(arrivals);
                let is_leader = first.not_leader.is_none();
                let begins_at =
                    first.complete_before_ms.map(Timestamp).filter(|_| self.progress.since().is_none());
                if let Some(time) = begins_at {
                    self.progress.begin_at(time);
                }
                self.receive(first, true);
                if is_leader {
                    state.set_leader(shard.id, node);
                    self.events.extend((!self.was_open).then_some(PartEvent::Open(begins_at)));
                    self.was_open = true;
                    self.backoff.succeeded();
                }
                Ok(())
            }
            Ok(Err(status)) if status.code() == Code::Unimplemented => {
                let why = "a node runs an older release that does not support live streams".to_owned();
                Err(NoStream::Failed(RequestError::Refused(why)))
            }
            // The node has reached its watch limit, but is still the leader. An open watch waits for capacity.
            Ok(Err(status)) if status.code() == Code::ResourceExhausted && self.was_open => {
                Err(NoStream::Later)
            }
            Ok(Err(status)) if status.code() == Code::ResourceExhausted => {
                Err(NoStream::Failed(RequestError::Busy { retry_after: BUSY_RETRY_AFTER }))
            }
            failure => {
                tracing::debug!(%node, ?failure, "failed to open a watch stream");
                // A new channel reloads the certificates.
                state.remove_observer_channel(node);
                state.remove_leader(shard.id, node);
                Err(NoStream::Later)
            }
        }
    }

    /// Handles a message from the stream. The first message (`is_first`) specifies where the stream starts.
    fn receive(&mut self, message: v1::Arrivals, is_first: bool) {
        let v1::Arrivals { container, instances, complete_before_ms, not_leader, unreadable, retained } =
            message;
        if let Some(v1::NotLeader { shard, leader, .. }) = not_leader {
            self.arrivals = None;
            match leader {
                0 => self.client.state().forget_leader(ShardId(shard)),
                leader => self.client.state().set_leader(ShardId(shard), NodeId(leader)),
            }
            return;
        }
        let container = container.map(Path::from).unwrap_or_default();
        let mut arrivals = Vec::new();
        for instance in instances {
            match MeasuredInstance::try_from(instance) {
                Ok(instance) => {
                    let is_retained = retained.contains(&instance.sequence);
                    arrivals.extend(self.progress.accept(&container, instance, is_retained));
                }
                Err(error) => return self.events.push_back(PartEvent::Failed(error.into())),
            }
        }
        if !arrivals.is_empty() {
            self.events.push_back(PartEvent::Arrivals(arrivals));
        }
        self.events.extend(unreadable.then_some(PartEvent::Unreadable));
        let Some(time) = complete_before_ms.map(Timestamp) else { return };
        if !is_first {
            self.events.extend(self.progress.owes_retained().then_some(PartEvent::RetainedComplete));
            self.progress.complete_before(time);
        }
        self.events.push_back(PartEvent::CompleteBefore(time));
    }
}
