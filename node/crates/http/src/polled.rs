//! Executes a polled requestNotify through a [`Binding`], like an HTTP request from the NSCL.
//!
//! This requires the offer of [`channel_http`]. Without it, the sender may have dropped parameters such as `since` or
//! `time`, and a request for readings would have a wrong result. [`asked`](crate::asked) parses those messages.

use crate::{
    Binding, Handler, RequestBody, channel_http,
    channel_request::{self, MessageHead},
    events,
    identity::{Claims, Identification, Identity},
    names,
    outgoing::{set, verb, with_query},
    request::{criteria, target, via},
    response::{self, ResponseContext},
};
use banyan_codec::{Edition, response_notify_body, write_tolerated_delay};
use banyan_model::{
    Entity, Method, Refusal, Scl, StatusCode, filter::FilterCriteria, primitive::ReferencePoint,
    readings::READINGS, saf::Rcat, value::Struct,
};
use banyan_net::{Peer, Unmetered};
use bytes::Bytes;
use http::{HeaderMap, Request, Response, Version, header};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use std::{net::Ipv4Addr, time::Duration};
use tokio::time::{sleep, timeout};

/// Maximum size of a response body. In Base64 it fits into a request of 4 MiB, the default limit of the NSCL.
const RESPONSE_BYTES_MAX: usize = (3 << 20) - (8 << 10);
/// Minimum and maximum delay between two queries for the response to a stored request.
const QUERY_DELAY_MIN: Duration = Duration::from_millis(5);
const QUERY_DELAY_MAX: Duration = Duration::from_millis(500);

/// Identifies the requestingEntity of a [`PolledRequest`], for which the NSCL vouches. No listener may use it.
#[derive(Debug)]
pub struct PolledIdentity;

impl Identity for PolledIdentity {
    fn requester(&self, _peer: &Peer, claims: &Claims<'_>) -> Result<Identification, Refusal> {
        let from = claims.headers.and_then(|headers| headers.get(header::FROM));
        let from = from.ok_or_else(|| Refusal::attribute("requestingEntity", "missing"))?;
        Ok(Identification::Known(Entity(String::from_utf8_lossy(from.as_bytes()).into_owned())))
    }

    fn reference_point(&self) -> ReferencePoint {
        ReferencePoint::Mid
    }
}

/// Makes a binding respond in the default edition. A gateway's setting `edition` applies only to its devices.
pub fn with_default_edition<H, I>(mut binding: Binding<H, I>) -> Binding<H, I> {
    binding.config.edition = Edition::default();
    binding
}

/// A requestNotify whose sender accepts an HTTP response.
#[derive(Debug)]
pub struct PolledRequest<'a> {
    /// URI to which the response is posted.
    pub contact: &'a str,
    /// correlationID of the response.
    pub correlation_id: &'a str,
    message: &'a Struct,
    headers: HeaderMap,
}

