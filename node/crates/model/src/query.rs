//! RETRIEVE: pure functions over a read view. Listings of root collections are assembled from one part for each shard.

pub use crate::renamed::query::*;

mod arrivals;
mod device;
pub(crate) mod discover;
pub mod fleet;
pub(crate) mod label_pattern;
mod listing;
pub mod members;
pub(crate) mod nested;
mod position;
pub(crate) mod reader_range;
mod readings;
mod references;
mod root_members;

use crate::{
    Body, Path, Refusal, Representation, RequestPrimitive, ResourceType, ResponsePrimitive, Scl, StatusCode,
    Timestamp, TreeView, Value,
    admit::{Admission, Target},
    conditions,
    filter::FilterCriteria,
    onem2m::{device::present, view},
    onem2m_request::Purpose,
    primitive::{Conditions, ListPlace, Listing},
    record::{Instance, InstancesState},
    represent::{self, Accessor, part},
    tree::{Members, Tree},
    value::{Content, ContentForm},
};
use std::borrow::Cow;

pub use arrivals::{
    ArrivalsPage, Beginning, ContainersPage, WindowPage, arrivals, containers_with, time_of_last, window,
};
pub use device::{
    DEVICE_INFO, DeviceAction, DeviceState, NewObject, OpenCommand, ParameterChange, REPORTS, WantedObject,
    device, device_action, mgmt_objs_of, parameter_changes,
};
pub use discover::{
    Candidate, Cursor, Match, Page, PagedStep, Search, discover, discover_paged, discover_visible,
};
pub use listing::{LISTED_BYTES_MAX, LISTED_INSTANCES_MAX, VISITED_INSTANCES_MAX};
pub use position::Position;
pub use readings::{READINGS_INSTANCES_MAX, READINGS_OCTETS_MAX, has_disjoint_instances, readings_page};
pub use references::resolve_references;
pub use root_members::{list_members, list_members_of_type};

/// Handles an authorized RETRIEVE from this shard's state. For root collections, the response contains only this
/// shard's members; `members` merges the parts. A discovery is only validated here, because its results span all shards
/// (`discover`).
pub fn retrieve<V: TreeView>(
    view: &V,
    scl: &Scl,
    request: &RequestPrimitive,
    admission: &Admission,
) -> Result<ResponsePrimitive, V::Error> {
    if let Some(response) = admission.retarget() {
        return Ok(response);
    }
    let tree = Tree::new(view, scl);
    if let Some(purpose) = request.purpose() {
        return retrieve_onem2m(&tree, purpose, &admission.target);
    }
    let filter = match &request.filter {
        Ok(filter) => filter,
        Err(refusal) => return Ok(refusal.clone().into()),
    };
    // attributeAccessor selects in the query what partial addressing selects in the path.
    let selected = match filter.accessor() {
        Ok(selected) => selected,
        Err(refusal) => return Ok(refusal.into()),
    };
    let selected = represent::accessor(&selected);
    let result = match &admission.target {
        Target::Resource { path, resource_type: ResourceType::ContentInstances } => {
            content_instances(&tree, path, filter, selected)?
        }
        Target::Attribute { path, resource_type: ResourceType::ContentInstances, attribute, rest } => {
            content_instances(&tree, path, filter, Some((attribute, rest)))?
        }
        Target::Resource { resource_type: ResourceType::Discovery, .. } => {
            return Ok(match Search::new(scl, filter) {
                Ok(_) => discovered(Vec::new(), false),
                Err(refusal) => refusal.into(),
            });
        }
        // Polls that can wait are handled by the node before they get here; this function never waits.
        Target::Contact { .. } | Target::Poll { .. } | Target::Answer { .. } => {
            Err(Refusal::new(StatusCode::RequestTimeout, "the channel has no pending messages"))
        }
        Target::Resource { path, .. } => resource(&tree, path, selected, &request.listing)?,
        Target::Attribute { path, attribute, rest, .. } => {
            resource(&tree, path, Some((attribute, rest)), &request.listing)?
        }
        // Retargeted requests were handled above, and aPoCPaths are resolved before anything is read.
        Target::Apoc { .. } | Target::Retarget { .. } => Err(Refusal::not_found()),
        // membersContent is fanned out before it gets here; no single replica can serve it.
        Target::MembersContent { .. } => Err(Refusal::new(
            StatusCode::InternalServerError,
            "membersContent: the request was not fanned out",
        )),
        Target::Readings { container } => match request.readings_query() {
            Some(query) => readings::retrieve(&tree, container, query)?,
            None => Err(Refusal::not_found()),
        },
        Target::Instance { container, sequence, accessor } => {
            let selected = selected.filter(|_| accessor.is_empty());
            instance(&tree, container, *sequence, selected.or(represent::accessor(accessor)), filter)?
        }
    };
    Ok(result.and_then(|result| result.answer(request, filter)).unwrap_or_else(ResponsePrimitive::from))
}

