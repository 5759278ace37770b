//! Live streams: the new instances of a container, for clients that wait for them (docs/decisions/0071).
//!
//! A stream costs no requests while nothing arrives. It reads on when the connection has taken the instance before, so a slow
//! client holds one window of HTTP/2 and nothing else. What it has sent is known by the id of the last event, from which any
//! edge goes on: ids ascend in the order of arrival, also in a container that was deleted and made again.

use super::{Forwarder, text_content};
use crate::metrics::GaugeGuard;
use banyan_client::{
    RequestError,
    observe::{Arrival, News, Observation, Observer, Position},
};
use banyan_codec::readings::stored;
use banyan_http::{
    Handler,
    handler::{EventId, LiveContent, LiveEnd, LiveEvent, LiveSelection, LiveStream},
};
use banyan_metrics::Gauge;
use banyan_model::{
    Path, Refusal, Representation, RequestPrimitive, ResourceType, ResponsePrimitive, StatusCode, Value,
    filter::FilterCriteria,
    primitive::Listing,
    readings::{MeasuredInstance, READINGS, ReadingsQuery, ReadingsRequest},
};
use banyan_net::FairPermit;
use futures_util::stream;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::debug;

/// Time for which a client waits for the container's leader before its stream begins all the same.
const LEADER_WITHIN: Duration = Duration::from_secs(2);
/// Pause before a container is observed again.
const PAUSE: Duration = Duration::from_secs(1);

/// The live streams of this edge.
#[derive(Clone)]
pub struct LiveStreams {
    stop: CancellationToken,
    open: Gauge,
}

/// An open stream.
struct Watch {
    forwarder: Forwarder,
    request: RequestPrimitive,
    container: Path,
    names: Vec<String>,
    /// `None` while the container has no leader.
    observer: Option<Observer>,
    /// Where the next observer begins.
    beginning: Position,
    /// The last instance that the client has. `None`: it may get any.
    last: Option<EventId>,
    /// Said first, so that a client whose connection breaks before the first event misses nothing.
    first: Option<LiveEvent>,
    _permit: FairPermit,
    _open: GaugeGuard<Gauge>,
}

impl LiveStreams {
    /// Creates the state of streams, which end at `stop`. `open` has their number.
    pub fn new(stop: CancellationToken, open: Gauge) -> LiveStreams {
        LiveStreams { stop, open }
    }
}

/// Opens a stream. An error is the answer that the same request gets without one.
pub(super) async fn watch(
    forwarder: &Forwarder,
    request: RequestPrimitive,
    selection: LiveSelection,
) -> Result<LiveStream, ResponsePrimitive> {
    let newest = newest(forwarder, &request).await?;
    let permit = forwarder.guard.take_stream(&request.requesting_entity).map_err(|full| *full)?;
    let LiveSelection { names, newest: count, after } = selection;
    let (last, beginning) = match (after, count) {
        (None, Some(count)) => (None, Position::before_last(count)),
        _ => {
            let last = after.or(newest).unwrap_or(EventId::START);
            (Some(last), Position::at(last.creation_time))
        }
    };
    let container = request.target.parent().unwrap_or_default();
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
        first,
        _permit: permit,
        _open: open,
    };
    match watch.observe(LEADER_WITHIN).await {
        // The node has reached `request.observers_max`, and waiting would look like a container without new values.
        Err(full @ RequestError::Busy { .. }) => {
            let info = "too many watches at the container's node (request.observers_max)".to_owned();
            return Err(ResponsePrimitive { info, ..full.response() });
        }
        opened => watch.wait_or_fail(opened)?,
    }
    Ok(LiveStream::new(stream::unfold(watch, |mut watch| async {
        let event = watch.next().await?;
        Some((event, watch))
    })))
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
        let answer = forwarder.handle(latest).await;
        if let Some(id) = answer.etag.and_then(|etag| etag.parse::<EventId>().ok()) {
            // A watch orders a forwarded instance by its arrival, not by the creationTime in its eTag.
            let arrival = answer.last_modified.unwrap_or(id.creation_time).max(id.creation_time);
            return Ok(Some(EventId { creation_time: arrival, ..id }));
        }
    }
    // The container is empty, or the client gets the answer that it gets without a stream.
    let mut ordinary = request.clone();
    if request.target.name() == Some(READINGS) {
        let query = ReadingsQuery { instances_max: 1, ..ReadingsQuery::default() };
        ordinary.readings = Some(ReadingsRequest::Read(query));
    } else {
        ordinary.listing = Listing::First;
    }
    let answer = forwarder.handle(ordinary).await;
    let is_empty = answer.status == StatusCode::Ok && answer.retarget.is_none();
    if is_empty { Ok(None) } else { Err(answer) }
}

