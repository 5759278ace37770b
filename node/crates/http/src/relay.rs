//! Forwards requests to the application or SCL that they are for, and returns the response (docs/standard/procedures.md
//! 12, 13). The requestingEntity stays the same (docs/standard/sources.md D-21); this SCL adds itself to `Via`.

use crate::{
    Binding, Client, Response, ResponseMemory, SendError, channel_http,
    channel_message::{OutgoingChannelRequest, request_notify},
    events, forward_failure, names,
    outgoing::Caller,
    request::{criteria, target},
    response::{ResponseContext, absolute, challenge, sandbox, set},
};
use banyan_model::{Method, Path, Refusal, StatusCode, value::Struct};
use banyan_net::FairPool;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Uri, header, request::Parts};
use std::{sync::Arc, time::Duration};
use tokio::sync::Semaphore;

/// Forwards requests.
#[derive(Clone, Debug)]
pub struct Relay {
    /// Sends the requests.
    pub client: Client,
    /// Identity of this SCL in the requests.
    pub caller: Caller,
    /// Timeout for a response.
    pub timeout: Duration,
    /// Limits the number of in-flight requests; further requests are rejected with SERVICE_UNAVAILABLE.
    pub room: Arc<Semaphore>,
}

/// Next hop of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hop {
    /// Absolute URI to call, without a query.
    pub uri: String,
    /// Authority for the Host header, if it differs from that of `uri` (a point of contact).
    pub host: Option<String>,
    /// The communicationChannel through which the request is sent to `uri`, if the SCL cannot be reached directly.
    pub channel: Option<Path>,
}

/// A request to forward.
pub(super) struct RelayRequest<'a> {
    pub(super) head: &'a Parts,
    pub(super) bytes: Bytes,
    pub(super) entity: &'a str,
    pub(super) via: &'a [String],
}

/// Request headers that matter to the final recipient.
const FORWARDED_REQUEST_HEADERS: [HeaderName; 14] = [
    header::CONTENT_TYPE,
    header::ACCEPT,
    header::IF_MATCH,
    header::IF_NONE_MATCH,
    header::IF_MODIFIED_SINCE,
    header::IF_UNMODIFIED_SINCE,
    names::CORRELATION_ID,
    names::CONTACT_URI,
    names::RCAT,
    names::TRPDT,
    names::GROUP_REQUEST,
    names::ACCEPTED,
    header::ACCEPT_CHARSET,
    header::ACCEPT_LANGUAGE,
];

/// Response headers that matter to the requester.
const FORWARDED_RESPONSE_HEADERS: [HeaderName; 11] = [
    header::CONTENT_TYPE,
    header::CONTENT_ENCODING,
    header::CONTENT_LANGUAGE,
    header::CONTENT_DISPOSITION,
    header::VARY,
    header::WWW_AUTHENTICATE,
    header::LOCATION,
    header::ETAG,
    header::LAST_MODIFIED,
    header::ALLOW,
    header::RETRY_AFTER,
];

/// Limits each tenant to its share of the forwarded requests. A tenant chooses their server, which may never respond.
pub fn with_relay_shares<H, I>(mut binding: Binding<H, I>, shares: FairPool) -> Binding<H, I> {
    binding.relay_shares = shares;
    binding
}

/// Returns the rejection of a request that exceeds a limit on forwarded requests.
pub(super) fn busy() -> Refusal {
    Refusal::new(StatusCode::ServiceUnavailable, "too many requests are being forwarded; retry later")
}

impl Relay {
    /// Forwards a request and returns the unchanged response; BAD_GATEWAY if there was none, GATEWAY_TIMEOUT after a
    /// timeout. `alternatives`: see [`Client::send_to_any`].
    pub(super) async fn forward(
        &self,
        hop: &Hop,
        alternatives: &[String],
        original: RelayRequest<'_>,
        memory: ResponseMemory,
    ) -> Result<http::Response<Bytes>, Refusal> {
        let _permit = self.room.try_acquire().map_err(|_| busy())?;
        let mut request = self.request(hop, original)?;
        request.extensions_mut().insert(memory);
        self.client.send_to_any(request, alternatives, self.timeout).await.map_err(|failure| {
            let status = match &failure {
                SendError::Timeout { .. } => StatusCode::GatewayTimeout,
                _ => StatusCode::BadGateway,
            };
            Refusal::new(status, forward_failure(&failure))
        })
    }

