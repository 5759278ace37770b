//! Polls the communicationChannel for requests from the NSCL, if the NSCL cannot connect to the gateway
//! (docs/standard/procedures.md 14, 7).
//!
//! A requestNotify is carried out on the local tree, whose access rights decide, and answered with a responseNotify.
//! One poll is open at a time; received requests are carried out while the next poll waits, at most [`UNDER_WAY_MAX`]
//! at once.
//!
//! The NSCL repeats a stored request with the same correlationID until it has the response. Such a request is therefore
//! handled as an asynchronous one, whose response the local tree keeps, so that it is carried out only once.

use super::{backoff::Backoff, nscl::Nscl};
use banyan_codec::{Limits, Style, response_notify_body};
use banyan_http::{self as binding, ReceivedChannelRequest, asked};
use banyan_member::{request::Desk, task};
use banyan_model::{Body, Method, RequestPrimitive, ResponsePrimitive, StatusCode, value::Struct};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::{Notify, Semaphore},
    task::JoinSet,
    time::{sleep, sleep_until},
};

/// Time limit of a poll; an edge holds it for less.
const POLL_TIMEOUT: Duration = Duration::from_secs(90);
/// Time limit for a request and for sending its response.
const TIMEOUT: Duration = Duration::from_secs(8);
const UNDER_WAY_MAX: usize = 32;
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// Shortest and longest pause between two queries for the response to an asynchronous request.
const ASK_MIN: Duration = Duration::from_millis(5);
const ASK_MAX: Duration = Duration::from_millis(500);

/// Polls the current channel, forever. Notifies `doubts` when a channel has disappeared.
pub(super) async fn run(nscl: Arc<Nscl>, doubts: Arc<Notify>) {
    let mut poll_at = nscl.poll_at();
    let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
    let room = Arc::new(Semaphore::new(UNDER_WAY_MAX));
    // These tasks end with this future.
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
                task::spawn_in(&mut under_way, async move {
                    carry_out(&nscl, &message).await;
                    drop(place);
                });
            }
            // The poll ended without a request.
            Ok(answer) if answer.status == StatusCode::RequestTimeout => backoff.succeeded(),
            Ok(answer) if answer.status == StatusCode::NotFound => {
                tracing::info!("the channel at the NSCL is gone");
                nscl.channel_is_gone();
                doubts.notify_one();
            }
            refused => {
                match refused {
                    Ok(answer) => {
                        tracing::debug!(status = ?answer.status, info = answer.info, "a poll was refused")
                    }
                    Err(failure) => tracing::debug!(%failure, "a poll was not answered"),
                }
                sleep(backoff.failed(rand::random())).await;
            }
        }
    }
}

/// Carries out a received request and answers it.
async fn carry_out(nscl: &Nscl, message: &Struct) {
    let Some(scl) = nscl.desk().scl() else { return };
    let channel_request =
        (message.name == "RequestNotify").then(|| asked(&scl, message, &Limits::default())).flatten();
    let Some(ReceivedChannelRequest { request, format, contact, correlation_id }) = channel_request else {
        tracing::debug!(message = message.name, "the channel brought what cannot be answered");
        return;
    };
    let answer = match request {
        Ok(mut request) => {
            let uri = scl.address(&request.target);
            if request.correlation.is_some() {
                // A forwarded request: keep its response only as long as the request may be repeated.
                request.via.push(nscl.config().nscl_id.clone());
            }
            outcome(nscl.desk(), &uri, request).await
        }
        Err(refusal) => refusal.into(),
    };
    let notify = binding::response_notify(Style::from(format), &nscl.config().public_uri, &answer);
    let body = Body::Message(response_notify_body(notify));
    // Responses go only to the NSCL, whatever address the message contains.
    let contact = nscl.at_nscl(&contact);
    match nscl.send(Method::Notify, &contact, body, Some(correlation_id), TIMEOUT).await {
        Ok(taken) if taken.status == StatusCode::Ok => {}
        Ok(refused) => {
            tracing::debug!(status = ?refused.status, info = refused.info, "an answer came too late")
        }
        Err(failure) => tracing::debug!(%failure, "an answer was not delivered"),
    }
}

/// Carries out a request in the local tree; repeats an asynchronous one until its response is there.
async fn outcome(desk: &Desk, uri: &str, request: RequestPrimitive) -> ResponsePrimitive {
    let deadline = Instant::now() + TIMEOUT;
    let is_asynchronous = request.correlation.is_some();
    let mut pause = ASK_MIN;
    loop {
        let answer = desk.call(uri, request.clone(), deadline).await;
        let next_try = Instant::now() + pause;
        // A synchronous request must not be carried out again.
        if !is_asynchronous || !answer.is_pending() || next_try >= deadline {
            return answer;
        }
        sleep_until(next_try.into()).await;
        pause = (pause * 2).min(ASK_MAX);
    }
}
