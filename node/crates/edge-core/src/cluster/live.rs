//! Live streams: the new instances of a container, for clients that wait for them (docs/decisions/0071).
//!
//! An idle stream costs no requests. A stream reads the next instance only after the connection has consumed the
//! previous one, and receives a large message only when its tenant has memory for it. The id of the last event
//! records the progress, and any edge can resume from it: ids ascend in arrival order, even if the container was
//! deleted and recreated.

mod opening;

use super::{Forwarder, text_content};
use crate::metrics::GaugeGuard;
use banyan_client::{
    RequestError,
    internal::{ReserveMemory, observe_with_budget},
    observe::{Arrival, News, Observation, Observer, Position},
};
use banyan_codec::readings::stored;
use banyan_http::{
    Handler,
    handler::{EventId, LiveContent, LiveEnd, LiveEvent, LiveSelection, LiveStream},
};
use banyan_metrics::Gauge;
use banyan_model::{
    Entity, Path, Refusal, Representation, RequestPrimitive, ResourceType, ResponsePrimitive, StatusCode,
    Value,
    filter::FilterCriteria,
    primitive::Listing,
    readings::{MeasuredInstance, READINGS, ReadingsQuery, ReadingsRequest},
    restored::NameEpoch,
};
use banyan_net::{ConnectionSlot, FairPermit, TenantId, TenantMemory};
use futures_util::{FutureExt, Stream, StreamExt, stream};
use opening::OpeningQueues;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::debug;

/// How long a client waits for the container's leader before its stream starts without one.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay before a watch on the container is reopened.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Estimated memory for a message and its encoded events, as a multiple of the message's size.
const MESSAGE_COPIES: usize = 3;

/// The live streams of this edge.
#[derive(Clone)]
pub struct LiveStreams {
    stop: CancellationToken,
    open: Gauge,
    queues: OpeningQueues,
}

/// An open stream.
struct Watch {
    forwarder: Forwarder,
    request: RequestPrimitive,
    container: Path,
    names: Vec<String>,
    /// `None` while the container has no leader.
    observer: Option<Observer>,
    /// Start position of the next watch.
    beginning: Position,
    /// The last instance that the client has received. With `None`, no instance is skipped.
    last: Option<EventId>,
    _permit: FairPermit,
    _open: GaugeGuard<Gauge>,
}

impl LiveStreams {
    /// Creates the shared state of the streams, which close when `stop` is cancelled. `open` counts them.
    pub fn new(stop: CancellationToken, open: Gauge) -> LiveStreams {
        LiveStreams { stop, open, queues: OpeningQueues::new() }
    }

    /// Counts a stream as open while it exists, and ends it when the edge stops.
    pub(super) fn counted<S: Stream>(&self, stream: S) -> impl Stream<Item = S::Item> + use<S> {
        let open = GaugeGuard::of(self.open.clone());
        stream.take_until(self.stopped()).inspect(move |_| _ = &open)
    }

    /// Resolves when the edge stops, or drains the connection of the current request.
    fn stopped(&self) -> impl Future<Output = ()> + use<> {
        let drained = ConnectionSlot::current().drained();
        self.stop.clone().run_until_cancelled_owned(drained).map(drop)
    }
}

impl Forwarder {
    /// Acquires the permit for an entity's stream, and waits for its turn. The permits bound the queue.
    pub(super) async fn admit_stream(&self, entity: &Entity) -> Result<FairPermit, ResponsePrimitive> {
        let permit = self.guard.take_stream(entity).map_err(|full| *full)?;
        self.live.queues.wait(TenantId::of(&self.contacts.scl, entity), &self.live.stop).await;
        Ok(permit)
    }
}

