//! Requests to other CSEs, and the route to each CSE (docs/decisions/0105).

use super::{
    Cse,
    address::is_other_cse,
    answer::{Code, OneM2mResponse},
    http_binding::{self, ORIGINATOR, RELEASE, REQUEST_ID},
    parameters::Operation,
};
use banyan_codec::onem2m::verbatim;
use banyan_http::{SendError, forward_failure};
use banyan_model::{
    Body, Path, Representation, StatusCode, Uri,
    onem2m::{extra, generic, id, remote},
    onem2m_request::Purpose,
};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{Method, Request, header};
use serde_json::Value as Json;
use std::time::Duration;
use tokio::time::Instant;

/// Timeout of a request that has no expiration. It covers a verification that the other CSE makes meanwhile.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The registered CSE to which the requests for a CSE are sent.
pub(super) struct NextHop {
    /// The CSE-ID, without its slash.
    pub(super) id: String,
    /// Its HTTP points of access; none if it has `rr` false.
    pub(super) points: Vec<String>,
    pub(super) channel: Option<Path>,
    pub(super) descendants: Vec<String>,
}

/// A request to another CSE.
pub(super) struct MccRequest<'a> {
    pub(super) operation: Operation,
    pub(super) to: &'a str,
    pub(super) from: &'a str,
    pub(super) query: &'a str,
    pub(super) request_id: String,
    pub(super) release: &'a str,
    pub(super) number: Option<u32>,
    pub(super) headers: Vec<(&'static str, String)>,
    /// The content, in JSON.
    pub(super) body: Bytes,
    pub(super) limit: Duration,
}

/// The response of another CSE.
pub(super) struct MccResponse {
    pub(super) code: Code,
    pub(super) body: Bytes,
    pub(super) next_offset: Option<usize>,
}

impl<'a> MccRequest<'a> {
    /// Returns a request without content or parameters. Both IDs start with a CSE-ID.
    pub(super) fn new(operation: Operation, to: &'a str, from: &'a str) -> MccRequest<'a> {
        MccRequest {
            operation,
            to,
            from,
            query: "",
            request_id: format!("{:016x}", rand::random::<u64>()),
            release: "3",
            number: None,
            headers: Vec::new(),
            body: Bytes::new(),
            limit: TIMEOUT,
        }
    }
}

impl Cse {
    /// Returns the SP-relative form of an address at another CSE of this provider; `None` for any other address.
    pub(super) fn remote_address(&self, text: &str) -> Option<String> {
        let within = id::without_provider(&self.provider, text).strip_prefix('/')?;
        let cse = remote::cse_of(within);
        let is_remote = !within.starts_with('/') && id::is_name(cse) && is_other_cse(&self.names, cse);
        is_remote.then(|| Path::parse(within.trim_end_matches('/')))?.map(|path| path.to_string())
    }

    /// Returns the CSE with this ID if it is registered here, or else the one that lists it as a descendant.
    pub(super) async fn next_hop(&self, cse: &str) -> Result<NextHop, OneM2mResponse> {
        let unknown = |why: &str| OneM2mResponse::refusal(Code::NOT_FOUND, format!("/{cse} {why}"));
        if let Some(contact) = self.registration(cse).await? {
            return self.hop(cse, &contact).ok_or_else(|| unknown("is registered only through ETSI M2M"));
        }
        let deadline = Instant::now() + self.forwarder.timeout;
        let hints = self.forwarder.client.links(&descendant_link(cse), deadline).await;
        // An entry of the index outlives the registration that added it.
        for hint in hints.map_err(|error| error.response())?.unwrap_or_default() {
            let hop = self.registration(&hint.id).await?.and_then(|contact| self.hop(&hint.id, &contact));
            if let Some(hop) = hop.filter(|hop| hop.descendants.iter().any(|listed| listed == cse)) {
                return Ok(hop);
            }
        }
        Err(unknown(&format!("is not registered at this CSE, /{}", self.names.id)))
    }

