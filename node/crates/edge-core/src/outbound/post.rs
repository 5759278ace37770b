//! Posts a notification, and converts the response into the job's result.

use super::Delivery;
use banyan_http::{Client, SendError};
use banyan_trace::{Kind, Step, Trace};
use bytes::Bytes;
use http::{HeaderMap, Request, header};
use std::time::Duration;

/// Sends a job's request, as a span of its trace. `alternatives` are other URLs of the same receiver.
pub async fn post(
    client: &Client,
    job: u64,
    mut request: Request<Bytes>,
    alternatives: &[String],
    trace: Option<Trace>,
    limit: Duration,
) -> Delivery {
    let mut step = Step::of(trace, Kind::Client, "POST");
    if let Some(trace) = step.as_ref().map(Step::trace).or(trace)
        && let Ok(traceparent) = trace.to_string().parse()
    {
        request.headers_mut().insert("traceparent", traceparent);
    }
    match client.send_to_any_for_head(request, alternatives, limit).await {
        Ok(response) => {
            let status = response.status();
            if let Some(step) = &mut step {
                step.note("http.response.status_code", i64::from(status.as_u16()));
                if !status.is_success() {
                    step.fail(status.to_string());
                }
            }
            let mut delivery = Delivery::answered(job, status);
            delivery.result.retry_after_ms = retry_after_ms(response.headers());
            delivery
        }
        Err(failure) => {
            if let Some(step) = &mut step {
                step.fail(failure.to_string());
            }
            let is_wrong = matches!(failure, SendError::Address { .. });
            Delivery::failed(job, failure.to_string(), if is_wrong { "undeliverable" } else { "unanswered" })
        }
    }
}

/// Parses Retry-After in seconds; the date form is ignored.
fn retry_after_ms(headers: &HeaderMap) -> Option<u32> {
    let seconds: u32 = headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim().parse().ok()?;
    seconds.checked_mul(1000)
}