/// Opens a stream. Unless a limit is reached, an error is the response that the same request would get without streaming.
pub(super) async fn watch(
    forwarder: &Forwarder,
    request: RequestPrimitive,
    selection: LiveSelection,
) -> Result<LiveStream, ResponsePrimitive> {
    let permit = forwarder.admit_stream(&request.requesting_entity).await?;
    let newest = newest(forwarder, &request).await?;
    let LiveSelection { names, newest: count, after } = selection;
    let (last, beginning) = match (after, count) {
        (None, Some(count)) => (None, Position::before_last(count)),
        _ => {
            let last = after.or(newest).unwrap_or(EventId::START);
            (Some(last), Position::at(last.creation_time))
        }
    };
    let container = request.target.parent().unwrap_or_default();
    // This event has only the start position, so that a client whose connection breaks before the first instance misses none.
    let first = last.map(|id| LiveEvent { id, missed: 0, content: None });
    let open = GaugeGuard::of(forwarder.live.open.clone());
    let mut watch = Watch {
        forwarder: forwarder.clone(),
        request,
        container,
        names,
        observer: None,
        beginning,
        last,
        _permit: permit,
        _open: open,
    };
    match watch.observe(LEADER_TIMEOUT).await {
        // The node has reached `request.observers_max`, and waiting would look like a container without new values.
        Err(full @ RequestError::Busy { .. }) => {
            let info = "too many watches on the container's node (request.observers_max)".to_owned();
            return Err(ResponsePrimitive { info, ..full.response() });
        }
        opened => watch.wait_or_fail(opened)?,
    }
    let events = stream::unfold(watch, |mut watch| async { Some((watch.next_event().await, watch)) });
    Ok(LiveStream::new(stream::iter(first.map(Ok)).chain(events.take_until(forwarder.live.stopped()))))
}

/// Returns the instance that arrived last; `None` if the container is empty.
async fn newest(
    forwarder: &Forwarder,
    request: &RequestPrimitive,
) -> Result<Option<EventId>, ResponsePrimitive> {
    if let Ok(filter) = &request.filter {
        let container = request.target.parent().unwrap_or_default();
        let mut latest = request.clone();
        latest.target = container.child("contentInstances").child("latest");
        latest.filter = Ok(FilterCriteria { meta_data_only: true, ..filter.clone() });
        let response = forwarder.handle(latest).await;
        if let Some(id) = response.etag.and_then(|etag| etag.parse::<EventId>().ok()) {
            // A forwarded instance arrives later than the creationTime in its eTag. Watches order instances by arrival,
            // so use the arrival time.
            let arrival = response.last_modified.unwrap_or(id.creation_time).max(id.creation_time);
            return Ok(Some(EventId { creation_time: arrival, ..id }));
        }
    }
    // Either the container is empty, or the client gets the same response as without streaming.
    let mut ordinary = request.clone();
    if request.target.name() == Some(READINGS) {
        let query = ReadingsQuery { instances_max: 1, ..ReadingsQuery::default() };
        ordinary.readings = Some(ReadingsRequest::Read(query));
    } else {
        ordinary.listing = Listing::First;
    }
    let response = forwarder.handle(ordinary).await;
    let is_empty = response.status == StatusCode::Ok && response.retarget.is_none();
    if is_empty { Ok(None) } else { Err(response) }
}

impl Watch {
    /// Opens a watch, if the container has a leader within the given time.
    async fn observe(&mut self, timeout: Duration) -> Result<(), RequestError> {
        let observation = Observation {
            scope: self.container.clone(),
            entity: self.request.requesting_entity.clone(),
            since: Some(self.beginning.clone()),
        };
        let reserve = self.reserve_memory();
        let deadline = Instant::now() + timeout;
        let observer = observe_with_budget(&self.forwarder.client, observation, reserve, deadline).await?;
        self.observer = Some(observer);
        Ok(())
    }

    /// Returns the function that charges the node's messages to the client's tenant (docs/decisions/0118).
    fn reserve_memory(&self) -> ReserveMemory {
        let tenant = TenantId::of(&self.forwarder.contacts.scl, &self.request.requesting_entity);
        let memory = self.forwarder.guard.memory(tenant);
        Arc::new(move |bytes: usize| -> Option<Box<dyn Send>> {
            if bytes <= TenantMemory::UNCHARGED_BYTES_MAX {
                return Some(Box::new(()));
            }
            let share = memory.reserve_incoming(MESSAGE_COPIES * bytes)?;
            Some(Box::new(share))
        })
    }

    /// Returns the response for a failure to open a watch, unless a retry may succeed.
    #[allow(clippy::result_large_err, reason = "the response is passed on by value")]
    fn wait_or_fail(&self, opened: Result<(), RequestError>) -> Result<(), ResponsePrimitive> {
        match opened {
            Ok(()) => {}
            Err(failure) if failure.retry_after().is_some() => {
                debug!(container = %self.container, %failure, "failed to open the watch for a live stream; retrying");
            }
            // Clients that support older releases fall back to polling.
            Err(RequestError::Refused(why)) => {
                let status = ResponsePrimitive::status(StatusCode::NotAcceptable);
                return Err(ResponsePrimitive { info: why, ..status });
            }
            Err(failure) => return Err(failure.response()),
        }
        Ok(())
    }