    /// Returns the contact information of the CSE or SCL with this ID; `None` if there is none.
    pub(super) async fn registration(&self, cse: &str) -> Result<Option<Representation>, OneM2mResponse> {
        let response = self.send(&remote::registration(cse).into(), self.question(Purpose::Contact)).await;
        match (response.status, response.body) {
            (StatusCode::NotFound, _) => Ok(None),
            (_, Body::Representation(contact)) => Ok(Some(contact)),
            (_, body) => Err(banyan_model::ResponsePrimitive { body, ..response }.into()),
        }
    }

    fn hop(&self, cse: &str, contact: &Representation) -> Option<NextHop> {
        contact.get(extra::TYPE)?;
        let is_usable =
            |url: &&String| extra::is_set(contact, "rr") && Uri::parse(url).is_some_and(|uri| uri.is_http());
        Some(NextHop {
            id: cse.to_owned(),
            points: extra::texts(contact, "poa").iter().filter(is_usable).cloned().collect(),
            channel: contact.text(extra::CHANNEL).and_then(|channel| self.scl.local_path(channel)),
            descendants: descendants(contact).iter().map(|id| self.short_id(id).to_owned()).collect(),
        })
    }

    /// Returns a CSE-ID of this provider without the provider and the slash.
    pub(super) fn short_id<'a>(&self, cse: &'a str) -> &'a str {
        let within = id::without_provider(&self.provider, cse);
        within.strip_prefix('/').unwrap_or(within)
    }

    /// Sends a request to the CSE of its target. An error means that no response arrived; the request is never repeated.
    pub(super) async fn exchange(&self, request: MccRequest<'_>) -> Result<MccResponse, OneM2mResponse> {
        let hop = self.next_hop(self.short_id(request.to).split('/').next().unwrap_or_default()).await?;
        self.exchange_with(&hop, request).await
    }

    /// Like [`Cse::exchange`], with a known route.
    pub(super) async fn exchange_with(
        &self,
        hop: &NextHop,
        request: MccRequest<'_>,
    ) -> Result<MccResponse, OneM2mResponse> {
        let unreachable =
            |why: &str| OneM2mResponse::refusal(Code::NOT_REACHABLE, format!("/{}: {why}", hop.id));
        let to = self.remote_address(request.to);
        let to = to.ok_or_else(|| OneM2mResponse::bad_request("the address is malformed or too long"))?;
        let _permit = self
            .calling
            .take(&hop.id, 1)
            .ok_or_else(|| OneM2mResponse::busy("too many requests are being forwarded"))?;
        let mut points = hop.points.iter().map(|point| split_credentials(point));
        let Some((first, authorization)) = points.next() else {
            let channel = hop.channel.as_ref().ok_or_else(|| {
                unreachable("the CSE needs a pollingChannel, or rr true and an http or https URL in poa")
            })?;
            let request = MccRequest { to: &to, ..request };
            return self.exchange_through(channel, request.primitive()?, request.limit).await;
        };
        let url = |point: &str| format!("{}/~{to}", point.trim_end_matches('/'));
        // A credential is sent only to the points of access that have it.
        let others: Vec<String> =
            points.filter(|(_, own)| *own == authorization).map(|(point, _)| url(&point)).collect();
        let limit = request.limit;
        let request = self.http_request(&url(&first), authorization, request);
        let mut request = request
            .map_err(|error| OneM2mResponse::bad_request(format!("cannot forward the request: {error}")))?;
        http_binding::REQUEST_SPELLING.apply(request.extensions_mut());
        let response =
            self.contacts.send_to_any(request, &others, limit).await.map_err(|error| match error {
                SendError::Timeout { .. } => OneM2mResponse::refusal(
                    Code::TIMEOUT,
                    format!("/{}: {error}; the request may have been executed", hop.id),
                ),
                error => unreachable(&forward_failure(&error)),
            })?;
        let number = |name: &str| response.headers().get(name)?.to_str().ok()?.trim().parse::<usize>().ok();
        let code = number("x-m2m-rsc").and_then(|code| u16::try_from(code).ok());
        let code = code.ok_or_else(|| {
            unreachable(&format!("responded with HTTP status {}, but without X-M2M-RSC", response.status()))
        })?;
        Ok(MccResponse {
            code: Code::relayed(code, response.status()),
            next_offset: number("x-m2m-cto").filter(|_| number("x-m2m-cts") == Some(1)),
            body: response.into_body(),
        })
    }

    fn http_request(
        &self,
        url: &str,
        authorization: Option<String>,
        request: MccRequest<'_>,
    ) -> http::Result<Request<Bytes>> {
        let method = match request.operation {
            Operation::Create | Operation::Notify => Method::POST,
            Operation::Retrieve => Method::GET,
            Operation::Update => Method::PUT,
            Operation::Delete => Method::DELETE,
        };
        let number = request.number.filter(|_| request.operation == Operation::Create);
        let query = request.query.trim_matches('&');
        let head = Request::builder()
            .method(method)
            .uri(if query.is_empty() { url.to_owned() } else { format!("{url}?{query}") })
            .header(header::ACCEPT, "application/json")
            .header(header::VIA, http_binding::via(&self.names))
            .header(ORIGINATOR, request.from)
            .header(REQUEST_ID, request.request_id)
            .header(RELEASE, request.release);
        let content_type =
            number.map_or("application/json".to_owned(), |number| format!("application/json;ty={number}"));
        let content_type = (!request.body.is_empty()).then_some(("content-type", content_type));
        let trace = banyan_trace::current().map(|trace| ("traceparent", trace.to_string()));
        let further =
            [content_type, authorization.map(|value| ("authorization", value)), trace].into_iter().flatten();
        further
            .chain(request.headers)
            .fold(head, |head, (name, value)| head.header(name, value))
            .body(request.body)
    }
}

