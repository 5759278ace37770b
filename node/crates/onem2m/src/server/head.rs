//! The parameters of a request in any binding, as they were sent (docs/standard/onem2m/requests.md 3).

use super::{
    answer::{Code, OneM2mResponse},
    parameters::Operation,
};
use banyan_codec::onem2m::{Serialization, duration};
use banyan_model::{
    Timestamp,
    onem2m::{filter::parse_time, id::CseNames},
};
use banyan_program::clock;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Marker that follows the CSE-ID in the request identifier of a notification.
const NOTIFICATION: &str = ".notify.";

/// The parameters of a request as they were sent. A non-blocking request stores them, so no field may be renamed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) operation: Operation,
    /// The target, as a oneM2M address.
    pub(super) to: String,
    /// The filter criteria and the other parameters that HTTP has in the query.
    pub(super) query: String,
    /// The origin. Replaced by the originator's id once that is known, so that no password is stored.
    pub(super) from: String,
    pub(super) request_id: Option<String>,
    pub(super) release: Option<String>,
    /// The number of the type to create.
    pub(super) number: Option<u32>,
    /// The name of the resource to create, sent by legacy clients.
    pub(super) name: Option<String>,
    pub(super) group_request: Option<String>,
    /// The notification targets for the result of a non-blocking request.
    pub(super) result_targets: Vec<String>,
    #[serde(skip)]
    pub(super) timing: Timing,
    /// The serialization in which the request was sent.
    #[serde(skip)]
    pub(super) serialization: Serialization,
}

/// The parameters that apply only while a request is being handled.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Timing {
    /// The time until the request or its result expires.
    pub(super) time_left: Option<Duration>,
    /// True if the request limits the lifetime of its result.
    pub(super) limits_result: bool,
    /// The event category, which only matters to the next CSE.
    pub(super) category: Option<u16>,
}

impl Head {
    /// Returns true for a legacy client, which specifies no release or a release before 3.
    pub(super) fn is_old(&self) -> bool {
        matches!(self.release.as_deref(), None | Some("1" | "2" | "2a"))
    }

    /// Rejects a request that breaks a rule which all bindings share.
    pub(super) fn check(&self, names: &CseNames) -> Result<(), OneM2mResponse> {
        // Detect a notification loop by the request identifier, because only HTTP has a Via header.
        let is_own = |id: &str| id.strip_prefix(&names.id).is_some_and(|rest| rest.starts_with(NOTIFICATION));
        let why = match self.request_id.as_deref() {
            Some(id) if self.operation == Operation::Notify && is_own(id) => {
                "X-M2M-RI: notification loop detected: this CSE received its own notification"
            }
            _ if !self.is_old() && self.number.is_some() && self.operation != Operation::Create => {
                "ty: is allowed only in a CREATE"
            }
            _ => return Ok(()),
        };
        Err(OneM2mResponse::bad_request(why))
    }
}

impl Timing {
    /// Validates the parameters about time and priority. `sent` returns one by the name of its HTTP header.
    pub(super) fn read<'a>(
        sent: impl Fn(&'static str) -> Result<Option<&'a str>, OneM2mResponse>,
    ) -> Result<Timing, OneM2mResponse> {
        for (header, feature) in [("X-M2M-OET", "delayed execution"), ("X-M2M-AS", "dynamic authorization")] {
            if sent(header)?.is_some() {
                return Err(OneM2mResponse::refusal(
                    Code::NOT_IMPLEMENTED,
                    format!("{header}: {feature} is not supported"),
                ));
            }
        }
        if sent("X-M2M-OT")?.is_some_and(|time| parse_time(time).is_none()) {
            return Err(OneM2mResponse::bad_request("X-M2M-OT: expected a time such as 20261223T130122"));
        }
        // Every request is executed immediately, which satisfies all categories.
        if sent("X-M2M-EC")?.is_some_and(|category| !matches!(category.parse(), Ok(2..=4 | 100..=999_u16))) {
            return Err(OneM2mResponse::bad_request(
                "X-M2M-EC: expected 2, 3, 4, or a number from 100 to 999",
            ));
        }
        let left = |header| sent(header)?.map(|expiry| time_left(header, expiry)).transpose();
        let of_result = left("X-M2M-RST")?;
        let time_left = left("X-M2M-RET")?.into_iter().chain(of_result).min();
        let category = sent("X-M2M-EC")?.and_then(|category| category.parse().ok());
        Ok(Timing { time_left, limits_result: of_result.is_some(), category })
    }
}

/// Returns a new request identifier for a notification of this CSE.
pub(super) fn notification_id(names: &CseNames) -> String {
    format!("{}{NOTIFICATION}{:016x}", names.id, rand::random::<u64>())
}

/// Parses an expiration into the remaining time. It is a timestamp, milliseconds from now, or a duration.
fn time_left(header: &str, expiry: &str) -> Result<Duration, OneM2mResponse> {
    let until = |Timestamp(at): Timestamp| at.saturating_sub(clock::now_ms());
    let millis = expiry.parse().ok().or_else(|| parse_time(expiry).map(until));
    let left = millis.map(|millis: i64| Duration::from_millis(millis.try_into().unwrap_or(0)));
    match left.or_else(|| duration(expiry)) {
        None => Err(OneM2mResponse::bad_request(format!(
            "{header}: expected milliseconds or a time such as 20261223T130122"
        ))),
        Some(Duration::ZERO) => Err(OneM2mResponse::refusal(
            Code::TIMEOUT,
            format!("{header}: the request has already expired; times are in UTC"),
        )),
        Some(left) => Ok(left),
    }
}
