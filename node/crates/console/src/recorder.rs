//! Records the edge's incoming requests while a user is watching.
//!
//! Each filter has its own buffer (`Tape`) of the newest matching requests, which expires once it is no longer read.
//! Without any buffer, the cost per request is one atomic load.
//!
//! A record holds the requestingEntity, the target, the status and the start of both bodies. It never holds
//! credentials: `Content-Type` is the only header kept.

pub use crate::renamed::recorder::*;

use banyan_http::{RequestTap, Response};
use banyan_net::Peer;
use banyan_program::clock;
use http::{Request, header};
use parking_lot::Mutex;
use serde::Serialize;
use std::{
    collections::VecDeque,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};
use tokio::time::Instant;

/// Maximum number of requests per buffer; the oldest is dropped first.
const REQUESTS_MAX: usize = 200;
/// Maximum number of buffers; the least recently read is dropped first.
const TAPES_MAX: usize = 8;
/// How long a buffer keeps recording after it was last read.
const TAPE_LIFETIME: Duration = Duration::from_secs(10);
/// Maximum recorded size of a response body, in bytes.
const RESPONSE_BYTES_MAX: usize = 4 << 10;

/// Filter for requests; all conditions must match.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RequestFilter {
    /// Prefix of the path.
    pub below: String,
    /// Substring of the requestingEntity.
    pub entity: String,
    /// Selects only rejected and failed requests.
    pub failed: bool,
}

impl RequestFilter {
    fn matches(&self, record: &RequestRecord) -> bool {
        record.uri.starts_with(&self.below)
            && record.entity.contains(&self.entity)
            && (!self.failed || record.status >= 400)
    }
}

/// A request and its response.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct RequestRecord {
    /// Sequence number in the buffer. It keeps increasing across edge restarts.
    number: u64,
    at: String,
    method: String,
    uri: String,
    /// Empty if no requestingEntity was accepted.
    entity: String,
    source: String,
    status: u16,
    millis: f64,
    content_type: String,
    body: String,
    answer: String,
}

struct Tape {
    filter: RequestFilter,
    last_read: Instant,
    next: u64,
    requests: VecDeque<RequestRecord>,
}

/// The request recorder of an edge, with one buffer per filter.
#[derive(Default)]
pub struct Recorder {
    tape_count: AtomicUsize,
    tapes: Mutex<Vec<Tape>>,
}

/// A request in progress, which is recorded once its response is ready.
pub struct OpenRecord<'a> {
    recorder: &'a Recorder,
    start: Instant,
    tap: RequestTap,
    record: RequestRecord,
}

impl Recorder {
    /// Starts recording a request. Returns `None` if there is no buffer.
    pub fn begin<B>(&self, request: &mut Request<B>, peer: &Peer) -> Option<OpenRecord<'_>> {
        if self.tape_count.load(Ordering::Relaxed) == 0 {
            return None;
        }
        let tap = RequestTap::default();
        request.extensions_mut().insert(tap.clone());
        let content_type = request.headers().get(header::CONTENT_TYPE);
        let uri = request.uri();
        let record = RequestRecord {
            number: 0,
            at: banyan_model::Timestamp(i64::try_from(now_ms()).unwrap_or(i64::MAX)).to_string(),
            method: request.method().to_string(),
            uri: uri.path_and_query().map_or_else(|| uri.path().to_owned(), ToString::to_string),
            entity: String::new(),
            source: peer.address.to_string(),
            status: 0,
            millis: 0.0,
            content_type: content_type.and_then(|of| of.to_str().ok()).unwrap_or_default().to_owned(),
            body: String::new(),
            answer: String::new(),
        };
        Some(OpenRecord { recorder: self, start: Instant::now(), tap, record })
    }

    /// Returns the matching requests with a number above `after`, oldest first, and keeps the filter's buffer recording
    /// for a while.
    pub fn read(&self, filter: &RequestFilter, after: u64) -> Vec<RequestRecord> {
        let now = Instant::now();
        let mut tapes = self.tapes.lock();
        tapes.retain(|tape| now.duration_since(tape.last_read) < TAPE_LIFETIME);
        let records = match tapes.iter_mut().find(|tape| tape.filter == *filter) {
            Some(tape) => {
                tape.last_read = now;
                tape.requests.iter().filter(|one| one.number > after).cloned().collect()
            }
            None => {
                if tapes.len() >= TAPES_MAX {
                    tapes.sort_by_key(|tape| tape.last_read);
                    tapes.remove(0);
                }
                // Start above `after`, because a browser that stayed open during an edge restart resumes from the last
                // sequence number that it saw.
                let next = now_ms().max(after + 1);
                tapes.push(Tape { filter: filter.clone(), last_read: now, next, requests: VecDeque::new() });
                Vec::new()
            }
        };
        self.tape_count.store(tapes.len(), Ordering::Relaxed);
        records
    }
}

