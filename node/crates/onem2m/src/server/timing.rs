//! The times of a request: when it is executed, and when it and its result expire (docs/decisions/0109).

use super::{
    Call,
    answer::{Code, OneM2mResponse},
};
use banyan_codec::onem2m::duration;
use banyan_http::identity::no_longer_valid;
use banyan_model::{Timestamp, onem2m::filter::parse_time, saf::DELAY_MS_MAX};
use banyan_program::clock;
use parking_lot::Mutex;
use std::time::Duration;

/// Maximum time for which a blocking request waits for its execution time.
const BLOCKING_DELAY_MAX: Duration = Duration::from_secs(60);

/// The parameters that apply only while a request is being handled.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Timing {
    /// The operation execution time, if it is in the future.
    pub(super) start: Option<Timestamp>,
    pub(super) expiry: Option<Timestamp>,
    pub(super) result_expiry: Option<Timestamp>,
    /// The event category, which only matters to the next CSE.
    pub(super) category: Option<u16>,
}

impl Timing {
    /// Validates the parameters about time and priority. `sent` returns one by the name of its HTTP header.
    pub(super) fn read<'a>(
        sent: impl Fn(&'static str) -> Result<Option<&'a str>, OneM2mResponse>,
    ) -> Result<Timing, OneM2mResponse> {
        if sent("X-M2M-AS")?.is_some() {
            return Err(OneM2mResponse::refusal(
                Code::NOT_IMPLEMENTED,
                "X-M2M-AS: dynamic authorization is not supported",
            ));
        }
        if sent("X-M2M-OT")?.is_some_and(|time| parse_time(time).is_none()) {
            return Err(OneM2mResponse::bad_request("X-M2M-OT: expected a time such as 20261223T130122"));
        }
        // No request waits for a better opportunity, which satisfies all categories.
        let category = sent("X-M2M-EC")?.map(|category| category.parse().unwrap_or(0));
        if !matches!(category, None | Some(2..=4 | 100..=999)) {
            return Err(OneM2mResponse::bad_request(
                "X-M2M-EC: expected 2, 3, 4, or a number from 100 to 999",
            ));
        }
        let start = sent("X-M2M-OET")?.map(|text| parse("X-M2M-OET", text, now())).transpose()?;
        let start = start.filter(|start| *start > now());
        if start.is_some_and(|start| start.0 - now().0 > DELAY_MS_MAX) {
            return Err(OneM2mResponse::bad_request("X-M2M-OET: must be within 30 days"));
        }
        let expiry = |header| sent(header)?.map(|text| expiry(header, text, now(), start)).transpose();
        Ok(Timing { start, expiry: expiry("X-M2M-RET")?, result_expiry: expiry("X-M2M-RST")?, category })
    }

    /// Returns the time until the request or its result expires.
    pub(super) fn time_left(&self) -> Option<Duration> {
        self.expiry.into_iter().chain(self.result_expiry).min().map(until)
    }

    /// Returns the time at which the result is deleted. `persistence` is the parameter `rp`, which counts from the execution.
    pub(super) fn result_expiry_with(
        &self,
        persistence: Option<&str>,
    ) -> Result<Option<Timestamp>, OneM2mResponse> {
        let kept_until =
            persistence.map(|text| expiry("rp", text, self.start.unwrap_or_else(now), self.start));
        Ok(kept_until.transpose()?.into_iter().chain(self.result_expiry).min())
    }

    /// Returns the time for which a blocking request waits before it is executed.
    pub(super) fn blocking_delay(&self) -> Result<Duration, OneM2mResponse> {
        match self.start.map(until).unwrap_or_default() {
            delay if delay > BLOCKING_DELAY_MAX => Err(OneM2mResponse::bad_request(
                "X-M2M-OET: a blocking request waits at most 60 s; send rt=1 or rt=2 for a later time",
            )),
            delay => Ok(delay),
        }
    }
}

