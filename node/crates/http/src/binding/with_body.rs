//! Third step of reading a request: builds the primitive with its body, or the request to forward.

use super::{
    Binding,
    influx::InfluxRequest,
    refused,
    without_body::{RemoteRequest, RequestWithoutBody, group_request},
};
use crate::{
    Handler, gzip,
    handler::{LiveSelection, Selection},
    identity::Identity,
    intake::{self, BufferedBody, DecodeRules},
    request::{claims::Claims, conditions, criteria, readings, stored, target, upload::Parameters},
};
use banyan_codec::{
    Format,
    readings::{self as codec_readings, Column},
};
use banyan_model::{
    Body, Entity, Method, Path, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode,
    primitive::NotifyMedia,
    readings::{READINGS, ReadingsRequest},
    saf::{self, Trpdt},
    validate,
};
use bytes::Bytes;
use http::{HeaderMap, header, request::Parts};

/// A parsed request. `body` holds the body's share of the budget as long as the body may be in memory.
#[allow(clippy::large_enum_variant, reason = "nearly all requests are local")]
pub(super) enum ParsedRequest {
    /// A request for this SCL, or one for another SCL that is stored here.
    Ours { request: RequestPrimitive, body: Option<BufferedBody>, readings: Option<ReadingsPart> },
    /// A request that is forwarded to another SCL.
    Elsewhere { uri: String, entity: Entity, via: Vec<String>, body: Option<BufferedBody> },
    /// A request for another SCL whose connection is held until the response arrives.
    Held { request: RequestPrimitive, delay: Trpdt, body: Option<BufferedBody> },
}

