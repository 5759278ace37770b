//! Second step of reading a request: the remaining headers and the query, for a local or remote resource.

use super::{Binding, head::RequestHead, refused};
use crate::{
    Handler,
    correlation::{self, DeferralHeaders},
    discovery, events,
    handler::{LiveSelection, Selection},
    identity::Identity,
    names, readings,
    request::{
        claims::Claims,
        conditions, criteria, deletion, fleet,
        readings::{container_of, instance, now, watched_container},
        stored,
        target::{self, Destination, is_for_apoc},
    },
    response::ResponseContext,
};
use banyan_codec::{
    Format,
    readings::{Column, Deletion},
};
use banyan_model::{
    Body, Entity, Method, Path, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode, admit, channel,
    group,
    primitive::{Conditions, NotifyMedia},
    readings::ReadingsRequest,
};
use http::{HeaderMap, request::Parts};

/// A request whose body has not been read.
#[allow(clippy::large_enum_variant, reason = "nearly all are local")]
pub(super) enum RequestWithoutBody {
    /// A request for a resource of this SCL.
    Local {
        primitive: RequestPrimitive,
        /// False if the client accepts none of the formats in which a resource can be returned.
        is_acceptable: bool,
    },
    /// A RETRIEVE of local readings, with the response format.
    Readings {
        primitive: RequestPrimitive,
        selection: Selection,
        format: readings::Format,
        columns: Vec<Column>,
    },
    /// A RETRIEVE that opens a live stream of local instances or readings.
    Live { primitive: RequestPrimitive, selection: LiveSelection },
    /// A RETRIEVE of the readings of many containers.
    Fleet(RequestPrimitive),
    /// A DELETE of local readings.
    Deletion(RequestPrimitive),
    /// A request for another SCL.
    Remote(RemoteRequest),
}

/// A request for another SCL.
pub(super) struct RemoteRequest {
    pub(super) method: Method,
    /// The target URI, or a path that starts with an SCL id.
    pub(super) uri: String,
    pub(super) requesting_entity: Entity,
    pub(super) via: Vec<String>,
    pub(super) deferral: DeferralHeaders,
}

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Reads the remaining headers and the query. A malformed query is stored in the primitive, because the tree
    /// rejects it only after authorization.
    pub(super) fn without_body(
        &self,
        head: &Parts,
        claims: &Claims<'_>,
        request: RequestHead,
        context: &mut ResponseContext,
    ) -> Result<RequestWithoutBody, Box<ResponsePrimitive>> {
        let scl = &self.config.scl;
        let RequestHead { method, destination, requesting_entity, via, reached_at } = request;
        let target = match destination {
            Destination::Local(path) => path,
            Destination::Remote(uri) => {
                let deferral = correlation::read(scl, &head.headers).map_err(refused)?;
                let request = RemoteRequest { method, uri, requesting_entity, via, deferral };
                return Ok(RequestWithoutBody::Remote(request));
            }
        };
        if head.method == http::Method::HEAD && channel::polled_at(&target).is_some() {
            let mut refusal = Refusal::new(
                StatusCode::MethodNotAllowed,
                "HEAD: would discard a notification; poll with GET",
            );
            refusal.allow = vec![Method::Retrieve];
            return Err(refused(refusal));
        }
        context.is_content = is_content(&target);
        let is_acceptable = context.is_acceptable || may_be_content(&target);
        let deferral = correlation::read(scl, &head.headers).map_err(refused)?;
        let mut primitive = RequestPrimitive {
            conditions: conditions::read(claims),
            correlation: deferral.correlation,
            rcat: deferral.rcat,
            trpdt: deferral.trpdt,
            via,
            reference_point: self.reference_point.unwrap_or_else(|| self.identity.reference_point()),
            group_request: group_request(&head.headers)?,
            reached_at,
            ..RequestPrimitive::new(method, target, requesting_entity)
        };
        if primitive.correlation.is_some() && is_for_apoc(&primitive.target) {
            let query = head.uri.query().unwrap_or_default();
            stored::keep_for_application(&mut primitive, query, &head.headers).map_err(refused)?;
        }
        if group::leads_to_members(&primitive.target) && context.format == Format::Json {
            // In a group fan-out, the members' responses are embedded documents, which also have to be JSON. If the
            // request has a body, the body's format overrides this later.
            primitive.notify_media = NotifyMedia::Json;
        }
        if method == Method::Retrieve
            && fleet::is_requested(&primitive.target, head.uri.query().unwrap_or_default())
        {
            return Ok(RequestWithoutBody::Fleet(primitive));
        }
        if method == Method::Retrieve
            && primitive.correlation.is_none()
            && watched_container(&primitive.target).is_some()
            && events::are_wanted(head, &context.accept)
        {
            return Ok(select_events(head, primitive, context));
        }
        if method == Method::Retrieve && container_of(&primitive.target).is_some() {
            return select_readings(head, primitive, context);
        }
        if method == Method::Delete && container_of(&primitive.target).is_some() {
            context.prefer_json();
            return Ok(delete_readings(head, primitive));
        }
        if method == Method::Retrieve {
            let read = criteria::read(head.uri.query().unwrap_or_default());
            primitive.filter = read.map(|(mut criteria, if_match)| {
                primitive.conditions.if_match.extend(if_match);
                conditions::clear_other_formats(&mut criteria.if_none_match, context.format);
                criteria
            });
            conditions::clear_other_formats(&mut primitive.conditions.if_none_match, context.format);
            if admit::is_discovery(&primitive.target)
                && let Err(error) =
                    discovery::select_page(&mut primitive, head.uri.query().unwrap_or_default())
            {
                primitive.filter = Err(error);
            }
        }
        Ok(RequestWithoutBody::Local { primitive, is_acceptable })
    }
}

