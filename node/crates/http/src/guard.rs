//! Filter between a connection's channel and hyper: refuses ambiguous requests, disconnects slow peers, and lets clients
//! read their answers.
//!
//! The [`Scanner`] follows requests as they arrive, without buffering them. From the first ambiguous octet on, the rest
//! is withheld and hyper gets an octet sequence that makes it answer 400 and close the connection, after the answers to
//! earlier requests. A header that takes too long ends in the same way. hyper's own refusals have no body, so the guard
//! replaces them by ones that say why. Timers run only while the peer keeps us waiting: a head that arrives in one piece
//! costs none.
//!
//! A client may end its sending side after its last request and still read (`nc -N`). hyper would take it for gone, so
//! it sees that end only after the answers. Its own setting for this case, `half_close`, would stop it from reading,
//! and then nobody would notice a connection that is reset during a long poll.

mod scanner;
#[cfg(test)]
mod tests;

use crate::activity::Activity;
use banyan_net::plain_answer;
use bytes::{Buf, Bytes};
use http::StatusCode;
use scanner::{Fault, Scanner};
use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep, sleep_until},
};
use tracing::debug;

/// Time for which a refused client may go on sending. Closing at once would reset the connection, and the client might
/// lose its answer.
const DISCARD_TIME: Duration = Duration::from_secs(1);

/// Limits for slow peers.
#[derive(Clone, Copy, Debug)]
pub(super) struct SlowPeerLimits {
    /// Time limit for a head, from its start to its end; for the first one, from the start of the connection.
    pub(super) header_timeout: Duration,
    /// Time for which an answer may be blocked before the rate counts, since peers empty their buffers in bursts.
    pub(super) answer_grace: Duration,
    /// Minimum rate at which answers must be read after that, in octets per second; 0 disables it.
    pub(super) answer_rate_min: u64,
}

/// A stream that passes only unambiguous requests.
#[derive(Debug)]
pub(super) struct Guard<S, P> {
    stream: S,
    scanner: Scanner,
    limits: SlowPeerLimits,
    activity: Arc<Activity>,
    /// True once hyper gets no more octets of the client, and their end after the last answer.
    is_ended: bool,
    refusal: Option<Refusal>,
    head_timer: Option<Pin<Box<Sleep>>>,
    stall: Option<Stall>,
    /// True from the first octet of an answer until all was flushed.
    is_writing: bool,
    /// Number of requests whose answers were written and flushed.
    answered_count: u64,
    /// Rest of an answer that replaces one of hyper's own.
    own_answer: Bytes,
    discard_timer: Option<Pin<Box<Sleep>>>,
    /// Share of the limit for half-open connections; released when the first head is complete.
    half_open: Option<P>,
}

/// The end of a connection whose client is refused.
#[derive(Debug)]
struct Refusal {
    /// Octets that hyper gets instead of the rest.
    poison: &'static [u8],
    status: StatusCode,
    why: String,
}

/// State of a peer that does not read what is written.
#[derive(Debug)]
struct Stall {
    /// Time at which the peer will have read too little.
    due: Instant,
    timer: Pin<Box<Sleep>>,
}

impl<S, P> Guard<S, P> {
    pub(super) fn new(
        stream: S,
        limits: SlowPeerLimits,
        half_open: P,
        activity: Arc<Activity>,
    ) -> Guard<S, P> {
        Guard {
            stream,
            scanner: Scanner::new(),
            limits,
            activity,
            is_ended: false,
            refusal: None,
            head_timer: None,
            stall: None,
            is_writing: false,
            answered_count: 0,
            own_answer: Bytes::new(),
            discard_timer: None,
            half_open: Some(half_open),
        }
    }

    /// Waits for the client, but not for ever in the middle of a head.
    fn poll_head(&mut self, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.scanner.in_head() && self.scanner.heads() > 0 {
            return Poll::Pending;
        }
        let limit = self.limits.header_timeout;
        let timer = self.head_timer.get_or_insert_with(|| Box::pin(sleep_until(Instant::now() + limit)));
        ready!(timer.as_mut().poll(cx));
        if !self.scanner.in_head() {
            return Poll::Ready(Err(too_slow("the client sent nothing")));
        }
        self.refuse(StatusCode::REQUEST_TIMEOUT, format!("header: took longer than {limit:?}"), buffer);
        Poll::Ready(Ok(()))
    }

