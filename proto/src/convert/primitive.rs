//! Requests and responses.

use super::{ConversionError, deferred, names, number, onem2m, outbox, required, status};
use crate::v1;
use banyan_model::{
    Body, Entity, Method, Refusal, RequestPrimitive, ResourceType, ResponsePrimitive, Timestamp, Value,
    filter::FilterCriteria,
    onem2m::filter::Filter,
    path::Slot,
    primitive::{Correlation, ListPlace, Listing, ReferencePoint},
    query::{Cursor, Position, Search},
    value::{Element, NamedReference, Struct},
};

/// Maximum depth of an arbitrary element tree (`Value::Any`) in a request. The enclosing persisted message adds a few
/// levels and must stay below the protobuf decoder's recursion limit of 100.
pub const ELEMENT_DEPTH_MAX: usize = 64;
/// Maximum message nesting in a request's value. An outbox entry adds seven levels and must also stay below the
/// decoder's limit.
const VALUE_DEPTH_MAX: usize = 80;

impl From<&RequestPrimitive> for v1::RequestPrimitive {
    fn from(request: &RequestPrimitive) -> v1::RequestPrimitive {
        request.clone().into()
    }
}

impl From<RequestPrimitive> for v1::RequestPrimitive {
    fn from(request: RequestPrimitive) -> v1::RequestPrimitive {
        let (filter, filter_refusal) = match &request.filter {
            Ok(filter) if *filter == FilterCriteria::default() => (None, None),
            Ok(filter) => (Some(filter.into()), None),
            Err(refusal) => (None, Some(refusal.into())),
        };
        v1::RequestPrimitive {
            method: method_to_wire(request.method),
            target: Some(request.target.into()),
            requesting_entity: request.requesting_entity.0,
            body: body_to_wire(request.body),
            filter,
            filter_refusal,
            conditions: Some((&request.conditions).into()),
            notify_media: outbox::media_to_wire(request.notify_media),
            reference_point: reference_point_to_wire(request.reference_point),
            via: request.via,
            correlation: request
                .correlation
                .map(|Correlation { id, contact }| v1::Correlation { id, contact }),
            group_request: request.group_request,
            rcat: request.rcat.map(|rcat| rcat.number().into()),
            trpdt: request.trpdt.map(deferred::trpdt_to_wire),
            listing: match &request.listing {
                Listing::Whole => None,
                Listing::First => Some(v1::Listing { from: None }),
                Listing::From(place) => Some(v1::Listing { from: Some(place.into()) }),
            },
            readings: request.readings.as_ref().map(Into::into),
            hops: request.hops,
            reached_at: request.reached_at,
            onem2m: request.onem2m.as_deref().map(Into::into),
        }
    }
}

impl TryFrom<v1::RequestPrimitive> for RequestPrimitive {
    type Error = ConversionError;

