//! Response body, with a callback for when the connection has consumed all of it.

use crate::{
    activity::OpenRequest,
    gzip::Compressor,
    handler::{ListingError, Pages, SentCallback},
    memory::BodyMeter,
};
use banyan_codec::OpenDocument;
use banyan_net::TenantMemory;
use bytes::Bytes;
use futures_util::{Stream, stream};
use hyper::body::{Body, Frame, SizeHint};
use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};
use tokio::time::{Sleep, sleep};

/// Time within which the host of a disconnected client resets the connection after receiving data.
const RESET_DELAY: Duration = Duration::from_secs(1);
/// Maximum size of a frame. Without vectored writes, hyper copies a frame into a buffer that never shrinks.
const FRAME_BYTES_MAX: usize = 64 << 10;

/// A complete body, or a body that is streamed page by page. A streamed body holds one page and fetches the next when
/// the connection has consumed it.
///
/// If a confirmation is requested, the body is sent in two parts. The last bytes follow after the connection has had a
/// chance to write the others, so a connection that is known to be broken never consumes the complete body. A client
/// that has half-closed may be gone without any indication. In that case the last bytes are sent one by one after a
/// delay: by then the client's host has reset the connection, and writing the second-to-last byte fails.
#[derive(Debug, Default)]
pub struct ResponseBody {
    first: Bytes,
    last: Bytes,
    /// True once the connection had a chance to write the first part.
    turn: bool,
    on_sent: Option<SentCallback>,
    /// Delay before the last bytes for a client that may be gone.
    pause: Option<Pin<Box<Sleep>>>,
    rest: Option<Rest>,
    /// If set, `first`, `last` and `rest` are compressed.
    compressor: Option<Box<Compressor>>,
    /// The request to which this body responds.
    request: Option<OpenRequest>,
    meter: Option<Box<BodyMeter>>,
}

/// Parts that follow the first one. An empty part only signals progress.
struct Rest(Pin<Box<dyn Stream<Item = Result<Bytes, ListingError>> + Send>>);

impl std::fmt::Debug for Rest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Rest")
    }
}

/// Part of a listing that follows its first page.
struct ListingRest {
    /// `None` after the end of the document was written.
    document: Option<OpenDocument>,
    pages: Pages,
}

impl ListingRest {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, ListingError>>> {
        let Some(document) = &mut self.document else { return Poll::Ready(None) };
        let part = match std::task::ready!(Pin::new(&mut self.pages).poll_next(cx)) {
            Some(Ok(page)) => {
                // The result is empty if the document has no such list, for example because the edition lacks it.
                let entries = document.entries(&page.list, &page.entries);
                entries.ok_or_else(|| {
                    ListingError(format!("received more entries for list {} after it had ended", page.list))
                })
            }
            Some(Err(broken)) => Err(broken),
            None => Ok(self.document.take().map(OpenDocument::end).unwrap_or_default()),
        };
        Poll::Ready(Some(part))
    }
}

impl ResponseBody {
    /// Creates a listing that starts with `first`.
    pub(super) fn listing(first: Bytes, document: OpenDocument, pages: Pages) -> ResponseBody {
        let mut rest = ListingRest { document: Some(document), pages };
        ResponseBody::stream(first, stream::poll_fn(move |cx| rest.poll(cx)))
    }

    /// Creates a body that starts with `first`. Further parts are fetched as the connection consumes them.
    pub(super) fn stream(
        first: Bytes,
        rest: impl Stream<Item = Result<Bytes, ListingError>> + Send + 'static,
    ) -> ResponseBody {
        ResponseBody { first, rest: Some(Rest(Box::pin(rest))), ..ResponseBody::default() }
    }

    /// Calls `on_sent` if and when the connection has consumed the complete body.
    pub fn confirm(&mut self, on_sent: SentCallback) {
        self.last = self.first.split_off(self.first.len().saturating_sub(2));
        self.on_sent = Some(on_sent);
    }

    /// Takes the confirmation callback, for a protocol that detects delivery by itself.
    pub fn take_confirmation(&mut self) -> Option<SentCallback> {
        self.on_sent.take()
    }

    /// Returns the first part: the whole body, unless it is a listing.
    pub fn beginning(&self) -> &[u8] {
        &self.first
    }

    /// True if the body is written page by page.
    pub(super) fn is_listing(&self) -> bool {
        self.rest.is_some()
    }

    /// Sends the body as gzip.
    pub(super) fn compress(&mut self) {
        self.compressor = Some(Box::new(Compressor::new()));
    }

    pub(super) fn is_compressed(&self) -> bool {
        self.compressor.is_some()
    }

    /// Charges the body to a tenant's memory.
    pub(super) fn meter(&mut self, mut meter: BodyMeter) {
        self.first = meter.charged(std::mem::take(&mut self.first));
        self.meter = Some(Box::new(meter));
    }