    fn refuse(&mut self, status: StatusCode, why: String, buffer: &mut ReadBuf<'_>) {
        debug!(why, "a request is refused before it is read");
        let refusal = self.refusal.insert(Refusal { poison: self.scanner.poison(), status, why });
        copy_poison(&mut refusal.poison, buffer);
    }

    /// True while an answer is made or written.
    fn is_answering(&self) -> bool {
        self.is_writing || self.activity.is_answering()
    }

    /// Returns the end of the client's octets, once everything before it was answered.
    fn poll_end(&self) -> Poll<io::Result<()>> {
        // Flushing the answer wakes the task again.
        if self.is_answering() { Poll::Pending } else { Poll::Ready(Ok(())) }
    }

    /// Replaces an answer of hyper's own by one that says why; returns false if the octets are something else. Answers
    /// of the service have a request that was begun and is not answered yet.
    fn replace_answer(&mut self, octets: &[u8]) -> bool {
        let is_own = !self.is_answering() && self.activity.request_count() == self.answered_count;
        if !is_own || !octets.starts_with(b"HTTP/1.") {
            return false;
        }
        let status = octets.get(9..12).and_then(|status| StatusCode::from_bytes(status).ok());
        let answer = match (&self.refusal, status) {
            (Some(refusal), _) => plain_answer::last(refusal.status, &refusal.why),
            (None, Some(status)) => plain_answer::last(status, hyper_reason(status)),
            (None, None) => return false,
        };
        self.own_answer = answer.into();
        self.is_writing = true;
        true
    }

    fn poll_stalled<T>(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        if self.limits.answer_rate_min == 0 {
            return Poll::Pending;
        }
        let due = Instant::now() + self.limits.answer_grace;
        let stall = self.stall.get_or_insert_with(|| Stall { due, timer: Box::pin(sleep_until(due)) });
        loop {
            std::task::ready!(stall.timer.as_mut().poll(cx));
            if stall.due <= Instant::now() {
                return Poll::Ready(Err(too_slow("the answer was not read")));
            }
            stall.timer.as_mut().reset(stall.due);
        }
    }

    /// Extends the deadline by the time that these octets are worth, at most to the full grace period.
    fn extend_deadline(&mut self, octets: usize) {
        let SlowPeerLimits { answer_grace: grace, answer_rate_min: rate, .. } = self.limits;
        if let Some(stall) = &mut self.stall
            && let Some(micros) = (octets as u64).saturating_mul(1_000_000).checked_div(rate)
        {
            let latest = Instant::now() + grace;
            stall.due = stall.due.checked_add(Duration::from_micros(micros)).unwrap_or(latest).min(latest);
        }
    }
}

/// Returns the reason of a refusal that hyper makes although the scanner found nothing.
fn hyper_reason(status: StatusCode) -> &'static str {
    match status {
        StatusCode::URI_TOO_LONG => "request line: the target is too long",
        StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE => "header: too long, or too many lines",
        _ => "request line: the target is no valid URI",
    }
}

fn too_slow(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, what)
}

/// Copies as much of the poison into hyper's buffer as fits.
fn copy_poison(poison: &mut &'static [u8], buffer: &mut ReadBuf<'_>) {
    let (now, later) = poison.split_at(poison.len().min(buffer.remaining()));
    buffer.put_slice(now);
    *poison = later;
}

