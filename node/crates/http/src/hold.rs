//! Holds the connection of a request for another SCL that tolerates a delay and has no correlationID, for up to that
//! delay (docs/standard/procedures.md 16.4).
//!
//! The request is stored under a generated correlationID, like an asynchronous request, and polled until the response
//! is available. If the client disconnects, the request stays stored and is still executed. A client that has
//! half-closed may be gone, so its connection is held only for [`HALF_CLOSED_TIMEOUT`].
//!
//! Limits: the delay is capped at [`HOLD_MS_MAX`]; at most [`HELD_MAX`] requests are held concurrently, of which one
//! requestingEntity gets only a share. Further requests are rejected and not stored.

use crate::{Handler, handler::Exchange, sending_ended};
use banyan_model::{
    Refusal, RequestPrimitive, ResponsePrimitive, StatusCode, Timestamp, primitive::Correlation, saf::Trpdt,
};
use banyan_net::{FairPool, Peer};
use banyan_program::clock;
use std::{pin::pin, time::Duration};
use tokio::time::{Instant, sleep};

const HELD_MAX: usize = 1_024;
/// Maximum delay: ten minutes.
const HOLD_MS_MAX: i64 = 600_000;
/// Grace period after the delay, in which the SCL makes a last attempt and reports the result.
const RESULT_GRACE: Duration = Duration::from_secs(15);
/// Time for which a connection is held after the client has half-closed it.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// Limits the number of held requests.
#[derive(Debug)]
pub(super) struct HeldConnections(FairPool);

impl Default for HeldConnections {
    fn default() -> HeldConnections {
        HeldConnections(FairPool::new(HELD_MAX))
    }
}

impl HeldConnections {
    /// Returns the response to a request that tolerates this delay and has no correlationID.
    pub(super) async fn answer<H: Handler>(
        &self,
        handler: &H,
        mut request: RequestPrimitive,
        delay: Trpdt,
        peer: &Peer,
    ) -> Exchange {
        let Some(_permit) = self.0.take(&request.requesting_entity.0, 1) else {
            let why =
                "X-etsi-trpdt: too many requests are waiting; send the request with an X-etsi-correlationID";
            return ResponsePrimitive::from(Refusal::new(StatusCode::ServiceUnavailable, why)).into();
        };
        let now = now();
        let until = delay.deadline(now).min(Timestamp(now.0.saturating_add(HOLD_MS_MAX)));
        let time_left = Duration::from_millis(until.0.saturating_sub(now.0).max(0).unsigned_abs());
        let end = Instant::now() + time_left + RESULT_GRACE;
        request.trpdt = Some(Trpdt::At(until));
        request.correlation = Some(Correlation { id: handler.correlation_id(), contact: None });
        let mut is_stored = false;
        let mut pause = POLL_INTERVAL_MIN;
        let mut may_be_gone = pin!(sending_ended(HALF_CLOSED_TIMEOUT));
        loop {
            let response = handler.exchange(request.clone(), peer).await;
            is_stored |= response.response.is_pending();
            if !(is_stored && may_change(&response.response)) {
                return response;
            }
            let is_over = Instant::now() + pause >= end
                || tokio::select! {
                    () = sleep(pause) => false,
                    () = &mut may_be_gone => true,
                };
            if is_over {
                let why = "timed out waiting for the response; the outcome of the request is unknown";
                return ResponsePrimitive::from(Refusal::new(StatusCode::GatewayTimeout, why)).into();
            }
            pause = (pause * 2).min(POLL_INTERVAL_MAX);
        }
    }
}

/// True if a later poll for a stored request may return something else: the response is not available yet, or the shard
/// is unavailable.
fn may_change(response: &ResponsePrimitive) -> bool {
    let is_unavailable =
        matches!(response.status, StatusCode::ServiceUnavailable | StatusCode::RequestTimeout);
    response.is_pending() || is_unavailable
}

