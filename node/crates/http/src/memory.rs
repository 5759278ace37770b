//! Charges requests and responses to the memory of their tenant (docs/decisions/0118).

use crate::{Binding, BufferedBody, Handler, RequestBody, Response, identity::Identity};
use banyan_model::{Refusal, ResponsePrimitive, StatusCode};
use banyan_net::{Budget, Share, TenantMemory};
use bytes::Bytes;
use http::request::Parts;
use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::time::{Sleep, sleep};

/// Size up to which a response is not charged. It is small, because an HTTP/2 connection has many responses.
const UNCHARGED_BYTES_MAX: usize = 4 << 10;
/// Estimated size of the state of a gzip compressor.
const COMPRESSOR_BYTES: usize = 320 << 10;
/// Delay before a streamed body checks again for memory.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Returns the response to a request that is rejected for lack of memory.
pub fn exhausted() -> ResponsePrimitive {
    let refusal = Refusal::new(StatusCode::ServiceUnavailable, TenantMemory::EXHAUSTED);
    ResponsePrimitive { retry_after_ms: Some(1_000), ..refusal.into() }
}

/// Replaces the budget of a binding with one that other listeners share.
pub fn with_budget<H, I>(mut binding: Binding<H, I>, budget: Budget) -> Binding<H, I> {
    binding.budget = budget;
    binding
}

/// Like [`Binding::read_body`], for an authenticated client.
pub fn read_body<H: Handler, I: Identity>(
    binding: &Binding<H, I>,
    head: &Parts,
    body: RequestBody,
    memory: &TenantMemory,
) -> impl Future<Output = Result<BufferedBody, Box<ResponsePrimitive>>> {
    binding.read_charged_body(head, body, memory)
}

/// Charges a response until the client has read it. Returns false if the response to a read does not fit, and must be
/// replaced with an error. A write has already taken effect, so its response is always sent.
#[must_use]
pub fn charge_response(
    response: &mut Response,
    is_read: bool,
    memory: impl FnOnce() -> TenantMemory,
) -> bool {
    let body = response.body_mut();
    let bytes = body.beginning().len();
    let is_large = bytes > UNCHARGED_BYTES_MAX;
    if !is_large && !body.is_listing() {
        return true;
    }
    let memory = memory();
    // A compressor is not output: a stream that waited for its own compressor to be released would never continue.
    let mut compressor = Share::default();
    let has_compressor = !body.is_compressed() || memory.grow(&mut compressor, COMPRESSOR_BYTES).is_ok();
    if is_read && !(has_compressor && memory.fits_output(bytes)) {
        return false;
    }
    body.meter(BodyMeter { memory, _compressor: compressor, retry: None, is_fetching: false });
    true
}

/// Charges the parts of a response body.
#[derive(Debug)]
pub(super) struct BodyMeter {
    memory: TenantMemory,
    _compressor: Share,
    retry: Option<Pin<Box<Sleep>>>,
    /// True while a part is being fetched. That is never paused, because it may hold permits that other tenants need.
    is_fetching: bool,
}

impl BodyMeter {
    /// The charge stays with the buffer, because the connection keeps the last part after it has dropped the body.
    pub(super) fn charged(&mut self, part: Bytes) -> Bytes {
        self.is_fetching = false;
        if part.len() > UNCHARGED_BYTES_MAX { self.memory.charged(part) } else { part }
    }

    /// Waits until the tenant has memory for another part.
    pub(super) fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<()> {
        while !self.is_fetching && !self.memory.fits_output(0) {
            ready!(self.retry.get_or_insert_with(|| Box::pin(sleep(RETRY_DELAY))).as_mut().poll(context));
            self.retry = None;
        }
        self.is_fetching = true;
        Poll::Ready(())
    }
}