impl<S: AsyncRead + Unpin, P: Unpin> AsyncRead for Guard<S, P> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if let Some(Refusal { poison, .. }) = &mut this.refusal {
            if poison.is_empty() {
                // Not the end of the stream: hyper would consider the client gone and drop its pending answers.
                return Poll::Pending;
            }
            copy_poison(poison, buffer);
            return Poll::Ready(Ok(()));
        }
        if this.is_ended {
            return this.poll_end();
        }
        let before = buffer.filled().len();
        match Pin::new(&mut this.stream).poll_read(cx, buffer) {
            Poll::Pending => return this.poll_head(cx, buffer),
            // TLS that ends without a word, which cannot cut off anything between two requests.
            Poll::Ready(Err(failure))
                if failure.kind() == io::ErrorKind::UnexpectedEof && this.scanner.is_between() => {}
            Poll::Ready(read) => read?,
        }
        if buffer.filled().len() == before && buffer.remaining() > 0 {
            if !this.scanner.is_between() {
                return Poll::Ready(Ok(()));
            }
            this.is_ended = true;
            this.activity.end_sending();
            return this.poll_end();
        }
        let heads = this.scanner.heads();
        let verdict = this.scanner.feed(&buffer.filled()[before..]);
        if this.scanner.heads() > heads {
            this.half_open = None;
            this.head_timer = None;
        }
        if this.scanner.is_last() {
            this.activity.close_after(this.scanner.heads());
        }
        match verdict {
            Ok(()) => {}
            Err((at, Fault::AfterLast)) => {
                buffer.set_filled(before + at);
                this.is_ended = true;
                if at == 0 {
                    return this.poll_end();
                }
            }
            Err((at, fault)) => {
                buffer.set_filled(before + at);
                this.refuse(StatusCode::BAD_REQUEST, fault.to_string(), buffer);
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin, P> Guard<S, P> {
    /// Counts what the peer took, or the time for which it takes nothing.
    fn count_progress(
        &mut self,
        cx: &mut Context<'_>,
        progress: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        match progress {
            Poll::Pending => self.poll_stalled(cx),
            Poll::Ready(result) => {
                self.extend_deadline(*result.as_ref().unwrap_or(&0));
                Poll::Ready(result)
            }
        }
    }

    fn poll_own_answer(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.own_answer.is_empty() {
            let progress = Pin::new(&mut self.stream).poll_write(cx, &self.own_answer);
            match ready!(self.count_progress(cx, progress))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                octets => self.own_answer.advance(octets),
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Drops what a refused client still sends, until it has read its answer and closes.
    fn poll_discard(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let timer = self.discard_timer.get_or_insert_with(|| Box::pin(sleep(DISCARD_TIME)));
        let mut dropped = [0; 1_024];
        while timer.as_mut().poll(cx).is_pending() {
            let mut dropped = ReadBuf::new(&mut dropped);
            let read = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut dropped));
            if read.is_err() || dropped.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin, P: Unpin> AsyncWrite for Guard<S, P> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, octets: &[u8]) -> Poll<io::Result<usize>> {
        if self.replace_answer(octets) {
            return Poll::Ready(Ok(octets.len()));
        }
        self.is_writing = true;
        let progress = Pin::new(&mut self.stream).poll_write(cx, octets);
        self.count_progress(cx, progress)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.replace_answer(parts.first().map_or(&[], |part| part)) {
            return Poll::Ready(Ok(parts.iter().map(|part| part.len()).sum()));
        }
        self.is_writing = true;
        let progress = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.count_progress(cx, progress)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        ready!(this.poll_own_answer(cx))?;
        if Pin::new(&mut this.stream).poll_flush(cx)?.is_pending() {
            return this.poll_stalled(cx);
        }
        // hyper flushes after all of its data was written.
        this.stall = None;
        if std::mem::take(&mut this.is_writing) {
            if !this.activity.is_answering() {
                this.answered_count = this.activity.request_count();
            }
            if this.is_ended {
                // hyper reads the end only if it is woken.
                cx.waker().wake_by_ref();
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.discard_timer.is_none() {
            if Pin::new(&mut this.stream).poll_shutdown(cx)?.is_pending() {
                return this.poll_stalled(cx);
            }
            if this.refusal.is_none() && this.scanner.is_between() {
                return Poll::Ready(Ok(()));
            }
        }
        this.poll_discard(cx)
    }
}