impl MccResponse {
    /// Returns the parsed content, or null. It must not be sent on, because it may look like a placeholder of [`verbatim`].
    pub(super) fn json(&self) -> Json {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// Describes an error response.
    pub(super) fn reason(&self) -> String {
        format!("{} {}", self.code.number, self.json()["m2m:dbg"].as_str().unwrap_or_default())
    }

    /// Returns the same response for a client of this CSE.
    pub(super) fn relay(self) -> Result<OneM2mResponse, OneM2mResponse> {
        if !self.code.is_success() {
            let why = self.json()["m2m:dbg"].as_str().unwrap_or("rejected by the other CSE").to_owned();
            return Err(OneM2mResponse::refusal(self.code, why));
        }
        let content =
            if self.body.trim_ascii().is_empty() { Some(Json::Null) } else { verbatim::wrap(&self.body) };
        let content = content.ok_or_else(|| {
            let why = format!("the other CSE responded with {}, but not with JSON", self.code.number);
            OneM2mResponse::refusal(Code::INTERNAL_ERROR, why)
        })?;
        Ok(OneM2mResponse::new(self.code, content).continued_at(self.next_offset))
    }
}

/// Returns the IDs in the `dcse` of a remoteCSE, as they were sent.
pub(super) fn descendants(registration: &Representation) -> Vec<String> {
    let listed = generic::named(registration).find(|(name, _)| *name == "dcse");
    // The value is a validated list, or null in an UPDATE.
    listed.and_then(|(_, json)| serde_json::from_str(json).ok()).unwrap_or_default()
}

/// Returns the key of a descendant in the link index.
pub(super) fn descendant_link(cse: &str) -> String {
    format!("onem2m+dcse://{cse}")
}

/// Separates a URL from the `user:password@` or `token@` in it, which becomes the value of an Authorization header.
pub(super) fn split_credentials(url: &str) -> (String, Option<String>) {
    let parts = Uri::parse(url).and_then(|uri| Some((uri.authority.rsplit_once('@')?, uri)));
    let Some(((credentials, host), uri)) = parts else { return (url.to_owned(), None) };
    let decoded = banyan_net::percent::decode(credentials, false).unwrap_or_else(|| credentials.into());
    let authorization = if decoded.contains(':') {
        format!("Basic {}", BASE64_STANDARD.encode(&decoded))
    } else {
        format!("Bearer {decoded}")
    };
    (format!("{}://{host}{}", uri.scheme, uri.path), Some(authorization))
}