impl Watch {
    /// Opens an observer, if the container has a leader within this time.
    async fn observe(&mut self, patience: Duration) -> Result<(), RequestError> {
        let observation = Observation {
            scope: self.container.clone(),
            entity: self.request.requesting_entity.clone(),
            since: Some(self.beginning.clone()),
        };
        self.observer = Some(self.forwarder.client.observe(observation, Instant::now() + patience).await?);
        Ok(())
    }

    /// Returns the response for a failure to open an observer, unless a later attempt may succeed.
    #[allow(clippy::result_large_err, reason = "the response is passed on by value")]
    fn wait_or_fail(&self, opened: Result<(), RequestError>) -> Result<(), ResponsePrimitive> {
        match opened {
            Ok(()) => {}
            Err(failure) if failure.retry_after().is_some() => {
                debug!(container = %self.container, %failure, "a live stream waits");
            }
            // Clients that know older releases ask again and again instead.
            Err(RequestError::Refused(why)) => {
                let status = ResponsePrimitive::status(StatusCode::NotAcceptable);
                return Err(ResponsePrimitive { info: why, ..status });
            }
            Err(failure) => return Err(failure.response()),
        }
        Ok(())
    }

    /// Waits for the next instance; `None` when the edge stops.
    async fn next(&mut self) -> Option<Result<LiveEvent, LiveEnd>> {
        if let Some(first) = self.first.take() {
            return Some(Ok(first));
        }
        let stop = self.forwarder.live.stop.clone();
        stop.run_until_cancelled(self.next_event()).await
    }

    async fn next_event(&mut self) -> Result<LiveEvent, LiveEnd> {
        let refused = |answer: ResponsePrimitive| LiveEnd::Refused(Refusal::new(answer.status, answer.info));
        loop {
            let Some(observer) = &mut self.observer else {
                sleep(PAUSE).await;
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
                // An instance of a container in this one.
                Ok(News::Arrival(_) | News::Position) => {}
                // If it can be read after all, the stream goes on where it was.
                Ok(News::Unreadable) => {
                    newest(&self.forwarder, &self.request).await.map_err(refused)?;
                    self.observer = None;
                    if let Some(last) = self.last {
                        self.beginning = Position::at(last.creation_time);
                    }
                }
                Err(failure) => {
                    debug!(container = %self.container, %failure, "a live stream broke off");
                    return Err(LiveEnd::Broken(failure.to_string()));
                }
            }
        }
    }

    /// Returns the event for an instance; `None` if the client has it.
    fn event(&mut self, instance: MeasuredInstance) -> Option<LiveEvent> {
        let id = EventId { creation_time: instance.creation_time, sequence: instance.sequence };
        let last = self.last.replace(id).unwrap_or(EventId::START);
        if id <= last {
            self.last = Some(last);
            return None;
        }
        // A container that was made again counts from 1.
        let is_known = last.sequence > 0 && id.sequence > last.sequence;
        let missed = if is_known { id.sequence - last.sequence - 1 } else { 0 };
        Some(LiveEvent { id, missed, content: self.content(instance) })
    }

    /// Returns what the client has selected of an instance.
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

    /// Returns an instance as a RETRIEVE of it does, without the attributes that nobody waits for.
    fn representation(&self, instance: MeasuredInstance) -> Representation {
        let MeasuredInstance { id, creation_time, content, .. } = instance;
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