/// Handles a oneM2M RETRIEVE.
fn retrieve_onem2m<V: TreeView>(
    tree: &Tree<'_, V>,
    purpose: Purpose,
    target: &Target,
) -> Result<ResponsePrimitive, V::Error> {
    let view = match target {
        Target::Resource { path, .. } if purpose == Purpose::Contact => {
            tree.resource(path)?.map(|resource| view::contact(tree, resource)).transpose()?
        }
        Target::Resource { path, .. } => view::at(tree, path)?.map(|view| present(tree, view)).transpose()?,
        Target::Instance { container, sequence, .. } => tree
            .instance(container, *sequence)?
            .map(|instance| view::of_instance(tree.scl, container, &instance)),
        _ => None,
    };
    Ok(shown(view))
}

/// Returns a response with the representation, or NOT_FOUND if there is none.
pub fn shown(representation: Option<Representation>) -> ResponsePrimitive {
    match representation.map(Body::Representation) {
        Some(body) => ResponsePrimitive { body, ..ResponsePrimitive::status(StatusCode::Ok) },
        None => Refusal::not_found().into(),
    }
}

/// Builds a discovery response.
pub fn discovered(uris: Vec<String>, truncated: bool) -> ResponsePrimitive {
    let mut discovery = Representation::new(ResourceType::Discovery);
    discovery.set("matchSize", Value::Long(i64::try_from(uris.len()).unwrap_or(i64::MAX)));
    if truncated {
        discovery.set("truncated", Value::Bool(true));
    }
    discovery.set("discoveryURI", Value::List(uris));
    ResponsePrimitive { body: Body::Representation(discovery), ..ResponsePrimitive::status(StatusCode::Ok) }
}

/// The result of a RETRIEVE before its conditions are checked.
struct RetrieveResult {
    body: Body,
    next: Option<ListPlace>,
    etag: String,
    last_modified: Option<Timestamp>,
}

impl RetrieveResult {
    fn answer(
        self,
        request: &RequestPrimitive,
        filter: &FilterCriteria,
    ) -> Result<ResponsePrimitive, Refusal> {
        let is_later_page = matches!(request.listing, Listing::From(_))
            || request.readings_query().is_some_and(|query| query.after.is_some());
        if is_later_page {
            // The conditions were checked with the first page.
            return Ok(ResponsePrimitive {
                body: self.body,
                next: self.next,
                ..ResponsePrimitive::status(StatusCode::Ok)
            });
        }
        let RetrieveResult { body, next, etag, last_modified } = self;
        let stamped = |status, body| ResponsePrimitive {
            body,
            etag: Some(etag.clone()),
            last_modified,
            ..ResponsePrimitive::status(status)
        };
        let condition_sets = [request.conditions.clone(), of_filter(filter)];
        let holds = condition_sets
            .iter()
            .try_for_each(|condition_set| conditions::for_read(condition_set, &etag, last_modified));
        match holds {
            Ok(()) => Ok(ResponsePrimitive { next, ..stamped(StatusCode::Ok, body) }),
            // 304 repeats the eTag and the time.
            Err(refusal) if refusal.status == StatusCode::NotModified => {
                Ok(stamped(StatusCode::NotModified, Body::None))
            }
            Err(refusal) => Err(refusal),
        }
    }
}

/// Returns the conditional criteria, which apply to the addressed resource like the headers.
fn of_filter(filter: &FilterCriteria) -> Conditions {
    Conditions {
        if_match: Vec::new(),
        if_none_match: filter.if_none_match.clone(),
        if_modified_since: filter.if_modified_since,
        if_unmodified_since: filter.if_unmodified_since,
    }
}

fn resource<V: TreeView>(
    tree: &Tree<'_, V>,
    path: &Path,
    accessor: Accessor<'_>,
    listing: &Listing,
) -> Result<Result<RetrieveResult, Refusal>, V::Error> {
    let Some(resource) = tree.resource(path)? else { return Ok(Err(Refusal::not_found())) };
    let lists = members::lists(resource.representation.resource_type, accessor);
    if let Listing::From(place) = listing
        && !lists.iter().any(|(name, _)| *name == place.list)
    {
        return Ok(Err(Refusal::attribute(
            &place.list,
            "is not a list of the requested resource or attribute",
        )));
    }
    let (after, most) = match listing {
        Listing::Whole => (None, members::WHOLE),
        Listing::First => (None, members::PAGE),
        Listing::From(place) => (place.after.as_deref(), members::PAGE),
    };
    // Members are read only if a list is requested.
    let page = if lists.is_empty() { Members::default() } else { tree.members(path, after, most)? };
    if page.more && *listing == Listing::Whole {
        return Ok(Err(members::too_long(format_args!("{} bytes", most.bytes))));
    }
    let (members, next) = members::cut(&lists, listing, page);
    let body = match (listing, accessor) {
        (Listing::From(place), _) => Ok(members::page(place, members, None).body),
        (_, None) => Ok(Body::Representation(represent::resource(tree.scl, &resource, members))),
        (_, Some(_)) => part(represent::with_running(tree.scl, &resource, members), accessor),
    };
    Ok(body.map(|body| RetrieveResult {
        body,
        next,
        etag: represent::etag(&resource),
        last_modified: resource.representation.datetime("lastModifiedTime"),
    }))
}

