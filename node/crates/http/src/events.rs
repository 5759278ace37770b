//! Live streams as server-sent events (HTML standard, 9.2), which browsers and `curl -N` read.
//!
//! Each event is a new instance. Its id lets any edge resume the stream. A stream closes as soon as the client's
//! credential becomes invalid. Streams are not compressed, because thousands of compressors would need more memory than
//! everything else here.

use crate::{
    Response, ResponseBody,
    accept::Accept,
    activity::{self, Activity},
    handler::{FleetStream, ListingError, LiveContent, LiveEnd, LiveEvent, LiveStream},
    identity::{self, CredentialWatch, Identity, no_longer_valid},
    request::{claims::Claims, criteria::pairs},
    response::{ResponseContext, http_status},
};
use banyan_codec::{
    Edition, Format, Style, encode_representation,
    readings::{FleetLayout, FleetRows, FleetWriter, Format as ReadingsFormat, Writer},
};
use banyan_model::{Entity, Refusal, StatusCode};
use banyan_net::Peer;
use bytes::Bytes;
use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use http::{HeaderMap, HeaderName, HeaderValue, header, request::Parts};
use serde_json::json;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep_until};

const MEDIA_TYPE: &str = "text/event-stream";
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
/// The media types that compete with event streams in content negotiation, because the same addresses offer them.
const OTHER_TYPES: [&str; 6] = [
    "application/xml",
    "text/xml",
    "application/json",
    "text/csv",
    "application/x-ndjson",
    "application/senml+json",
];
/// Makes a browser reconnect one second after its stream has closed.
const PREAMBLE: Bytes = Bytes::from_static(b"retry: 1000\n\n");
const COMMENT: Bytes = Bytes::from_static(b":\n\n");
/// Comment interval for a client that may be gone, which only a write reveals.
const GONE_INTERVAL: Duration = Duration::from_secs(1);

/// True if the client prefers an event stream to all other response formats.
pub(super) fn are_wanted(head: &Parts, accept: &Accept) -> bool {
    let is_best = || {
        let mut media_types = OTHER_TYPES.to_vec();
        media_types.push(MEDIA_TYPE);
        accept.choose_type(&media_types) == Some(OTHER_TYPES.len())
    };
    // The `format` parameter takes precedence over Accept.
    let names_format =
        || pairs(head.uri.query().unwrap_or_default()).flatten().any(|(name, _)| name == "format");
    is_best() && !names_format()
}

/// Returns the id of the last event that a client received before its connection broke.
pub(super) fn last_id(headers: &HeaderMap) -> Option<&str> {
    headers.get(LAST_EVENT_ID).map(|value| value.to_str().unwrap_or("not visible ASCII"))
}

/// Excludes event streams from the Accept header of a forwarded request. A forwarded response is returned only when it
/// is complete, and a stream never is.
pub(super) fn refuse(headers: &mut HeaderMap) {
    let Some(accept) = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()) else { return };
    let is_stream =
        |range: &str| range.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case(MEDIA_TYPE);
    if !accept.split(',').any(is_stream) {
        return;
    }
    let others = accept.split(',').filter(|range| !is_stream(range));
    let ranges: Vec<&str> = others.chain(["text/event-stream;q=0"]).collect();
    if let Ok(accept) = HeaderValue::try_from(ranges.join(",")) {
        headers.insert(header::ACCEPT, accept);
    }
}

/// The client of a stream, with its claims.
pub(super) struct Requester<I> {
    pub(super) watch: CredentialWatch,
    pub(super) identity: Arc<I>,
    pub(super) peer: Peer,
    pub(super) headers: HeaderMap,
    pub(super) entity: Entity,
}

impl<I: Identity> Requester<I> {
    /// Checks that the client's credentials are still valid. If the identity offers no watch, the client is identified
    /// again.
    async fn check(&self) -> Result<(), Refusal> {
        if self.watch.is_active() {
            return if self.watch.has_ended() { Err(no_longer_valid()) } else { Ok(()) };
        }
        let entity = identity::entity(&*self.identity, &self.peer, &Claims::from(&self.headers)).await?;
        if entity == self.entity {
            Ok(())
        } else {
            Err(Refusal::new(
                StatusCode::PermissionDenied,
                "the credentials now belong to a different entity",
            ))
        }
    }
}

type EncodedEvents = BoxStream<'static, Result<Bytes, LiveEnd>>;

/// A stream whose client still reads.
struct OpenStream<I> {
    events: EncodedEvents,
    requester: Requester<I>,
    comment_interval: Duration,
    comment_due: Instant,
    /// The connection, until the client half-closes it.
    connection: Option<Arc<Activity>>,
}