    /// Waits for the next instance.
    async fn next_event(&mut self) -> Result<LiveEvent, LiveEnd> {
        let refused =
            |response: ResponsePrimitive| LiveEnd::Refused(Refusal::new(response.status, response.info));
        loop {
            let Some(observer) = &mut self.observer else {
                sleep(RETRY_DELAY).await;
                let opened = self.observe(self.forwarder.timeout).await;
                self.wait_or_fail(opened).map_err(refused)?;
                continue;
            };
            match observer.next_news().await {
                Ok(News::Arrival(Arrival { container, instance, .. })) if container == self.container => {
                    if let Some(event) = self.event(instance) {
                        return Ok(event);
                    }
                }
                // An instance of a nested container.
                Ok(News::Arrival(_) | News::Position) => {}
                // Check with a RETRIEVE, and close the stream if it fails. If the container is readable after all,
                // reopen the watch from the last position.
                Ok(News::Unreadable) => {
                    newest(&self.forwarder, &self.request).await.map_err(refused)?;
                    self.observer = None;
                    if let Some(last) = self.last {
                        self.beginning = Position::at(last.creation_time);
                    }
                }
                Err(failure) => {
                    debug!(container = %self.container, %failure, "live stream aborted");
                    return Err(LiveEnd::Broken(failure.to_string()));
                }
            }
        }
    }

    /// Returns the event for an instance; `None` if the client already has it.
    fn event(&mut self, instance: MeasuredInstance) -> Option<LiveEvent> {
        let id = EventId { creation_time: instance.creation_time, sequence: instance.sequence };
        let last = self.last.replace(id).unwrap_or(EventId::START);
        if id <= last {
            self.last = Some(last);
            return None;
        }
        // The gap is unknown if the container was recreated or restored, because its counter then goes back.
        let missed =
            NameEpoch::between(last.sequence, id.sequence).filter(|_| last.sequence > 0).unwrap_or(0);
        Some(LiveEvent { id, missed, content: self.content(instance) })
    }

    /// Returns the part of an instance that the client selected.
    fn content(&self, instance: MeasuredInstance) -> Option<LiveContent> {
        let is_instance = self.request.target.name() != Some(READINGS);
        if is_instance && self.names.is_empty() {
            return Some(LiveContent::Instance(self.representation(instance)));
        }
        let MeasuredInstance { creation_time, span, content, .. } = &instance;
        let mut readings = stored(content.content_type.as_deref(), &content.bytes, *creation_time, *span);
        readings.retain(|reading| {
            let name = reading.name.as_deref().unwrap_or_default();
            self.names.is_empty() || self.names.iter().any(|known| known == name)
        });
        match readings.is_empty() {
            true => None,
            false if is_instance => Some(LiveContent::Instance(self.representation(instance))),
            false => Some(LiveContent::Readings(readings)),
        }
    }

    /// Returns an instance as a RETRIEVE would, without the attributes that a stream's client does not need.
    fn representation(&self, instance: MeasuredInstance) -> Representation {
        let MeasuredInstance { id, creation_time, mut content, .. } = instance;
        if let Some(readings_type) = &mut content.content_type {
            readings_type.truncate(banyan_codec::internal::content_type_of(readings_type).len());
            banyan_codec::internal::set_origin(readings_type, None);
        }
        let address = self.container.child("contentInstances").child(id.as_str());
        let mut representation = Representation::new(ResourceType::ContentInstance);
        representation.set("id", Value::Text(id));
        if let Some(map) = &*self.forwarder.client.map().borrow() {
            representation.set("href", Value::Text(map.scl.address(&address)));
        }
        representation.set("creationTime", Value::Datetime(creation_time));
        let size = i64::try_from(content.bytes.len()).unwrap_or(i64::MAX);
        representation.set("contentSize", Value::Long(size));
        representation.set("content", Value::Content(content));
        text_content::show_in(&mut representation);
        representation
    }
}
