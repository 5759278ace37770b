//! The parameters in the request line and the headers (docs/standard/onem2m/requests.md 3).

use super::{
    answer::{Code, OneM2mResponse},
    parameters::Operation,
};
use banyan_model::onem2m::{filter::parse_time, id::CseNames};
use banyan_program::clock;
use http::{HeaderMap, HeaderName, Method, header, request::Parts};
use serde::{Deserialize, Serialize};
use std::time::Duration;

pub(super) const ORIGINATOR: HeaderName = HeaderName::from_static("x-m2m-origin");
pub(super) const REQUEST_ID: HeaderName = HeaderName::from_static("x-m2m-ri");
pub(super) const RELEASE: HeaderName = HeaderName::from_static("x-m2m-rvi");
/// Marker that follows the CSE-ID in the request identifier of a notification.
const NOTIFICATION: &str = ".notify.";

/// The parameters of a request as they were sent. A non-blocking request stores them, so no field may be renamed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) operation: Operation,
    /// The target, as a oneM2M address.
    pub(super) to: String,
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
    /// The time until the request expires.
    #[serde(skip)]
    pub(super) time_left: Option<Duration>,
}

impl Head {
    pub(super) fn read(parts: &Parts, names: &CseNames) -> Result<Head, OneM2mResponse> {
        let headers = &parts.headers;
        let owned = |name| Ok::<_, OneM2mResponse>(text(headers, name)?.map(str::to_owned));
        if text(headers, "accept")?.is_some_and(|accept| !accept.contains("json") && !accept.contains('*')) {
            return Err(OneM2mResponse::refusal(
                Code::NOT_ACCEPTABLE,
                "Accept: only JSON responses are supported",
            ));
        }
        if headers.contains_key("x-m2m-oet") {
            return Err(OneM2mResponse::refusal(
                Code::NOT_IMPLEMENTED,
                "X-M2M-OET: delayed execution is not supported",
            ));
        }
        if headers.get_all(header::VIA).iter().any(|via| via.as_bytes() == self::via(names).as_bytes()) {
            return Err(OneM2mResponse::bad_request(
                "Via: notification loop detected: this CSE received its own notification",
            ));
        }
        let number = match parts.method {
            Method::POST | Method::PUT => type_number(text(headers, "content-type")?.unwrap_or_default())?,
            _ => None,
        };
        let operation = match parts.method {
            Method::GET | Method::HEAD => Operation::Retrieve,
            Method::POST if number.is_some() => Operation::Create,
            Method::POST => Operation::Notify,
            Method::PUT => Operation::Update,
            Method::DELETE => Operation::Delete,
            _ => {
                return Err(OneM2mResponse::refusal(
                    Code::NOT_ALLOWED,
                    "unsupported method; use GET, POST, PUT or DELETE",
                ));
            }
        };
        let request_id = owned("x-m2m-ri")?;
        // Detect a notification loop by the request identifier, because CoAP has no Via header.
        if operation == Operation::Notify
            && request_id.as_deref().is_some_and(|id| is_notification_id(id, names))
        {
            return Err(OneM2mResponse::bad_request(
                "X-M2M-RI: notification loop detected: this CSE received its own notification",
            ));
        }
        let targets = text(headers, "x-m2m-rtu")?.into_iter().flat_map(|targets| targets.split('&'));
        Ok(Head {
            operation,
            to: address(parts.uri.path()),
            query: parts.uri.query().unwrap_or_default().to_owned(),
            from: owned("x-m2m-origin")?.unwrap_or_default(),
            request_id,
            release: owned("x-m2m-rvi")?,
            number: number.filter(|_| operation == Operation::Create),
            name: owned("x-m2m-nm")?,
            group_request: owned("x-m2m-gid")?,
            result_targets: targets.map(str::to_owned).collect(),
            time_left: text(headers, "x-m2m-ret")?.map(time_left).transpose()?,
        })
    }
}

/// Returns the `Via` of this CSE's notifications.
pub(super) fn via(names: &CseNames) -> String {
    format!("1.1 {}", names.id)
}

/// Returns a new request identifier for a notification of this CSE.
pub(super) fn notification_id(names: &CseNames) -> String {
    format!("{}{NOTIFICATION}{:016x}", names.id, rand::random::<u64>())
}

fn is_notification_id(id: &str, names: &CseNames) -> bool {
    id.strip_prefix(&names.id).is_some_and(|rest| rest.starts_with(NOTIFICATION))
}

/// Returns the text of a header; `None` if it is missing or empty.
fn text<'a>(headers: &'a HeaderMap, name: &'static str) -> Result<Option<&'a str>, OneM2mResponse> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if name != "accept" && values.any(|other| other != value) {
        return Err(OneM2mResponse::bad_request(format!("{name}: sent more than once")));
    }
    let value = value
        .to_str()
        .map_err(|_| OneM2mResponse::bad_request(format!("{name}: contains non-ASCII characters")))?;
    Ok(Some(value.trim()).filter(|value| !value.is_empty()))
}

/// Converts a URL path to a oneM2M address.
fn address(path: &str) -> String {
    let path = path.trim_start_matches('/');
    match (path.strip_prefix("~/"), path.strip_prefix("_/")) {
        (Some(rest), _) => format!("/{rest}"),
        (_, Some(rest)) => format!("//{rest}"),
        _ => path.to_owned(),
    }
}

/// Returns the number in `application/json;ty=3`.
fn type_number(content_type: &str) -> Result<Option<u32>, OneM2mResponse> {
    if content_type.contains("xml") || content_type.contains("cbor") {
        return Err(OneM2mResponse::refusal(
            Code::UNSUPPORTED_MEDIA_TYPE,
            "Content-Type: only JSON bodies are supported",
        ));
    }
    let mut parameters = content_type.split(';').skip(1).filter_map(|parameter| parameter.split_once('='));
    let number = parameters
        .find(|(name, _)| name.trim().eq_ignore_ascii_case("ty"))
        .map(|(_, number)| number.trim().parse());
    number
        .transpose()
        .map_err(|_| OneM2mResponse::bad_request("Content-Type: ty is not a valid resource type number"))
}

/// Parses an expiration, given as a timestamp or as milliseconds from now, into the remaining time.
fn time_left(expiry: &str) -> Result<Duration, OneM2mResponse> {
    let millis = expiry.parse().ok().or_else(|| Some(parse_time(expiry)?.0.saturating_sub(clock::now_ms())));
    let millis: i64 = millis.ok_or_else(|| {
        OneM2mResponse::bad_request("X-M2M-RET: expected milliseconds or a time such as 20261223T130122")
    })?;
    let millis = u64::try_from(millis).ok().filter(|millis| *millis > 0);
    millis.map(Duration::from_millis).ok_or_else(|| {
        OneM2mResponse::refusal(Code::TIMEOUT, "X-M2M-RET: the request has already expired; times are in UTC")
    })
}
