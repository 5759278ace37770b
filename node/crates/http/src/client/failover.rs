//! Requests to a peer that has several addresses.
//!
//! A request fails over to the next address only if it was certainly not sent, because no connection could be
//! established. Any other failure fails the request, and makes the next request start with another address.

use super::{Client, SendError};
use bytes::Bytes;
use http::{Request, Response, Uri};
use lru::LruCache;
use parking_lot::Mutex;
use std::{cmp::Reverse, num::NonZeroUsize, time::Duration};
use tokio::time::Instant;

/// Number of addresses whose last outcome is remembered. Peers with a single address need no entry.
const ADDRESSES_MAX: NonZeroUsize = NonZeroUsize::new(100_000).expect("the constant is not zero");

/// The last outcome at each origin.
#[derive(Debug)]
pub(super) struct AddressHistory(Mutex<LruCache<String, Outcome>>);

/// Sorted in the order of attempts: the most recently successful address first, and among failed addresses the least
/// recently failed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Outcome {
    Worked(Reverse<Instant>),
    Untried,
    Failed(Instant),
}

impl Client {
    /// Like [`Client::send`], with alternative URIs of the same resource. They must have no query; the request's query
    /// is appended.
    ///
    /// # Errors
    /// The failure of the last attempt.
    pub async fn send_to_any(
        &self,
        request: Request<Bytes>,
        alternatives: &[String],
        limit: Duration,
    ) -> Result<Response<Bytes>, SendError> {
        let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
        let alternatives: Vec<String> = alternatives.iter().map(|uri| format!("{uri}{query}")).collect();
        self.try_in_turn(request, &alternatives, limit, |request, limit| self.send(request, limit)).await
    }

    /// Like [`Client::send_for_head`], with other complete URLs of the same receiver.
    ///
    /// # Errors
    /// The failure of the last attempt.
    pub async fn send_to_any_for_head(
        &self,
        request: Request<Bytes>,
        alternatives: &[String],
        limit: Duration,
    ) -> Result<Response<()>, SendError> {
        self.try_in_turn(request, alternatives, limit, |request, limit| self.send_for_head(request, limit))
            .await
    }

    async fn try_in_turn<T, F: Future<Output = Result<T, SendError>>>(
        &self,
        request: Request<Bytes>,
        alternatives: &[String],
        limit: Duration,
        send: impl Fn(Request<Bytes>, Duration) -> F,
    ) -> Result<T, SendError> {
        if alternatives.is_empty() {
            return send(request, limit).await;
        }
        let deadline = Instant::now() + limit;
        // An alternative that is not a valid URI cannot be reached either.
        let mut uris = vec![request.uri().clone()];
        uris.extend(alternatives.iter().filter_map(|uri| uri.parse().ok()));
        uris.sort_by_cached_key(|uri| self.history.outcome(uri));
        let mut uris = uris.into_iter().peekable();
        loop {
            let uri = uris.next().expect("the request has a URI, and the last attempt returns");
            let mut attempt = request.clone();
            attempt.uri_mut().clone_from(&uri);
            let result = send(attempt, deadline.saturating_duration_since(Instant::now())).await;
            self.history.record(&uri, result.is_ok());
            if uris.peek().is_none() || !result.as_ref().is_err_and(was_not_sent) {
                return result;
            }
        }
    }
}

impl Default for AddressHistory {
    fn default() -> AddressHistory {
        AddressHistory(Mutex::new(LruCache::sparse(ADDRESSES_MAX)))
    }
}

impl AddressHistory {
    fn outcome(&self, uri: &Uri) -> Outcome {
        self.0.lock().get(&origin(uri)).copied().unwrap_or(Outcome::Untried)
    }

    fn record(&self, uri: &Uri, has_worked: bool) {
        let now = Instant::now();
        let outcome = if has_worked { Outcome::Worked(Reverse(now)) } else { Outcome::Failed(now) };
        self.0.lock().put(origin(uri), outcome);
    }
}

fn origin(uri: &Uri) -> String {
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    format!("{}://{authority}", uri.scheme_str().unwrap_or_default())
}

/// CoAP has no connection whose failure would prove that a datagram did not arrive.
fn was_not_sent(failure: &SendError) -> bool {
    match failure {
        SendError::Address { .. } => true,
        SendError::Transport(failure) => failure.is_connect(),
        _ => false,
    }
}