    /// Returns the requestNotify for a request that is sent through a channel. `answer_at` is the path to which the
    /// response is posted.
    pub(super) fn channel_request(
        &self,
        hop: &Hop,
        method: Method,
        original: RelayRequest<'_>,
        answer_at: &str,
        correlation_id: &str,
    ) -> Result<Struct, Refusal> {
        request_notify(OutgoingChannelRequest {
            method,
            target: &hop.uri,
            query: original.head.uri.query().unwrap_or_default(),
            requesting_entity: &self.caller.absolute(original.entity),
            headers: &original.head.headers,
            bytes: original.bytes,
            contact: &channel_http::contact(&self.caller.absolute(answer_at), &original.head.headers),
            correlation_id,
        })
    }

    fn request(&self, hop: &Hop, original: RelayRequest<'_>) -> Result<Request<Bytes>, Refusal> {
        let impossible = |why: &dyn std::fmt::Display| {
            Refusal::new(StatusCode::BadGateway, format!("cannot address the next hop: {why}"))
        };
        let uri = match target::without_target_id(original.head.uri.query().unwrap_or_default()) {
            query if query.is_empty() => hop.uri.clone(),
            query => format!("{}?{query}", hop.uri),
        };
        let mut request = Request::new(original.bytes);
        *request.method_mut() = original.head.method.clone();
        *request.uri_mut() = uri.parse::<Uri>().map_err(|error| impossible(&error))?;
        copy(&FORWARDED_REQUEST_HEADERS, &original.head.headers, request.headers_mut());
        events::refuse(request.headers_mut());
        // Some servers wait for a body, or reject the request, if a POST does not declare that it has none.
        if request.body().is_empty() && matches!(*request.method(), http::Method::POST | http::Method::PUT) {
            request.headers_mut().insert(header::CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        self.caller.add_from_and_via(original.entity, original.via, request.headers_mut())?;
        if let Some(host) = &hop.host {
            let host = HeaderValue::from_str(host).map_err(|error| impossible(&error))?;
            request.headers_mut().insert(header::HOST, host);
        }
        Ok(request)
    }
}

/// Converts the next hop's response to the response for the requester, who has requested the URI `requested`.
pub(super) fn response_for_requester(
    reply: http::Response<Bytes>,
    hop: &Hop,
    requested: &Uri,
    context: &ResponseContext,
) -> Response {
    let (head, bytes) = reply.into_parts();
    let mut response = Response::new(bytes.into());
    *response.status_mut() = head.status;
    copy(&FORWARDED_RESPONSE_HEADERS, &head.headers, response.headers_mut());
    if let Some(next) = next_page(&head.headers, hop, requested) {
        set(response.headers_mut(), header::LINK, format!("<{}>; rel=\"next\"", absolute(&next, context)));
    }
    sandbox(response.headers_mut());
    if head.status == http::StatusCode::UNAUTHORIZED && !head.headers.contains_key(header::WWW_AUTHENTICATE) {
        challenge(None, response.headers_mut());
    }
    response
}

/// Returns the address of the target's next page at this SCL, because the requester may not reach the next hop.
fn next_page(reply: &HeaderMap, hop: &Hop, requested: &Uri) -> Option<String> {
    let link = reply.get(header::LINK)?.to_str().ok()?;
    let next: Uri = link.strip_prefix('<')?.strip_suffix(">; rel=\"next\"")?.parse().ok()?;
    let target_id = criteria::without(requested.query().unwrap_or_default(), |name| name != "targetID");
    let query = criteria::join([&target_id, &target::without_target_id(next.query()?)]);
    hop.uri.ends_with(next.path()).then(|| format!("{}?{query}", requested.path()))
}

fn copy(names: &[HeaderName], from: &HeaderMap, to: &mut HeaderMap) {
    for name in names {
        for value in from.get_all(name) {
            to.append(name.clone(), value.clone());
        }
    }
}