impl OpenRecord<'_> {
    /// Records the request with its response.
    pub fn end(self, response: &Response) {
        let OpenRecord { recorder, start, tap, mut record } = self;
        let request = tap.seen();
        record.entity = request.entity.map(|entity| entity.0).unwrap_or_default();
        record.body = text(&request.body);
        record.status = response.status().as_u16();
        record.millis = start.elapsed().as_secs_f64() * 1_000.0;
        let reply = response.body().beginning();
        record.answer = text(&reply[..reply.len().min(RESPONSE_BYTES_MAX)]);
        let now = Instant::now();
        let mut tapes = recorder.tapes.lock();
        tapes.retain(|tape| now.duration_since(tape.last_read) < TAPE_LIFETIME);
        for tape in tapes.iter_mut().filter(|tape| tape.filter.matches(&record)) {
            if tape.requests.len() >= REQUESTS_MAX {
                tape.requests.pop_front();
            }
            tape.requests.push_back(RequestRecord { number: tape.next, ..record.clone() });
            tape.next += 1;
        }
        recorder.tape_count.store(tapes.len(), Ordering::Relaxed);
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn now_ms() -> u64 {
    clock::now_ms().cast_unsigned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_http::ResponseBody;
    use bytes::Bytes;

    fn play(recorder: &Recorder, path: &str, status: u16) -> bool {
        let peer = Peer {
            address: ([127, 0, 0, 1], 1).into(),
            certificates: Vec::new(),
            secure: false,
            session: None,
        };
        let mut request =
            Request::get(path).header("Authorization", "Bearer hush").body(()).expect("a request");
        let Some(recording) = recorder.begin(&mut request, &peer) else { return false };
        let mut response = Response::new(ResponseBody::from(Bytes::from_static(b"answer")));
        *response.status_mut() = http::StatusCode::from_u16(status).expect("a status");
        recording.end(&response);
        true
    }

    #[tokio::test(start_paused = true)]
    async fn only_requests_that_match_an_active_filter_are_recorded() {
        let recorder = Recorder::default();
        let all = RequestFilter::default();
        let failed = RequestFilter { below: "/m2m/a".to_owned(), failed: true, ..RequestFilter::default() };
        assert!(!play(&recorder, "/m2m/a", 200), "no filter is active");
        assert!(recorder.read(&all, 0).is_empty() && recorder.read(&failed, 0).is_empty());
        for (path, status) in [("/m2m/a", 200), ("/m2m/a/b", 404), ("/m2m/c", 404)] {
            assert!(play(&recorder, path, status));
        }
        let records = recorder.read(&all, 0);
        let uris = |records: &[RequestRecord]| records.iter().map(|one| one.uri.clone()).collect::<Vec<_>>();
        assert_eq!(uris(&records), ["/m2m/a", "/m2m/a/b", "/m2m/c"]);
        assert_eq!(uris(&recorder.read(&all, records[1].number)), ["/m2m/c"]);
        assert_eq!(uris(&recorder.read(&failed, 0)), ["/m2m/a/b"]);
        assert_eq!(records[0].answer, "answer");
        assert!(!serde_json::to_string(&records).expect("JSON").contains("hush"));

        tokio::time::advance(TAPE_LIFETIME).await;
        play(&recorder, "/m2m/a", 200);
        assert!(!play(&recorder, "/m2m/a", 200), "the filters have expired");
    }

    #[tokio::test(start_paused = true)]
    async fn the_number_and_size_of_buffers_are_bounded() {
        let recorder = Recorder::default();
        for number in 0..TAPES_MAX + 3 {
            recorder.read(&RequestFilter { entity: number.to_string(), ..RequestFilter::default() }, 0);
        }
        assert_eq!(recorder.tapes.lock().len(), TAPES_MAX);
        recorder.read(&RequestFilter::default(), 0);
        for _ in 0..REQUESTS_MAX + 5 {
            play(&recorder, "/m2m", 200);
        }
        assert_eq!(recorder.read(&RequestFilter::default(), 0).len(), REQUESTS_MAX);
    }
}