    fn try_from(request: v1::RequestPrimitive) -> Result<RequestPrimitive, ConversionError> {
        let target: banyan_model::Path = required("target", request.target)?.into();
        if !target.is_sound() {
            return Err(ConversionError::Limit("target"));
        }
        let body = body(request.body)?;
        let fit = |fields: &[(&'static str, Value)]| fields.iter().all(|(_, v)| fits(v, VALUE_DEPTH_MAX));
        let shallow = match &body {
            Body::Representation(representation) => fit(&representation.attributes),
            Body::Attribute { value, .. } => fits(value, VALUE_DEPTH_MAX),
            Body::Message(message) => fit(&message.fields),
            Body::None | Body::Raw { .. } | Body::Readings(_) | Body::Malformed(_) => true,
        };
        if !shallow {
            return Err(ConversionError::Limit("body"));
        }
        Ok(RequestPrimitive {
            method: method(request.method)?,
            target,
            requesting_entity: Entity(request.requesting_entity),
            body,
            filter: match request.filter_refusal {
                Some(refusal) => Err(refusal.try_into()?),
                None => Ok(request.filter.unwrap_or_default().into()),
            },
            conditions: request.conditions.unwrap_or_default().into(),
            notify_media: outbox::media(request.notify_media)?,
            reference_point: reference_point(request.reference_point)?,
            via: request.via,
            correlation: request.correlation.map(|c| Correlation { id: c.id, contact: c.contact }),
            group_request: request.group_request,
            rcat: request.rcat.map(deferred::rcat).transpose()?,
            trpdt: request.trpdt.map(deferred::trpdt).transpose()?,
            listing: match request.listing {
                None => Listing::Whole,
                Some(v1::Listing { from: None }) => Listing::First,
                Some(v1::Listing { from: Some(place) }) => Listing::From(place.into()),
            },
            readings: request.readings.map(TryInto::try_into).transpose()?,
            hops: request.hops,
            reached_at: request.reached_at,
            onem2m: request.onem2m.map(TryInto::try_into).transpose()?.map(Box::new),
        })
    }
}

impl From<&ResponsePrimitive> for v1::ResponsePrimitive {
    fn from(response: &ResponsePrimitive) -> v1::ResponsePrimitive {
        response.clone().into()
    }
}

impl From<ResponsePrimitive> for v1::ResponsePrimitive {
    fn from(response: ResponsePrimitive) -> v1::ResponsePrimitive {
        v1::ResponsePrimitive {
            status: number(response.status),
            resource_uri: response.resource_uri,
            body: body_to_wire(response.body),
            etag: response.etag,
            last_modified_ms: response.last_modified.map(|at| at.0),
            allow: response.allow.into_iter().map(method_to_wire).collect(),
            info: response.info,
            retry_after_ms: response.retry_after_ms,
            retarget: response.retarget,
            next: response.next.as_ref().map(Into::into),
        }
    }
}

impl TryFrom<v1::ResponsePrimitive> for ResponsePrimitive {
    type Error = ConversionError;

    fn try_from(response: v1::ResponsePrimitive) -> Result<ResponsePrimitive, ConversionError> {
        Ok(ResponsePrimitive {
            status: status(response.status)?,
            resource_uri: response.resource_uri,
            body: body(response.body)?,
            etag: response.etag,
            last_modified: response.last_modified_ms.map(Timestamp),
            allow: response.allow.into_iter().map(method).collect::<Result<_, _>>()?,
            info: response.info,
            retry_after_ms: response.retry_after_ms,
            retarget: response.retarget,
            next: response.next.map(Into::into),
        })
    }
}

impl From<&ListPlace> for v1::ListPlace {
    fn from(place: &ListPlace) -> v1::ListPlace {
        v1::ListPlace { list: place.list.clone(), after: place.after.clone() }
    }
}

impl From<v1::ListPlace> for ListPlace {
    fn from(place: v1::ListPlace) -> ListPlace {
        ListPlace { list: place.list, after: place.after }
    }
}

impl From<&Refusal> for v1::Refusal {
    fn from(refusal: &Refusal) -> v1::Refusal {
        v1::Refusal {
            status: number(refusal.status),
            info: refusal.info.clone(),
            allow: refusal.allow.iter().copied().map(method_to_wire).collect(),
        }
    }
}

impl TryFrom<v1::Refusal> for Refusal {
    type Error = ConversionError;

    fn try_from(refusal: v1::Refusal) -> Result<Refusal, ConversionError> {
        Ok(Refusal {
            status: status(refusal.status)?,
            info: refusal.info,
            allow: refusal.allow.into_iter().map(method).collect::<Result<_, _>>()?,
        })
    }
}

impl From<&FilterCriteria> for v1::FilterCriteria {
    fn from(filter: &FilterCriteria) -> v1::FilterCriteria {
        v1::FilterCriteria {
            if_modified_since_ms: filter.if_modified_since.map(|at| at.0),
            if_unmodified_since_ms: filter.if_unmodified_since.map(|at| at.0),
            if_none_match: filter.if_none_match.clone(),
            attribute_accessor: filter.attribute_accessor.clone(),
            search_string: filter.search_string.clone(),
            created_after_ms: filter.created_after.map(|at| at.0),
            created_before_ms: filter.created_before.map(|at| at.0),
            size_from: filter.size_from,
            size_until: filter.size_until,
            content_type: filter.content_type.clone(),
            meta_data_only: filter.meta_data_only,
            search_prefix: filter.search_prefix.clone(),
            max_size: filter.max_size,
        }
    }
}

impl From<v1::FilterCriteria> for FilterCriteria {
    fn from(filter: v1::FilterCriteria) -> FilterCriteria {
        FilterCriteria {
            if_modified_since: filter.if_modified_since_ms.map(Timestamp),
            if_unmodified_since: filter.if_unmodified_since_ms.map(Timestamp),
            if_none_match: filter.if_none_match,
            attribute_accessor: filter.attribute_accessor,
            search_string: filter.search_string,
            created_after: filter.created_after_ms.map(Timestamp),
            created_before: filter.created_before_ms.map(Timestamp),
            size_from: filter.size_from,
            size_until: filter.size_until,
            content_type: filter.content_type,
            meta_data_only: filter.meta_data_only,
            search_prefix: filter.search_prefix,
            max_size: filter.max_size,
        }
    }
}

/// Converts the members of a root collection that one shard lists.
pub fn members_to_wire(members: &[(ResourceType, NamedReference)]) -> v1::Members {
    let member = |(resource_type, reference): &(ResourceType, NamedReference)| v1::Member {
        r#type: resource_type.name().to_owned(),
        reference: Some(reference.into()),
    };
    v1::Members { members: members.iter().map(member).collect() }
}

/// Reads the members of a root collection that one shard lists.
///
/// # Errors
/// [`ConversionError`].
pub fn members(members: v1::Members) -> Result<Vec<(ResourceType, NamedReference)>, ConversionError> {
    let member = |member: v1::Member| {
        Ok((names::resource_type(&member.r#type)?, required("reference", member.reference)?.into()))
    };
    members.members.into_iter().map(member).collect()
}

/// Builds the discovery query for a shard, with at most `limit` results.
pub fn discover_to_wire(entity: &Entity, search: &Search, from: Option<&Cursor>, limit: u32) -> v1::Discover {
    v1::Discover {
        requesting_entity: entity.0.clone(),
        criteria: Some((&search.criteria).into()),
        prefix: Some((&search.prefix).into()),
        from: from.map(cursor_to_wire),
        limit,
        onem2m: search.filter.as_ref().map(|filter| onem2m::filter_to_wire(filter.parameters())),
        ..v1::Discover::default()
    }
}

/// Reads a discovery query, without its limit.
///
/// # Errors
/// [`ConversionError`].
pub fn discover(question: v1::Discover) -> Result<(Entity, Search, Option<Cursor>), ConversionError> {
    let search = Search {
        criteria: required("criteria", question.criteria)?.into(),
        prefix: required("prefix", question.prefix)?.into(),
        filter: question
            .onem2m
            .map(|filter| Filter::new(onem2m::filter(filter)))
            .transpose()
            .map_err(|refusal| ConversionError::unknown("filter", refusal.info))?,
    };
    Ok((Entity(question.requesting_entity), search, question.from.map(cursor)))
}

/// Converts a shard's discovery results.
pub fn discovered_to_wire(uris: Vec<String>, next: Option<&Cursor>) -> v1::Discovered {
    v1::Discovered { uris, next: next.map(cursor_to_wire) }
}

/// Reads a shard's discovery results.
pub fn discovered(found: v1::Discovered) -> (Vec<String>, Option<Cursor>) {
    (found.uris, found.next.map(cursor))
}

impl From<Position> for v1::FleetPlace {
    fn from(position: Position) -> v1::FleetPlace {
        let Position { slot, after, sequence, .. } = position;
        v1::FleetPlace { slot: slot.0, container: after.as_ref().map(Into::into), sequence }
    }
}

impl From<v1::FleetPlace> for Position {
    fn from(place: v1::FleetPlace) -> Position {
        match place.container {
            Some(resource) => Position::after(resource.into(), place.sequence),
            None => Position::start(Slot(place.slot)),
        }
    }
}

fn cursor_to_wire(cursor: &Cursor) -> v1::DiscoveryCursor {
    let Cursor { stage, after, instance } = cursor;
    v1::DiscoveryCursor { stage: *stage, after: after.clone().into(), instance: *instance }
}

fn cursor(cursor: v1::DiscoveryCursor) -> Cursor {
    Cursor { stage: cursor.stage, after: cursor.after.into(), instance: cursor.instance }
}

fn body_to_wire(body: Body) -> Option<v1::Body> {
    use v1::body::Kind;
    let kind = match body {
        Body::None => return None,
        Body::Representation(representation) => Kind::Representation(representation.into()),
        Body::Attribute { name, value } => Kind::Attribute(v1::Field { name, value: Some(value.into()) }),
        Body::Message(message) => Kind::Message(message.into()),
        Body::Raw { content_type, bytes } => Kind::Raw(v1::Raw { content_type, bytes }),
        Body::Readings(page) => Kind::Readings(page.into()),
        Body::Malformed(refusal) => Kind::Malformed((&refusal).into()),
    };
    Some(v1::Body { kind: Some(kind) })
}

fn body(body: Option<v1::Body>) -> Result<Body, ConversionError> {
    use v1::body::Kind;
    let Some(body) = body else { return Ok(Body::None) };
    Ok(match required("body", body.kind)? {
        Kind::Representation(representation) => Body::Representation(representation.try_into()?),
        Kind::Attribute(field) => {
            Body::Attribute { name: field.name, value: required("attribute", field.value)?.try_into()? }
        }
        Kind::Message(message) => Body::Message(message.try_into()?),
        Kind::Raw(v1::Raw { content_type, bytes }) => Body::Raw { content_type, bytes },
        Kind::Readings(page) => Body::Readings(page.try_into()?),
        Kind::Malformed(refusal) => Body::Malformed(refusal.try_into()?),
    })
}

pub(super) fn method_to_wire(method: Method) -> i32 {
    match method {
        Method::Create => v1::Method::Create,
        Method::Retrieve => v1::Method::Retrieve,
        Method::Update => v1::Method::Update,
        Method::Delete => v1::Method::Delete,
        Method::Execute => v1::Method::Execute,
        Method::Notify => v1::Method::Notify,
    }
    .into()
}

/// Returns the method for a number on the wire.
pub fn method(number: i32) -> Result<Method, ConversionError> {
    match v1::Method::try_from(number) {
        Ok(v1::Method::Create) => Ok(Method::Create),
        Ok(v1::Method::Retrieve) => Ok(Method::Retrieve),
        Ok(v1::Method::Update) => Ok(Method::Update),
        Ok(v1::Method::Delete) => Ok(Method::Delete),
        Ok(v1::Method::Execute) => Ok(Method::Execute),
        Ok(v1::Method::Notify) => Ok(Method::Notify),
        Ok(v1::Method::Unspecified) | Err(_) => Err(ConversionError::unknown("method", number)),
    }
}

pub(super) fn reference_point_to_wire(point: ReferencePoint) -> i32 {
    match point {
        ReferencePoint::Mia => v1::ReferencePoint::Mia,
        ReferencePoint::Dia => v1::ReferencePoint::Dia,
        ReferencePoint::Mid => v1::ReferencePoint::Mid,
    }
    .into()
}

pub(super) fn reference_point(number: i32) -> Result<ReferencePoint, ConversionError> {
    match v1::ReferencePoint::try_from(number) {
        Ok(v1::ReferencePoint::Mia) => Ok(ReferencePoint::Mia),
        Ok(v1::ReferencePoint::Dia) => Ok(ReferencePoint::Dia),
        Ok(v1::ReferencePoint::Mid) => Ok(ReferencePoint::Mid),
        Err(_) => Err(ConversionError::unknown("reference point", number)),
    }
}

/// True if encoding a value nests at most `left` levels of protobuf messages, and its element trees are within
/// `ELEMENT_DEPTH_MAX`.
fn fits(value: &Value, left: usize) -> bool {
    fn within(element: &Element, left: usize) -> bool {
        left > 0 && element.children.iter().all(|child| within(child, left - 1))
    }
    // Each level adds three messages: Struct or Representation, Field, and Value.
    const NESTED: usize = 3;
    let all = |fields: &[(&'static str, Value)]| {
        left > NESTED && fields.iter().all(|(_, inner)| fits(inner, left - NESTED))
    };
    match value {
        Value::Any(element) => within(element, left.min(ELEMENT_DEPTH_MAX)),
        Value::Struct(Struct { fields, .. }) => all(fields),
        Value::Resource(inner) => all(&inner.attributes),
        _ => true,
    }
}
