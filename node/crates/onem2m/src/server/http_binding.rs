//! The HTTP binding (docs/standard/onem2m/requests.md 3). The CoAP listeners translate their requests to it.

use super::{
    Cse,
    answer::{Code, OneM2mResponse},
    head::Head,
    originator::Client,
    parameters::Operation,
    serialization,
    timing::Timing,
    websocket,
};
use banyan_codec::onem2m::Serialization;
use banyan_edge_core::inbound::EdgeBinding;
use banyan_http::{HeaderSpelling, RequestBody, Response, memory};
use banyan_model::onem2m::{id::CseNames, types::number};
use banyan_net::{Peer, TenantId};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, Method, Request, header, request::Parts};
use std::sync::{Arc, LazyLock};

pub(super) const ORIGINATOR: HeaderName = HeaderName::from_static("x-m2m-origin");
pub(super) const REQUEST_ID: HeaderName = HeaderName::from_static("x-m2m-ri");
pub(super) const RELEASE: HeaderName = HeaderName::from_static("x-m2m-rvi");
/// Many clients and receivers look for the headers in the spelling of the standard.
pub(super) static RESPONSE_SPELLING: LazyLock<HeaderSpelling> = LazyLock::new(|| {
    HeaderSpelling::new(&[
        "X-M2M-RSC",
        "X-M2M-RI",
        "X-M2M-RVI",
        "X-M2M-OT",
        "X-M2M-VSI",
        "X-M2M-RST",
        "X-M2M-CTS",
        "X-M2M-CTO",
    ])
});
pub(super) static REQUEST_SPELLING: LazyLock<HeaderSpelling> = LazyLock::new(|| {
    HeaderSpelling::new(&[
        "X-M2M-Origin",
        "X-M2M-RI",
        "X-M2M-RVI",
        "X-M2M-EC",
        "X-M2M-RET",
        "X-M2M-RST",
        "X-M2M-OET",
        "X-M2M-GID",
        "X-M2M-NM",
        "X-M2M-RTU",
        "X-M2M-VSI",
    ])
});
/// Size up to which the body of a rejected request is read, so that its connection stays open.
const DISCARDED_BYTES_MAX: usize = 16 << 10;

impl Cse {
    /// Returns true for a oneM2M request, which is recognized by its headers or by an address that ETSI M2M does not
    /// have.
    pub(super) fn is_onem2m_request<B>(&self, request: &Request<B>) -> bool {
        let path = request.uri().path();
        let is_below_scl_base =
            path.strip_prefix(&self.scl.base).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let first = path.trim_start_matches('/').split('/').next().unwrap_or_default();
        let headers = request.headers();
        !is_below_scl_base
            && (headers.contains_key(ORIGINATOR)
                || headers.contains_key(REQUEST_ID)
                || ["~", "_", "-", self.names.name.as_str()].contains(&first)
                || websocket::is_handshake(headers))
    }

    /// Handles a request, subject to the same limits as the ETSI M2M binding.
    pub(super) async fn respond(
        self: &Arc<Cse>,
        binding: &EdgeBinding,
        request: Request<RequestBody>,
        peer: &Peer,
    ) -> Response {
        let (mut parts, body) = request.into_parts();
        let mut body = Some(body);
        // The body shows which form of CBOR the client uses.
        let mut sent = Bytes::new();
        let mut tenant = TenantId::ANONYMOUS;
        let response = if websocket::is_handshake(&parts.headers) {
            match Box::pin(self.accept_websocket(binding, &mut parts, peer)).await {
                Ok(switch) => return switch,
                Err(error) => error,
            }
        } else {
            self.execute_http(binding, &parts, (&mut body, &mut sent), peer, &mut tenant)
                .await
                .unwrap_or_else(|error| error)
        };
        if let Some(body) = body.filter(|_| response.code.is_invalid_request() && is_short(&parts.headers)) {
            // If this fails, the server closes the connection after the response.
            drop(Box::pin(binding.read_body(&parts, body)).await);
        }
        let serialization = serialization::of_response(&parts.headers, &sent).unwrap_or_default();
        let encode = |response: OneM2mResponse| {
            (response.code.number, response.into_response(&parts.headers, serialization))
        };
        let (mut code, mut response) = encode(response);
        let guard = &self.forwarder.guard;
        if !memory::charge_response(&mut response, parts.method == Method::GET, || guard.memory(tenant)) {
            (code, response) = encode(guard.reject_for_memory().into());
        }
        self.counters.count(code);
        response
    }

    async fn execute_http(
        self: &Arc<Cse>,
        binding: &EdgeBinding,
        parts: &Parts,
        (body, sent): (&mut Option<RequestBody>, &mut Bytes),
        peer: &Peer,
        tenant: &mut TenantId,
    ) -> Result<OneM2mResponse, OneM2mResponse> {
        binding.count_source(peer).map_err(|error| OneM2mResponse::over_rate(*error))?;
        let head = read_head(parts, self)?;
        let has_content = !matches!(head.operation, Operation::Retrieve | Operation::Delete);
        if !has_content && !head.is_old() && content_length(&parts.headers).is_some_and(|length| length > 0) {
            Box::pin(check_empty_body(binding, parts, body)).await?;
        }
        let (mut call, address) = self.admit(head, Client::Http { binding, parts, peer }).await?;
        *tenant = call.originator.tenant;
        // The body counts toward the limit on all request bodies until the response is ready.
        let body = match body.take_if(|_| has_content) {
            Some(body) => {
                let memory = self.forwarder.guard.memory(*tenant);
                Some(
                    memory::read_body(binding, parts, body, &memory)
                        .await
                        .map_err(|error| OneM2mResponse::from(*error))?,
                )
            }
            None => None,
        };
        if let Some(body) = &body {
            sent.clone_from(&body.bytes);
            call.parameters.head.serialization = call.parameters.head.serialization.of_document(sent);
            call.body = self.to_json(call.parameters.head.serialization, body.bytes.clone()).await?;
        }
        call.answer(address).await
    }
}