fn content_instances<V: TreeView>(
    tree: &Tree<'_, V>,
    path: &Path,
    filter: &FilterCriteria,
    accessor: Accessor<'_>,
) -> Result<Result<RetrieveResult, Refusal>, V::Error> {
    let Some(container) = path.parent() else { return Ok(Err(Refusal::not_found())) };
    let Some(state) = tree.instances(&container)? else { return Ok(Err(Refusal::not_found())) };
    let whole = match accessor {
        // Reading the counters takes constant time, whatever the size of the container.
        Some((attribute, _))
            if attribute != "contentInstanceCollection" && *filter == FilterCriteria::default() =>
        {
            Ok(summary(tree, &container, &state)?)
        }
        _ => listing::select(tree, &container, &state, filter)?.map(|instances| {
            represent::instances(tree.scl, &container, &state, &instances, !filter.meta_data_only)
        }),
    };
    Ok(whole.and_then(|whole| {
        Ok(RetrieveResult {
            body: part(whole, accessor)?,
            next: None,
            etag: represent::instances_etag(&state),
            last_modified: Some(state.last_modified_time),
        })
    }))
}

/// A contentInstances collection without the list of its instances.
fn summary<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    state: &InstancesState,
) -> Result<Representation, V::Error> {
    let mut ends = Vec::new();
    if state.count > 0 {
        for sequence in [state.oldest, state.latest] {
            ends.extend(tree.instance(container, sequence)?);
        }
    }
    let mut whole = represent::instances(tree.scl, container, state, &ends, false);
    let long = |number| Value::Long(i64::try_from(number).unwrap_or(i64::MAX));
    whole.remove("contentInstanceCollection");
    whole.set("currentNrOfInstances", long(state.count));
    whole.set("currentByteSize", long(state.bytes));
    Ok(whole)
}

fn instance<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    sequence: u64,
    accessor: Accessor<'_>,
    filter: &FilterCriteria,
) -> Result<Result<RetrieveResult, Refusal>, V::Error> {
    let Some(instance) = tree.instance(container, sequence)? else { return Ok(Err(Refusal::not_found())) };
    let body = match accessor {
        Some(("content", form)) => raw(&instance, form),
        accessor => {
            let whole = represent::instance(tree.scl, container, &instance, !filter.meta_data_only);
            part(whole, accessor)
        }
    };
    Ok(body.map(|body| RetrieveResult {
        body,
        next: None,
        etag: represent::instance_etag(&instance),
        last_modified: Some(instance.last_modified_time),
    }))
}

/// Returns an instance's content: as stored for the accessor `content`, or in the named form for `content/textContent`
/// and `content/binaryContent`.
fn raw(instance: &Instance, form: &[String]) -> Result<Body, Refusal> {
    let Content { content_type, bytes, form: stored } = &instance.content;
    let content_type = match (content_type.as_deref(), stored) {
        // The content arrived as text, so this SCL chose the encoding. Without a charset, clients guess a different
        // one.
        (None, ContentForm::Text) => Cow::Borrowed("text/plain; charset=utf-8"),
        (Some(named), ContentForm::Text) if is_text(named) && !named.contains("charset") => {
            Cow::Owned(format!("{named}; charset=utf-8"))
        }
        (None, ContentForm::Binary) => Cow::Borrowed("application/octet-stream"),
        (Some(named), _) => Cow::Borrowed(named),
    };
    match form {
        [] => {}
        [form] if form == "binaryContent" => {}
        [form] if form == "textContent" => {
            let text = *stored == ContentForm::Text || is_text(&content_type);
            if !text || std::str::from_utf8(bytes).is_err() {
                return Err(Refusal::new(
                    StatusCode::NotAcceptable,
                    "content: is not UTF-8 text; request binaryContent instead",
                ));
            }
        }
        _ => return Err(Refusal::not_found()),
    }
    Ok(Body::Raw { content_type: content_type.into_owned(), bytes: bytes.clone() })
}

fn is_text(content_type: &str) -> bool {
    content_type.trim_start().starts_with("text/")
}

#[cfg(test)]
mod tests;