    /// Keeps the request open until the connection has consumed the body.
    pub(super) fn belongs_to(&mut self, request: OpenRequest) {
        self.request = Some(request);
    }
}

impl From<Bytes> for ResponseBody {
    fn from(bytes: Bytes) -> ResponseBody {
        ResponseBody { first: bytes, ..ResponseBody::default() }
    }
}

impl ResponseBody {
    /// Returns the next part, uncompressed.
    fn poll_part(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, ListingError>>> {
        while let Some(rest) = self.rest.as_mut().filter(|_| self.first.is_empty()) {
            if self.meter.as_mut().is_some_and(|meter| meter.poll_room(cx).is_pending()) {
                // Other protocols collect all parts, so they would wait for the memory that they hold themselves.
                let error = || Poll::Ready(Some(Err(ListingError(TenantMemory::EXHAUSTED.to_owned()))));
                return if self.request.is_some() { Poll::Pending } else { error() };
            }
            self.first = match (std::task::ready!(rest.0.as_mut().poll_next(cx)), &mut self.meter) {
                (Some(Ok(part)), Some(meter)) => meter.charged(part),
                (Some(Ok(part)), None) => part,
                (end, _) => {
                    self.rest = None;
                    return Poll::Ready(end);
                }
            };
            // The connection counts as active while the client reads.
            self.request.iter().for_each(OpenRequest::touch);
        }
        if self.first.len() > FRAME_BYTES_MAX {
            return Poll::Ready(Some(Ok(self.first.split_to(FRAME_BYTES_MAX))));
        }
        if !self.first.is_empty() {
            return Poll::Ready(Some(Ok(std::mem::take(&mut self.first))));
        }
        if self.last.is_empty() {
            return Poll::Ready(None);
        }
        if self.last.len() > 1 && self.request.as_ref().is_some_and(OpenRequest::has_sending_ended) {
            let pause = self.pause.get_or_insert_with(|| Box::pin(sleep(RESET_DELAY)));
            std::task::ready!(pause.as_mut().poll(cx));
            self.turn = false;
            return Poll::Ready(Some(Ok(self.last.split_to(1))));
        }
        if !std::mem::replace(&mut self.turn, true) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if let Some(on_sent) = self.on_sent.take() {
            on_sent.call();
        }
        Poll::Ready(Some(Ok(std::mem::take(&mut self.last))))
    }

    fn poll_compressed(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, ListingError>>> {
        loop {
            if let Some(part) = self.compressor.as_mut().and_then(|compressor| compressor.part()) {
                return Poll::Ready(Some(Ok(part)));
            }
            match std::task::ready!(self.poll_part(cx)) {
                Some(Ok(part)) => {
                    if let Some(compressor) = &mut self.compressor {
                        compressor.add(part);
                    }
                }
                Some(Err(broken)) => return Poll::Ready(Some(Err(broken))),
                None => return Poll::Ready(self.compressor.take().map(|compressor| Ok(compressor.end()))),
            }
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = ListingError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ListingError>>> {
        let part = match self.compressor {
            None => self.poll_part(cx),
            Some(_) => self.poll_compressed(cx),
        };
        part.map(|part| part.map(|part| part.map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_empty() && self.last.is_empty() && self.rest.is_none() && self.compressor.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        match (&self.rest, &self.compressor) {
            (None, None) => SizeHint::with_exact((self.first.len() + self.last.len()) as u64),
            _ => SizeHint::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt;
    use std::sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    };

    fn body(text: &'static str) -> (ResponseBody, Arc<AtomicBool>) {
        let mut body = ResponseBody::from(Bytes::from_static(text.as_bytes()));
        let told = Arc::default();
        let tell: Arc<AtomicBool> = Arc::clone(&told);
        body.confirm(SentCallback::new(move || tell.store(true, Ordering::Relaxed)));
        (body, told)
    }

    #[tokio::test]
    async fn the_callback_runs_with_the_last_bytes_and_not_before() {
        let (mut response, told) = body("notify");
        assert_eq!(response.size_hint().exact(), Some(6));
        let first = response.frame().await.expect("a frame").expect("no error");
        assert_eq!(first.into_data().expect("data"), "noti");
        assert!(!told.load(Ordering::Relaxed));
        let last = response.frame().await.expect("a frame").expect("no error");
        assert_eq!(last.into_data().expect("data"), "fy");
        assert!(told.load(Ordering::Relaxed) && response.is_end_stream());
    }

    #[tokio::test]
    async fn a_dropped_body_does_not_run_the_callback() {
        let (mut response, told) = body("notify");
        let _ = response.frame().await;
        drop(response);
        assert!(!told.load(Ordering::Relaxed));
    }

    #[tokio::test]
    async fn a_body_without_a_callback_is_one_frame() {
        let mut response = ResponseBody::from(Bytes::from_static(b"x"));
        assert_eq!(response.frame().await.expect("a frame").expect("ok").into_data().expect("data"), "x");
        assert!(response.frame().await.is_none());
    }
}