/// Parses the query of a RETRIEVE of readings. A parse error is stored in the primitive, as for other criteria.
fn select_readings(
    head: &Parts,
    mut primitive: RequestPrimitive,
    context: &mut ResponseContext,
) -> Result<RequestWithoutBody, Box<ResponsePrimitive>> {
    if primitive.correlation.is_some() {
        let info = format!("{}: not supported for readings", names::spelled(&names::CORRELATION_ID));
        return Err(refused(Refusal::new(StatusCode::BadRequest, info)));
    }
    context.prefer_json();
    // Conditions are ignored because the response also depends on the current time.
    primitive.conditions = Conditions::default();
    let query = target::without_target_id(head.uri.query().unwrap_or_default());
    let selected = Selection::read(&query, now()).and_then(|(selection, presentation)| {
        let format = readings::format(presentation.format.as_deref(), &context.accept, &head.headers)?;
        Ok((selection, format, presentation.columns))
    });
    let (selection, format, columns) = selected.unwrap_or_else(|refusal| {
        primitive.filter = Err(refusal);
        (Selection::default(), readings::Format::Json, Vec::new())
    });
    Ok(RequestWithoutBody::Readings { primitive, selection, format, columns })
}

/// Adds the instance that hides the selected readings to their DELETE. A parse error becomes a malformed body.
fn delete_readings(head: &Parts, mut primitive: RequestPrimitive) -> RequestWithoutBody {
    let query = target::without_target_id(head.uri.query().unwrap_or_default());
    let deletion = deletion::read(&query, now());
    let span = deletion.as_ref().ok().map(|deletion| deletion.span);
    primitive.readings = Some(ReadingsRequest::Store { span, once: true, is_retained: false });
    primitive.body = match deletion {
        Ok(deletion) => Body::Representation(instance(Deletion::MEDIA_TYPE, &deletion.content().into())),
        Err(refusal) => Body::Malformed(refusal),
    };
    RequestWithoutBody::Deletion(primitive)
}

/// Parses the query of a live stream. A parse error is stored in the primitive, as for other criteria.
fn select_events(
    head: &Parts,
    mut primitive: RequestPrimitive,
    context: &mut ResponseContext,
) -> RequestWithoutBody {
    context.prefer_json();
    primitive.conditions = Conditions::default();
    let query = target::without_target_id(head.uri.query().unwrap_or_default());
    let selection = LiveSelection::read(&query, events::last_id(&head.headers), now());
    let selection = selection.unwrap_or_else(|refusal| {
        primitive.filter = Err(refusal);
        LiveSelection::default()
    });
    RequestWithoutBody::Live { primitive, selection }
}

/// True if a path may lead to raw content or to an application's own resources. Both are returned in their own media
/// type, even if the client accepts neither XML nor JSON.
fn may_be_content(target: &Path) -> bool {
    is_for_apoc(target) || is_content(target)
}

fn is_content(target: &Path) -> bool {
    target.segments().iter().skip(1).any(|segment| segment == "content")
}

/// Returns the groupRequestIdentifier.
pub(super) fn group_request(headers: &HeaderMap) -> Result<Option<String>, Box<ResponsePrimitive>> {
    let Some(value) = headers.get(names::GROUP_REQUEST) else { return Ok(None) };
    let text = value.to_str().ok().map(str::trim).filter(|text| !text.is_empty());
    let text = text.ok_or_else(|| {
        let info = format!("{}: empty, or not visible ASCII", names::spelled(&names::GROUP_REQUEST));
        refused(Refusal::new(StatusCode::BadRequest, info))
    })?;
    Ok(Some(text.to_owned()))
}