/// Part of a request that concerns readings.
pub(super) enum ReadingsPart {
    /// A query for readings, with the response format.
    Selected { selection: Selection, format: codec_readings::Format, columns: Vec<Column> },
    /// A query for the readings of many containers.
    Fleet,
    /// A live stream of new instances.
    Live(LiveSelection),
    /// The decompressed body of a POST.
    Upload(Bytes, Box<Parameters>),
    /// A POST with invalid parameters or an invalid encoding.
    Malformed,
    /// The decompressed body of an InfluxDB write.
    Lines(Bytes, Box<Parameters>),
    /// A DELETE of readings.
    Deletion,
}

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Adds the body, if the method has one. `format` is the response format.
    pub(super) fn with_body(
        &self,
        head: &Parts,
        claims: &Claims<'_>,
        request: RequestWithoutBody,
        body: Option<BufferedBody>,
        format: Format,
    ) -> Result<ParsedRequest, Box<ResponsePrimitive>> {
        match request {
            RequestWithoutBody::Local { primitive, is_acceptable } => {
                let (mut request, readings) = match &body {
                    Some(body) if takes_readings(&primitive, &head.headers, &body.bytes) => {
                        let (request, part) =
                            with_upload(head, primitive, &body.bytes, self.config.limits.bytes_max);
                        // The container of an InfluxDB write need not exist, so the tree would hide this error behind a 404.
                        if let (Body::Malformed(refusal), Some(InfluxRequest)) =
                            (&request.body, head.extensions.get())
                        {
                            return Err(refused(refusal.clone()));
                        }
                        (request, Some(part))
                    }
                    _ => (self.local(head, primitive, is_acceptable, body.as_ref())?, None),
                };
                if self.identity.is_proved() {
                    validate::names_itself(&self.config.scl, &request).map_err(refused)?;
                }
                readings::retain_own(&self.config.scl, &mut request);
                Ok(ParsedRequest::Ours { request, body, readings })
            }
            RequestWithoutBody::Fleet(request) => {
                Ok(ParsedRequest::Ours { request, body, readings: Some(ReadingsPart::Fleet) })
            }
            RequestWithoutBody::Deletion(request) => {
                Ok(ParsedRequest::Ours { request, body, readings: Some(ReadingsPart::Deletion) })
            }
            RequestWithoutBody::Readings { primitive, selection, format, columns } => {
                let readings = Some(ReadingsPart::Selected { selection, format, columns });
                Ok(ParsedRequest::Ours { request: primitive, body, readings })
            }
            RequestWithoutBody::Live { primitive, selection } => {
                let readings = Some(ReadingsPart::Live(selection));
                Ok(ParsedRequest::Ours { request: primitive, body, readings })
            }
            RequestWithoutBody::Remote(request) => {
                let body = body.map(|body| self.decompress(head, body)).transpose().map_err(refused)?;
                remote(head, claims, request, body, format, self.rules())
            }
        }
    }

    /// Decompresses an upload for another SCL, because neither a stored request nor a channel has a Content-Encoding.
    fn decompress(&self, head: &Parts, body: BufferedBody) -> Result<BufferedBody, Refusal> {
        if !gzip::is_encoded(&head.headers) {
            return Ok(body);
        }
        let bytes = gzip::decode(&head.headers, &body.bytes, self.config.limits.bytes_max)?;
        let mut share = body._share;
        self.budget.grow(&mut share, bytes.len())?;
        Ok(BufferedBody { bytes, _share: share })
    }

    /// Completes the primitive for a resource of this SCL. A malformed body is stored in the primitive, because the
    /// tree rejects it only after authorization.
    fn local(
        &self,
        head: &Parts,
        mut primitive: RequestPrimitive,
        is_acceptable: bool,
        body: Option<&BufferedBody>,
    ) -> Result<RequestPrimitive, Box<ResponsePrimitive>> {
        if let Some(body) = body {
            primitive.body =
                intake::decode(&head.method, &primitive.target, &head.headers, &body.bytes, self.rules());
            match intake::format(&head.headers) {
                Some(Format::Json) => primitive.notify_media = NotifyMedia::Json,
                Some(Format::Xml) => primitive.notify_media = NotifyMedia::Xml,
                None => {}
            }
            if primitive.method == Method::Create {
                primitive.method = intake::post(&primitive.body);
            }
            if primitive.correlation.is_some() && target::is_for_apoc(&primitive.target) {
                primitive.body = unchanged(&head.headers, &body.bytes)?;
            } else if primitive.method == Method::Create {
                readings::add_span_at(&mut primitive, stored::accepted_at(&head.headers).map_err(refused)?);
            }
        }
        // Responses to the other methods have no body.
        let is_answered_with_body =
            matches!(primitive.method, Method::Create | Method::Retrieve | Method::Update);
        if is_answered_with_body && !is_acceptable {
            let info = "Accept: must allow application/xml or application/json";
            return Err(refused(Refusal::new(StatusCode::NotAcceptable, info)));
        }
        Ok(primitive)
    }
}

/// Returns true for a POST whose body is a batch of readings: at the readings of a container, or at the container itself
/// unless the body is a document.
fn takes_readings(primitive: &RequestPrimitive, headers: &HeaderMap, bytes: &Bytes) -> bool {
    primitive.method == Method::Create
        && (readings::container_of(&primitive.target).is_some()
            || readings::is_container(&primitive.target) && intake::is_value(headers, bytes))
}

/// Returns the request that stores the body as readings. An invalid body becomes a malformed one, because the tree
/// rejects it only after authorization.
fn with_upload(
    head: &Parts,
    mut request: RequestPrimitive,
    bytes: &Bytes,
    bytes_max: usize,
) -> (RequestPrimitive, ReadingsPart) {
    let is_container = readings::container_of(&request.target).is_none();
    if is_container {
        request.target = request.target.child(READINGS);
    }
    request.readings = Some(ReadingsRequest::Store { span: None, once: true, is_retained: false });
    let part = match upload(head, bytes, bytes_max, is_container) {
        Ok(part) => part,
        Err(refusal) => {
            request.body = Body::Malformed(refusal);
            ReadingsPart::Malformed
        }
    };
    (request, part)
}