/// Returns a stream response, which sends a comment after each `comment_interval` without an event.
pub(super) fn response<I: Identity>(
    events: LiveStream,
    requester: Requester<I>,
    comment_interval: Duration,
    context: &ResponseContext,
) -> Response {
    let edition = context.edition;
    encoded_response(events.map_ok(move |event| written(event, edition)).boxed(), requester, comment_interval)
}

/// Like [`response`], for the feed of many containers. Only the end of a window has an id.
pub(super) fn fleet_response<I: Identity>(
    rows: FleetStream,
    requester: Requester<I>,
    comment_interval: Duration,
) -> Response {
    let mut writer = FleetWriter::new(ReadingsFormat::JsonLines, &FleetLayout::Feed);
    let events = rows.map_err(|error| LiveEnd::Broken(error.0)).map_ok(move |part| {
        let mut out = Vec::new();
        for rows in part {
            match rows {
                FleetRows::Position(time) => out.extend_from_slice(format!("id: {time}\n\n").as_bytes()),
                rows => write_data(&mut out, &writer.write(&[rows])),
            }
        }
        Bytes::from(out)
    });
    encoded_response(events.boxed(), requester, comment_interval)
}

fn encoded_response<I: Identity>(
    events: EncodedEvents,
    requester: Requester<I>,
    comment_interval: Duration,
) -> Response {
    let open = OpenStream {
        events,
        requester,
        comment_interval,
        comment_due: Instant::now() + comment_interval,
        connection: activity::connection(),
    };
    let parts = stream::unfold(Some(open), |open| async {
        let mut open = open?;
        let (part, is_last) = open.next().await?;
        Some((part, (!is_last).then_some(open)))
    });
    let mut response = Response::new(ResponseBody::stream(PREAMBLE, parts));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    // A compressing proxy would delay events.
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("private, no-cache, no-transform"));
    headers.insert(header::VARY, HeaderValue::from_static("accept"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    // Makes nginx forward each event immediately.
    headers.insert(HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"));
    response
}

impl<I: Identity> OpenStream<I> {
    /// Waits for the next part, and returns whether it is the last one.
    async fn next(&mut self) -> Option<(Result<Bytes, ListingError>, bool)> {
        let part = tokio::select! {
            event = self.events.next() => match event? {
                Ok(event) => event,
                Err(LiveEnd::Refused(refusal)) => return Some((Ok(end(&refusal)), true)),
                Err(LiveEnd::Broken(why)) => return Some((Err(ListingError(why)), true)),
            },
            () = self.requester.watch.ended() => return Some((Ok(end(&no_longer_valid())), true)),
            () = sleep_until(self.comment_due) => COMMENT,
            () = sending_ended(self.connection.as_deref()) => {
                self.connection = None;
                self.comment_interval = GONE_INTERVAL.min(self.comment_interval);
                COMMENT
            }
        };
        self.comment_due = Instant::now() + self.comment_interval;
        match self.requester.check().await {
            Ok(()) => Some((Ok(part), false)),
            Err(refusal) => Some((Ok(end(&refusal)), true)),
        }
    }
}

async fn sending_ended(connection: Option<&Activity>) {
    match connection {
        Some(connection) => connection.sending_ended().await,
        None => std::future::pending().await,
    }
}

/// Encodes an event. An event without data only advances the id from which a browser resumes.
fn written(event: LiveEvent, edition: Edition) -> Bytes {
    let LiveEvent { id, missed, content } = event;
    let mut out = Vec::new();
    if missed > 0 {
        out.extend_from_slice(format!("event: gap\ndata: {missed}\n\n").as_bytes());
    }
    out.extend_from_slice(format!("id: {id}\n").as_bytes());
    let data = match content {
        Some(LiveContent::Readings(readings)) => {
            Writer::new(ReadingsFormat::JsonLines, false).readings(&readings).into()
        }
        Some(LiveContent::Instance(instance)) => {
            encode_representation(Style { format: Format::Json, edition }, &instance)
        }
        None => Bytes::new(),
    };
    write_data(&mut out, &data);
    out.into()
}

/// Ends an event with these lines as its data.
fn write_data(out: &mut Vec<u8>, data: &[u8]) {
    const FIELD: &[u8] = b"data: ";
    let mut start = 0;
    let ends = memchr::memchr_iter(b'\n', data).chain([data.len()]);
    let lines = ends.map(|end| &data[std::mem::replace(&mut start, end + 1)..end]);
    for line in lines.filter(|line| !line.is_empty()) {
        // Otherwise, the line ends would double the buffer of a large value.
        out.reserve(FIELD.len() + line.len() + 2);
        out.extend_from_slice(FIELD);
        out.extend_from_slice(line);
        out.push(b'\n');
    }
    out.push(b'\n');
}

/// Encodes the final event, which reports why the stream has closed.
fn end(refusal: &Refusal) -> Bytes {
    let reason = json!({ "status": http_status(refusal.status).as_u16(), "reason": refusal.info });
    format!("event: end\ndata: {reason}\n\n").into()
}