/// Rejects the body of a GET or DELETE, unless it is the empty object that some libraries always send.
async fn check_empty_body(
    binding: &EdgeBinding,
    parts: &Parts,
    body: &mut Option<RequestBody>,
) -> Result<(), OneM2mResponse> {
    if let Some(body) = body.take_if(|_| is_short(&parts.headers)) {
        let body = binding.read_body(parts, body).await.map_err(|error| OneM2mResponse::from(*error))?;
        if body.bytes.iter().filter(|byte| !byte.is_ascii_whitespace()).eq(b"{}") {
            return Ok(());
        }
    }
    Err(OneM2mResponse::bad_request("body: is not allowed in a GET or DELETE; use the query"))
}

/// Returns true for the CREATE of a contentInstance or a timeSeriesInstance.
pub(super) fn creates_instance<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let number = content_type.and_then(|content_type| type_number(content_type).ok()?);
    request.method() == Method::POST
        && matches!(number, Some(number::INSTANCE | number::TIME_SERIES_INSTANCE))
}

/// Returns the `Via` of this CSE's requests.
pub(super) fn via(names: &CseNames) -> String {
    format!("1.1 {}", names.id)
}

fn read_head(parts: &Parts, cse: &Cse) -> Result<Head, OneM2mResponse> {
    let names = &cse.names;
    let headers = &parts.headers;
    let owned = |name| Ok::<_, OneM2mResponse>(text(headers, name)?.map(str::to_owned));
    // Most requests have only the three usual headers of oneM2M, which saves a scan for each of the others.
    let is_usual =
        |name: &str| name.strip_prefix("x-m2m-").is_none_or(|own| matches!(own, "origin" | "ri" | "rvi"));
    let has_others = !headers.keys().all(|name| is_usual(name.as_str()));
    let other = |name| if has_others { text(headers, name) } else { Ok(None) };
    if headers.contains_key(header::ACCEPT) {
        serialization::of_response(headers, &[])?;
    }
    if headers.get_all(header::VIA).iter().any(|via| via.as_bytes() == self::via(names).as_bytes()) {
        return Err(OneM2mResponse::bad_request(
            "Via: loop detected: this CSE received its own notification or forwarded request",
        ));
    }
    let content_type = text(headers, "content-type")?.unwrap_or_default();
    let has_content = parts.method == Method::POST || parts.method == Method::PUT;
    let number = match type_number(content_type) {
        Err(_) if !has_content => None,
        number => number?,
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
    let targets = other("x-m2m-rtu")?.into_iter().flat_map(|targets| targets.split('&'));
    let head = Head {
        operation,
        to: address(parts.uri.path()),
        query: parts.uri.query().unwrap_or_default().to_owned(),
        from: owned("x-m2m-origin")?.unwrap_or_default(),
        request_id: owned("x-m2m-ri")?,
        release: owned("x-m2m-rvi")?,
        number,
        name: other("x-m2m-nm")?.map(str::to_owned),
        group_request: other("x-m2m-gid")?.map(str::to_owned),
        result_targets: targets.map(str::to_owned).collect(),
        has_empty_targets: has_others && headers.contains_key("x-m2m-rtu") && other("x-m2m-rtu")?.is_none(),
        // Only a request resource shows the value, so text that is not ASCII is no reason to reject a request.
        vendor: other("x-m2m-vsi").unwrap_or_default().map(str::to_owned),
        has_legacy_release_3: cse.has_legacy_release_3,
        timing: Timing::read(other)?,
        serialization: serialization::of_body(headers, &[]),
    };
    let is_text = !head.is_old()
        && number.is_some()
        && content_type.starts_with("text/")
        && Serialization::named(content_type).is_none();
    if has_content && is_text {
        return Err(OneM2mResponse::refusal(
            Code::UNSUPPORTED_MEDIA_TYPE,
            "Content-Type: must be application/json, application/xml or application/cbor",
        ));
    }
    Ok(head)
}

/// Returns the text of a header; `None` if it is missing or empty.
pub(super) fn text<'a>(
    headers: &'a HeaderMap,
    name: &'static str,
) -> Result<Option<&'a str>, OneM2mResponse> {
    // A request has few headers, so a scan is faster than parsing and hashing the name.
    let mut values =
        headers.iter().filter(|(own, _)| own.as_str().eq_ignore_ascii_case(name)).map(|(_, value)| value);
    let Some(value) = values.next() else { return Ok(None) };
    if name != "accept" && values.any(|other| other != value) {
        return Err(OneM2mResponse::bad_request(format!("{name}: sent more than once")));
    }
    let value = value
        .to_str()
        .map_err(|_| OneM2mResponse::bad_request(format!("{name}: contains non-ASCII characters")))?;
    Ok(Some(value.trim()).filter(|value| !value.is_empty()))
}

fn content_length(headers: &HeaderMap) -> Option<usize> {
    headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Returns true if a short body follows the head without a further exchange.
fn is_short(headers: &HeaderMap) -> bool {
    content_length(headers).is_some_and(|length| (1..=DISCARDED_BYTES_MAX).contains(&length))
        && !headers.contains_key(header::EXPECT)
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
    let mut parameters = content_type.split(';').skip(1).filter_map(|parameter| parameter.split_once('='));
    let number = parameters
        .find(|(name, _)| name.trim().eq_ignore_ascii_case("ty"))
        .map(|(_, number)| number.trim().parse());
    number
        .transpose()
        .map_err(|_| OneM2mResponse::bad_request("Content-Type: ty is not a valid resource type number"))
}