impl<'a> PolledRequest<'a> {
    /// Returns `None` for any other message.
    pub fn new(message: &'a Struct) -> Option<PolledRequest<'a>> {
        let contact = message.text("xEtsiContactUriHeader")?;
        let correlation_id = message.text("xEtsiCorrelationIDHeader")?;
        let mut headers = channel_http::offered_headers(contact)?;
        headers.extend(channel_request::headers(message));
        events::refuse(&mut headers);
        Some(PolledRequest { contact, correlation_id, message, headers })
    }

    /// Executes the request within `limit`, and returns the responseNotify. `binding` has a [`PolledIdentity`], and
    /// `sender` is the NSCL's SCL-ID.
    pub async fn execute<H: Handler, I: Identity>(
        &self,
        binding: &Binding<H, I>,
        sender: &str,
        limit: Duration,
    ) -> Struct {
        let exchange = async { final_response(binding, &self.request(binding.scl(), sender)?).await };
        let outcome = timeout(limit, exchange).await.unwrap_or_else(|_| {
            let why = "the request timed out at the gateway; it may or may not have been executed";
            Err(Refusal::new(StatusCode::RequestTimeout, why))
        });
        let response = match outcome {
            Ok(response) => response,
            Err(refusal) => {
                let context = ResponseContext::new(&http::Method::POST, &self.headers);
                let (head, body) = response::write(refusal.into(), None, &context).into_parts();
                Response::from_parts(
                    head,
                    body.collect().await.expect("an errorInfo is not streamed").to_bytes(),
                )
            }
        };
        response_notify_body(channel_http::wrap(&response, self.correlation_id))
    }

    fn request(&self, scl: &Scl, sender: &str) -> Result<Request<Bytes>, Refusal> {
        let message = self.message;
        let MessageHead { method, uri, query, target, entity } = MessageHead::read(scl, message)?;
        let elements = criteria::write(&channel_request::with_criteria(message, FilterCriteria::default()));
        // The parameter `targetID` could name another SCL, and a polling SCL does not forward requests.
        let query = target::without_target_id(&criteria::join([query, &elements]));
        let mut headers = self.headers.clone();
        set(&mut headers, header::FROM, &entity.0)?;
        if let Some(id) = channel_request::group_request(message) {
            set(&mut headers, names::GROUP_REQUEST, &id)?;
        }
        if let Some(rcat) = message.text("RCAT").and_then(Rcat::named) {
            set(&mut headers, names::RCAT, &rcat.number().to_string())?;
        }
        // The NSCL retries a stored request, which is deduplicated by its correlationID. A RETRIEVE needs no such id,
        // except so that the binding rejects what a stored response cannot hold: readings and pages.
        let is_paged = criteria::pairs(&query).flatten().any(|(name, _)| name == "limit");
        if let Some(trpdt) = channel_request::trpdt(message)
            && (method != Method::Retrieve || is_paged || target.name() == Some(READINGS))
        {
            set(&mut headers, names::TRPDT, &write_tolerated_delay(trpdt))?;
            set(&mut headers, names::CORRELATION_ID, self.correlation_id)?;
            // The response to a forwarded request is stored only as long as the request may be retried.
            set(&mut headers, header::VIA, &via::write(&[], sender))?;
        }
        let mut request = Request::new(channel_request::representation(message));
        *request.method_mut() = verb(method);
        *request.uri_mut() = with_query(uri, &query)?;
        // This version needs no Host header.
        *request.version_mut() = Version::HTTP_10;
        *request.headers_mut() = headers;
        // The NSCL has applied its rate limits.
        request.extensions_mut().insert(Unmetered);
        Ok(request)
    }
}

/// Executes a request. An asynchronous request is repeated until its response is available.
async fn final_response<H: Handler, I: Identity>(
    binding: &Binding<H, I>,
    request: &Request<Bytes>,
) -> Result<Response<Bytes>, Refusal> {
    let peer = Peer {
        address: (Ipv4Addr::UNSPECIFIED, 0).into(),
        certificates: Vec::new(),
        secure: request.uri().scheme_str() == Some("https"),
        session: None,
    };
    let mut delay = QUERY_DELAY_MIN;
    loop {
        let attempt = request.clone().map(|bytes| RequestBody::Right(Full::new(bytes)));
        let response = binding.respond(attempt, &peer).await;
        let is_pending = response.status() == http::StatusCode::ACCEPTED
            && !response.headers().contains_key(header::LOCATION);
        // A synchronous request must not be executed twice.
        if !is_pending || !request.headers().contains_key(names::CORRELATION_ID) {
            return buffer(response).await;
        }
        sleep(delay).await;
        delay = (delay * 2).min(QUERY_DELAY_MAX);
    }
}

async fn buffer(response: crate::Response) -> Result<Response<Bytes>, Refusal> {
    let (head, body) = response.into_parts();
    match Limited::new(body, RESPONSE_BYTES_MAX).collect().await {
        Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
        Err(error) if error.is::<LengthLimitError>() => {
            let why = format!(
                "the response is larger than the {RESPONSE_BYTES_MAX} bytes that a gateway can return; select less, \
                 for example with since, until or limit"
            );
            Err(Refusal::new(StatusCode::PayloadTooLarge, why))
        }
        Err(error) => Err(Refusal::new(StatusCode::ServiceUnavailable, error.to_string())),
    }
}
