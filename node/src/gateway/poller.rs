//! Polls the communicationChannel for requests from the NSCL, if the NSCL cannot connect to the gateway
//! (docs/standard/procedures.md 14, 7).
//!
//! A requestNotify is executed on the local tree, subject to its access rights, and the result is returned in a
//! responseNotify. One poll is open at a time. Received requests run while the next poll waits, at most
//! [`IN_FLIGHT_MAX`] concurrently.
//!
//! Requests pass through the embedded edge, which also serves readings. An NSCL of another vendor or of release 0.4.0 or
//! earlier omits parameters that the edge needs, so its requests go directly to the tree, as primitives of the standard.
//!
//! The NSCL retries a stored request with the same correlationID until it has the response. Such a request is therefore
//! handled as an asynchronous request, whose response the local tree stores, so that it is executed only once.

use super::{backoff::Backoff, nscl::Nscl};
use banyan_codec::{Limits, Style, response_notify_body};
use banyan_http::{self as binding, ReceivedChannelRequest, asked, polled::PolledRequest};
use banyan_member::{request::RequestRouter, task};
use banyan_model::{Body, Method, RequestPrimitive, ResponsePrimitive, StatusCode, value::Struct};
use futures_util::future::BoxFuture;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::{Notify, Semaphore},
    task::JoinSet,
    time::{sleep, sleep_until},
};

/// Timeout of a poll, which is longer than an edge holds the poll open.
const POLL_TIMEOUT: Duration = Duration::from_secs(90);
/// Timeout for executing a request, and for sending its response.
const TIMEOUT: Duration = Duration::from_secs(8);
const IN_FLIGHT_MAX: usize = 32;
const BACKOFF_MIN: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(15);
/// Minimum and maximum delay between two queries for the response to an asynchronous request.
const QUERY_DELAY_MIN: Duration = Duration::from_millis(5);
const QUERY_DELAY_MAX: Duration = Duration::from_millis(500);

/// The gateway's edge, as far as the poller needs it.
pub(crate) trait EmbeddedEdge: Send + Sync {
    /// Executes a request of the SCL `sender` within `limit`, and returns the responseNotify.
    fn execute<'a>(
        &'a self,
        request: &'a PolledRequest<'a>,
        sender: &'a str,
        limit: Duration,
    ) -> BoxFuture<'a, Struct>;
}

/// Polls the current communicationChannel, forever. If the channel has disappeared, notifies `doubts`, which makes the
/// gateway refresh its registration immediately.
pub(super) async fn run(nscl: Arc<Nscl>, doubts: Arc<Notify>, edge: Option<Arc<dyn EmbeddedEdge>>) {
    let mut poll_at = nscl.poll_at();
    let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
    let room = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    // Dropping this future aborts these tasks.
    let mut under_way = JoinSet::new();
    loop {
        let Ok(uri) = poll_at.wait_for(Option::is_some).await.map(|uri| uri.clone().unwrap_or_default())
        else {
            return std::future::pending().await;
        };
        while under_way.try_join_next().is_some() {}
        let answer = nscl.send(Method::Retrieve, &uri, Body::None, None, POLL_TIMEOUT).await;
        match answer {
            Ok(ResponsePrimitive { status: StatusCode::Ok, body, .. }) => {
                backoff.succeeded();
                let Body::Message(message) = body else { continue };
                let Ok(place) = Arc::clone(&room).acquire_owned().await else { return };
                let nscl = Arc::clone(&nscl);
                let edge = edge.clone();
                task::spawn_in(&mut under_way, async move {
                    execute(&nscl, edge.as_deref(), &message).await;
                    drop(place);
                });
            }
            // The poll timed out without a request.
            Ok(answer) if answer.status == StatusCode::RequestTimeout => backoff.succeeded(),
            Ok(answer) if answer.status == StatusCode::NotFound => {
                tracing::info!("the channel no longer exists at the NSCL");
                nscl.channel_is_gone();
                doubts.notify_one();
            }
            refused => {
                match refused {
                    Ok(answer) => {
                        tracing::debug!(status = ?answer.status, info = answer.info, "poll rejected")
                    }
                    Err(failure) => tracing::debug!(%failure, "poll received no response"),
                }
                sleep(backoff.failed(rand::random())).await;
            }
        }
    }
}

/// Executes a received request and sends the response.
async fn execute(nscl: &Nscl, edge: Option<&dyn EmbeddedEdge>, message: &Struct) {
    let Some((edge, request)) = edge.zip(PolledRequest::new(message)) else {
        return execute_primitive(nscl, message).await;
    };
    let response = edge.execute(&request, &nscl.config().nscl_id, TIMEOUT).await;
    respond(nscl, request.contact, request.correlation_id.to_owned(), response).await;
}

async fn execute_primitive(nscl: &Nscl, message: &Struct) {
    let Some(scl) = nscl.router().scl() else { return };
    let channel_request =
        (message.name == "RequestNotify").then(|| asked(&scl, message, &Limits::default())).flatten();
    let Some(ReceivedChannelRequest { request, format, contact, correlation_id }) = channel_request else {
        tracing::debug!(
            message = message.name,
            "ignoring a channel message that is not a valid requestNotify"
        );
        return;
    };
    let response = match request {
        Ok(mut request) => {
            let uri = scl.address(&request.target);
            if request.correlation.is_some() {
                // Mark the request as forwarded, so that its response is stored only as long as it may be retried.
                request.via.push(nscl.config().nscl_id.clone());
            }
            outcome(nscl.router(), &uri, request).await
        }
        Err(refusal) => refusal.into(),
    };
    let notify = binding::response_notify(Style::from(format), &nscl.config().public_uri, &response);
    respond(nscl, &contact, correlation_id, response_notify_body(notify)).await;
}

async fn respond(nscl: &Nscl, contact: &str, correlation_id: String, response: Struct) {
    let body = Body::Message(response);
    // Responses go only to the NSCL, whatever address the message contains.
    let contact = nscl.at_nscl(contact);
    match nscl.send(Method::Notify, &contact, body, Some(correlation_id), TIMEOUT).await {
        Ok(taken) if taken.status == StatusCode::Ok => {}
        Ok(refused) => {
            tracing::debug!(status = ?refused.status, info = refused.info, "the NSCL rejected a response, which may have arrived too late")
        }
        Err(failure) => tracing::debug!(%failure, "failed to deliver a response"),
    }
}

/// Executes a request on the local tree. An asynchronous request is repeated until its response is available.
async fn outcome(router: &RequestRouter, uri: &str, request: RequestPrimitive) -> ResponsePrimitive {
    let deadline = Instant::now() + TIMEOUT;
    let is_asynchronous = request.correlation.is_some();
    let mut pause = QUERY_DELAY_MIN;
    loop {
        let response = router.call(uri, request.clone(), deadline).await;
        let next_try = Instant::now() + pause;
        // A synchronous request must not be executed twice.
        if !is_asynchronous || !response.is_pending() || next_try >= deadline {
            return response;
        }
        sleep_until(next_try.into()).await;
        pause = (pause * 2).min(QUERY_DELAY_MAX);
    }
}