fn now() -> Timestamp {
    Timestamp(clock::now_ms())
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::{Entity, Method, Path, time::XsdDuration};
    use parking_lot::Mutex;
    use std::collections::VecDeque;

    /// Returns the given statuses in turn and records the requests.
    struct Answers(Mutex<VecDeque<StatusCode>>, Mutex<Vec<RequestPrimitive>>);

    impl Handler for Answers {
        async fn handle(&self, request: RequestPrimitive) -> ResponsePrimitive {
            self.1.lock().push(request);
            let mut left = self.0.lock();
            let status = if left.len() > 1 { left.pop_front() } else { left.front().copied() };
            ResponsePrimitive::status(status.expect("at least one status"))
        }

        fn correlation_id(&self) -> String {
            "ours".to_owned()
        }
    }

    fn delay(ms: u64) -> Trpdt {
        Trpdt::After(XsdDuration { negative: false, months: 0, millis: ms })
    }

    fn peer() -> Peer {
        let address = ([127, 0, 0, 1], 1).into();
        Peer { address, certificates: Vec::new(), secure: false, session: None }
    }

    /// Returns the status, the requests and the elapsed time.
    async fn play(said: &[StatusCode], ms: u64) -> (StatusCode, Vec<RequestPrimitive>, Duration) {
        let responses = Answers(Mutex::new(said.iter().copied().collect()), Mutex::default());
        let target = Path::scl_base().child("applications");
        let request = RequestPrimitive::new(Method::Retrieve, target, Entity("/m2m/a".to_owned()));
        let began = Instant::now();
        let response = HeldConnections::default().answer(&responses, request, delay(ms), &peer()).await;
        (response.response.status, responses.1.into_inner(), began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_stored_request_is_polled_with_one_id_until_it_has_a_response() {
        use StatusCode::{Accepted, Created, NotFound, ServiceUnavailable};
        let said = [Accepted, Accepted, ServiceUnavailable, Accepted, Created];
        let (status, asked, _) = play(&said, 60_000).await;
        assert_eq!((status, asked.len()), (Created, said.len()));
        let first = asked[0].correlation.as_ref().map(|correlation| correlation.id.as_str());
        assert_eq!(first, Some("ours"));
        assert!(asked.iter().all(|one| one == &asked[0]), "each is a repetition of the first");

        for refused in [ServiceUnavailable, NotFound] {
            let (status, asked, _) = play(&[refused], 60_000).await;
            assert_eq!((status, asked.len()), (refused, 1), "nothing was stored");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_is_held_for_its_delay_up_to_a_limit() {
        for (ms, held) in [(30_000, Duration::from_secs(30)), (u64::MAX, Duration::from_secs(600))] {
            let (status, asked, took) = play(&[StatusCode::Accepted], ms).await;
            assert_eq!(status, StatusCode::GatewayTimeout);
            assert!(took >= held && took <= held + RESULT_GRACE, "{took:?}");
            let Some(Trpdt::At(until)) = asked[0].trpdt else { panic!("{:?}", asked[0].trpdt) };
            let left = u128::try_from(until.0 - now().0).expect("the deadline is in the future");
            assert!(left <= held.as_millis(), "{left}");
        }
    }

    /// Responds to an EXECUTE as if a command had started.
    struct Started;

    impl Handler for Started {
        async fn handle(&self, _: RequestPrimitive) -> ResponsePrimitive {
            let resource_uri = Some("/m2m/command".to_owned());
            ResponsePrimitive { resource_uri, ..ResponsePrimitive::status(StatusCode::Accepted) }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_started_command_counts_as_a_final_response() {
        let request = RequestPrimitive::new(Method::Execute, Path::default(), Entity(String::new()));
        let began = Instant::now();
        let held = HeldConnections::default();
        let response = held.answer(&Started, request, delay(60_000), &peer()).await;
        assert_eq!(response.response.resource_uri.as_deref(), Some("/m2m/command"));
        assert!(began.elapsed() < POLL_INTERVAL_MIN, "it is not executed again");
    }
}