impl Call {
    /// Holds a blocking request until its execution time. It counts as a long poll.
    pub(super) async fn wait_for_start(&self) -> Result<(), OneM2mResponse> {
        let delay = self.parameters.head.timing.blocking_delay()?;
        let _permit = self.cse.forwarder.guard.take_poll(&self.originator.entity).map_err(|full| *full)?;
        tokio::select! {
            biased;
            () = self.originator.credential.ended() => {
                Err(OneM2mResponse::refusal(Code::NOT_AUTHENTICATED, no_longer_valid().info))
            }
            () = self.cse.stop.cancelled() => {
                Err(OneM2mResponse::busy("the edge is stopping, and has not executed the request"))
            }
            () = tokio::time::sleep(delay) => Ok(()),
        }
    }
}

pub(super) fn now() -> Timestamp {
    Timestamp(clock::now_ms())
}

/// Returns the time until `at`; zero if it has passed.
pub(super) fn until(at: Timestamp) -> Duration {
    Duration::from_millis(at.0.saturating_sub(now().0).try_into().unwrap_or(0))
}

/// Formats a time as in `20261223T130122,153`.
pub(super) fn format(time: Timestamp) -> String {
    time.basic_digits().into_iter().map(char::from).collect()
}

/// Returns the time some milliseconds from now. It has microseconds, because a timeSeries rejects a repeated time, and an
/// edge can handle several requests in one millisecond.
pub(super) fn precise_time_after(millis: i64) -> Option<String> {
    static PREVIOUS_MICROS: Mutex<u128> = Mutex::new(0);
    let mut previous = PREVIOUS_MICROS.lock();
    let now = clock::since_1970().as_micros();
    // The cluster's time has only milliseconds. A larger step back is a correction of the clock.
    *previous = if (now..now + 1_000_000).contains(&*previous) { *previous + 1 } else { now };
    let time = i64::try_from(*previous / 1_000).ok()?.checked_add(millis)?;
    let micros = *previous % 1_000;
    (0..=Timestamp::LAST.0).contains(&time).then(|| format!("{}{micros:03}", format(Timestamp(time))))
}

/// Returns the time that is a duration, such as `PT10S` or `-PT10S`, after `base`.
pub(super) fn after(base: Timestamp, text: &str) -> Option<Timestamp> {
    let millis = i64::try_from(duration(text.trim_start_matches('-'))?.as_millis()).ok()?;
    base.0.checked_add(if text.starts_with('-') { -millis } else { millis }).map(Timestamp)
}

/// Parses a timestamp, or milliseconds or a duration after `base`.
fn parse(name: &str, text: &str, base: Timestamp) -> Result<Timestamp, OneM2mResponse> {
    // A client that computes the milliseconds as a floating-point number sends `1500.0`.
    let is_digits = |fraction: &str| fraction.bytes().all(|byte| byte.is_ascii_digit());
    let whole =
        text.split_once('.').filter(|(_, fraction)| is_digits(fraction)).map_or(text, |(whole, _)| whole);
    let relative = whole.parse().ok().map(|millis| Timestamp(base.0.saturating_add(millis)));
    let time = relative.or_else(|| parse_time(text)).or_else(|| after(base, text));
    time.map(|time| time.min(Timestamp::LAST)).ok_or_else(|| {
        OneM2mResponse::bad_request(format!(
            "{name}: expected milliseconds or a time such as 20261223T130122"
        ))
    })
}

/// Parses an expiration time, which must be in the future and after `start`.
fn expiry(
    name: &str,
    text: &str,
    base: Timestamp,
    start: Option<Timestamp>,
) -> Result<Timestamp, OneM2mResponse> {
    match parse(name, text, base)? {
        time if time <= base.min(now()) => Err(OneM2mResponse::refusal(
            Code::TIMEOUT,
            format!("{name}: the request has already expired; times are in UTC"),
        )),
        time if start.is_some_and(|start| time <= start) => {
            Err(OneM2mResponse::bad_request(format!("{name}: must be later than X-M2M-OET")))
        }
        time => Ok(time),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_generation_times_are_unique() {
        let times: Vec<String> = (0..500).map(|_| precise_time_after(0).unwrap()).collect();
        assert!(times.is_sorted_by(|one, next| one < next));
        assert!(parse_time(&times[0]).is_some_and(|time| time <= now()));
    }
}