/// Decompresses a body with readings, and parses its parameters. A container itself also takes opaque content.
fn upload(
    head: &Parts,
    bytes: &Bytes,
    bytes_max: usize,
    is_container: bool,
) -> Result<ReadingsPart, Refusal> {
    let bytes = gzip::decode(&head.headers, bytes, bytes_max)?;
    let query = target::without_target_id(head.uri.query().unwrap_or_default());
    let mut parameters = Parameters::read(&query, readings::now())?;
    if let Some(accepted) = stored::accepted_at(&head.headers)? {
        parameters.set_accepted(accepted);
    }
    parameters.options.allows_opaque = is_container;
    if head.extensions.get::<InfluxRequest>().is_some() {
        return Ok(ReadingsPart::Lines(bytes, Box::new(parameters)));
    }
    intake::check_readings(&head.headers, &bytes)?;
    Ok(ReadingsPart::Upload(bytes, Box::new(parameters)))
}

/// Decides whether a request for another SCL is forwarded immediately, or stored here because its response may come
/// later.
fn remote(
    head: &Parts,
    claims: &Claims<'_>,
    request: RemoteRequest,
    body: Option<BufferedBody>,
    format: Format,
    rules: DecodeRules<'_>,
) -> Result<ParsedRequest, Box<ResponsePrimitive>> {
    let is_asked_for = request.deferral.correlation.is_some();
    match request.deferral.trpdt {
        None if !is_asked_for => {
            let RemoteRequest { uri, requesting_entity: entity, via, .. } = request;
            Ok(ParsedRequest::Elsewhere { uri, entity, via, body })
        }
        Some(delay) if !is_asked_for => {
            let request = stored(head, claims, request, body.as_ref(), format, rules)?;
            Ok(ParsedRequest::Held { request, delay, body })
        }
        _ => {
            let request = stored(head, claims, request, body.as_ref(), format, rules)?;
            Ok(ParsedRequest::Ours { request, body, readings: None })
        }
    }
}

/// Builds the primitive for a request to another SCL that may be stored here and sent later
/// (docs/standard/procedures.md 16). The body is not changed.
fn stored(
    head: &Parts,
    claims: &Claims<'_>,
    request: RemoteRequest,
    body: Option<&BufferedBody>,
    format: Format,
    rules: DecodeRules<'_>,
) -> Result<RequestPrimitive, Box<ResponsePrimitive>> {
    let RemoteRequest { method, uri, requesting_entity, via, deferral } = request;
    let mut primitive = RequestPrimitive {
        conditions: conditions::read(claims),
        correlation: deferral.correlation,
        rcat: deferral.rcat,
        trpdt: deferral.trpdt,
        via,
        group_request: group_request(&head.headers)?,
        ..RequestPrimitive::new(method, saf::outward(&uri), requesting_entity)
    };
    if format == Format::Json {
        primitive.notify_media = NotifyMedia::Json;
    }
    let query = target::without_target_id(head.uri.query().unwrap_or_default());
    let (criteria, if_match) = criteria::read(&query).map_err(refused)?;
    primitive.filter = Ok(criteria);
    primitive.conditions.if_match.extend(if_match);
    stored::keep(&mut primitive, &uri, &query, &head.headers).map_err(refused)?;
    let Some(body) = body else { return Ok(primitive) };
    if method == Method::Create {
        // A POST's primitive depends on its body and the end of its target.
        let target = uri.rsplit('/').next().and_then(Path::parse).unwrap_or_default();
        primitive.method =
            intake::post(&intake::decode(&head.method, &target, &head.headers, &body.bytes, rules));
    }
    primitive.body = unchanged(&head.headers, &body.bytes)?;
    Ok(primitive)
}

/// Returns the body of a stored request that another SCL or an application interprets.
fn unchanged(headers: &HeaderMap, bytes: &Bytes) -> Result<Body, Box<ResponsePrimitive>> {
    match headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()) {
        Some(content_type) => Ok(Body::Raw { content_type: content_type.to_owned(), bytes: bytes.clone() }),
        None if bytes.is_empty() => Ok(Body::None),
        None => Err(refused(Refusal::new(StatusCode::BadRequest, "Content-Type: missing"))),
    }
}
