//! Paths of the tree with their operations.

use super::{fleet, live, readings, schemas::reference};
use banyan_model::{
    ResourceType,
    tables::{self, Category, ChildDef, MethodSupport, TypeDef},
};
use serde_json::{Map, Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};

/// Types that can be at each path.
type Tree = BTreeMap<String, BTreeSet<ResourceType>>;

/// Non-success responses that all operations share, as (status, name, description).
const FAILURES: [(&str, &str, &str); 5] = [
    ("304", "NotModified", "The resource has not changed, according to If-None-Match or If-Modified-Since."),
    (
        "404",
        "NotFound",
        "STATUS_NOT_FOUND: the resource does not exist, or the requestingEntity is not allowed to discover it.",
    ),
    (
        "405",
        "MethodNotAllowed",
        "STATUS_METHOD_NOT_ALLOWED: the Allow header lists the methods that this resource supports.",
    ),
    (
        "4XX",
        "Refused",
        "400 STATUS_BAD_REQUEST: the syntax is invalid, or an attribute is missing or not permitted; see \
         additionalInfo. 401 STATUS_PERMISSION_DENIED: the requestingEntity lacks the required permission. 402: the \
         request has no requestingEntity. 403 STATUS_FORBIDDEN: the operation is forbidden, regardless of permissions. \
         406 STATUS_NOT_ACCEPTABLE: no media type in Accept is available. 408 STATUS_REQUEST_TIMEOUT: the request \
         timed out, but a write may still be applied. 409 STATUS_CONFLICT: a resource with this name already exists. \
         412: a precondition failed. 413: the body exceeds the size limit. 415 STATUS_UNSUPPORTED_MEDIA_TYPE: the \
         Content-Type is not supported.",
    ),
    (
        "5XX",
        "Failed",
        "502 STATUS_BAD_GATEWAY: another SCL or an application did not respond. 503 STATUS_SERVICE_UNAVAILABLE: retry \
         after the number of seconds in the Retry-After header. 504 STATUS_GATEWAY_TIMEOUT: timed out waiting for \
         the response; the outcome is unknown.",
    ),
];

/// Number of leading entries of `CRITERIA` that apply to every resource.
const CONDITIONAL: usize = 4;
/// Number of leading entries of `CRITERIA` that a collection of instances accepts too.
const UNPAGED: usize = 13;

/// Query parameters for filterCriteria and discovery, as (name, schema type, description).
const CRITERIA: [(&str, &str, &str); 15] = [
    ("ifModifiedSince", "date-time", "Matches if lastModifiedTime is strictly after this time."),
    ("ifUnmodifiedSince", "date-time", "Matches if lastModifiedTime is strictly before this time."),
    ("ifNoneMatch", "list", "Matches if the eTag differs from all of these values."),
    ("attributeAccessor", "string", "Returns only this attribute."),
    ("searchString", "list", "Matches if searchStrings contains all of these values."),
    ("createdAfter", "date-time", "Matches if creationTime is strictly after this time."),
    ("createdBefore", "date-time", "Matches if creationTime is strictly before this time."),
    ("sizeFrom", "integer", "Matches if contentSize is strictly greater than this value."),
    ("sizeUntil", "integer", "Matches if contentSize is strictly less than this value."),
    (
        "contentType",
        "list",
        "Matches if any entry of contentTypes matches. Wildcards are allowed: image/* matches image/png.",
    ),
    ("metaDataOnly", "boolean", "Omits the content of each instance."),
    ("searchPrefix", "string", "Discovery only: the URI of the subtree to search."),
    ("maxSize", "integer", "Discovery only: the maximum number of URIs to return."),
    ("limit", "integer", "The size of a page, instead of maxSize. The Link header points to the next page."),
    ("cursor", "string", "The position of a page, from the Link header."),
];

pub(super) fn all() -> Json {
    let mut tree = Tree::new();
    walk(&mut tree, "", ResourceType::SclBase, &mut Vec::new());
    let paths = tree.iter().map(|(path, types)| (path_of(path), item(path, types)));
    let extra = tree.iter().flat_map(|(path, types)| extra_paths(path, types));
    Json::Object(paths.chain(extra).chain(fleet::paths()).chain(live::paths()).collect())
}

/// Returns the paths below a resource that the tables do not list: a channel's long-polling endpoint, a container's
/// readings, and the instances of a group's containers.
fn extra_paths(path: &str, types: &BTreeSet<ResourceType>) -> Vec<(String, Json)> {
    let instances = || created_in("/contentInstances", &[ResourceType::ContentInstances.def()]);
    let said = || vec!["membersContentResponses".to_owned()];
    let get = |what: &str, meaning: &str, schemas: Vec<String>| {
        json!({
            "summary": what,
            "responses": with_error_responses("200", json!({"description": meaning, "content": content(&schemas, false)})),
        })
    };
    let mut found = Vec::new();
    if types.contains(&ResourceType::NotificationChannel) {
        let notify = vec!["notify".to_owned(), "notifyCollection".to_owned()];
        let poll = get(
            "Wait for the next notification",
            "The next notification. A 408 response means that no message arrived; poll again.",
            notify,
        );
        found.push(("poll", json!({"get": poll})));
    }
    if types.contains(&ResourceType::Container) {
        let operations = readings::operations().map(|(verb, mut operation)| {
            let success = operation.as_object_mut().expect("an operation").remove("success");
            let status = if verb == "post" { "201" } else { "200" };
            operation["responses"] = with_error_responses(status, success.expect("one"));
            (verb.to_owned(), operation)
        });
        found.push(("readings", Json::Object(operations.into_iter().collect())));
    }
    if [ResourceType::SclBase, ResourceType::Application, ResourceType::Scl, ResourceType::Group]
        .iter()
        .any(|of| types.contains(of))
    {
        let mut operation = readings::fleet_operation();
        let success = operation.as_object_mut().expect("an operation").remove("success");
        operation["responses"] = with_error_responses("200", success.expect("one"));
        found.push(("readings", json!({"get": operation})));
    }
    if types.contains(&ResourceType::MembersContent) {
        let mut post =
            get("CREATE a contentInstance in each member", "The response from each member.", said());
        post["requestBody"] = json!({"required": true, "content": content(&instances(), true)});
        let all =
            get("RETRIEVE the contentInstances of each member", "The response from each member.", said());
        found.push(("contentInstances", json!({"get": all, "post": post})));
        let latest = get(
            "RETRIEVE the latest contentInstance of each member",
            "The response from each member.",
            said(),
        );
        found.push(("contentInstances/latest", json!({"get": latest})));
    }
    let named = |(below, mut item): (&str, Json)| {
        let path = format!("{path}/{below}");
        let word = path.replace(['{', '}'], "").replace('/', ".");
        for (verb, operation) in item.as_object_mut().expect("operations") {
            operation["operationId"] = json!(format!("{verb}{word}"));
            operation["tags"] = json!([types.iter().next().expect("one").name()]);
        }
        item["parameters"] = json!(parameters_of(&path));
        (path, item)
    };
    found.into_iter().map(named).collect()
}

/// Returns the parameters in a path.
pub(super) fn parameters_of(path: &str) -> Vec<Json> {
    let names = path.split('/').filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'));
    names
        .map(|name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}}))
        .collect()
}

fn path_of(path: &str) -> String {
    if path.is_empty() { "/".to_owned() } else { path.to_owned() }
}

/// Adds a type and its descendants at a path. `above` holds the ancestor types.
fn walk(tree: &mut Tree, path: &str, resource_type: ResourceType, above: &mut Vec<ResourceType>) {
    tree.entry(path.to_owned()).or_default().insert(resource_type);
    if above.contains(&resource_type) {
        return;
    }
    above.push(resource_type);
    let def = resource_type.def();
    for child in def.children {
        match ResourceType::from_name(child.segment) {
            Some(fixed) => walk_into(tree, &format!("{path}/{}", child.segment), fixed, child, above),
            None => {
                for member in members(child) {
                    walk(tree, &format!("{path}/{}", member_segment(path, def)), member, above);
                }
            }
        }
    }
    above.pop();
}

/// Adds a collection; its parent's row restricts the types that it may hold.
fn walk_into(
    tree: &mut Tree,
    path: &str,
    collection: ResourceType,
    row: &'static ChildDef,
    above: &mut Vec<ResourceType>,
) {
    tree.entry(path.to_owned()).or_default().insert(collection);
    if above.contains(&collection) {
        return;
    }
    above.push(collection);
    for child in collection.def().children {
        match ResourceType::from_name(child.segment) {
            Some(fixed) => walk_into(tree, &format!("{path}/{}", child.segment), fixed, child, above),
            None => {
                let narrowed = if row.holds.is_empty() { child } else { row };
                for member in members(narrowed) {
                    walk(tree, &format!("{path}/{}", member_segment(path, collection.def())), member, above);
                }
            }
        }
    }
    above.pop();
}

/// Returns the types that a row holds. A specialized type is described by its base type.
fn members(row: &'static ChildDef) -> impl Iterator<Item = ResourceType> {
    row.holds
        .iter()
        .copied()
        .filter(|held| held.def().specialises.is_empty() || held.def().category == Category::Resource)
}

/// Returns the segment for a member: `{container}` in `containers`, `{mgmtObj}` in `mgmtObjs`, and `{parameters}` below
/// it.
fn member_segment(path: &str, of: &TypeDef) -> String {
    let name = match of.category {
        Category::Collection => of.name.strip_suffix('s').unwrap_or(of.name),
        _ => "parameters",
    };
    let segment = format!("{{{name}}}");
    if path.contains(&segment) { format!("{{{name}Below}}") } else { segment }
}

fn item(path: &str, types: &BTreeSet<ResourceType>) -> Json {
    let mut item = Map::new();
    let parameters = parameters_of(path);
    if !parameters.is_empty() {
        item.insert("parameters".to_owned(), json!(parameters));
    }
    let defs: Vec<&TypeDef> = types.iter().map(|t| t.def()).collect();
    let allowed = |of: fn(&TypeDef) -> MethodSupport| {
        defs.iter().copied().filter(|def| of(def) != MethodSupport::No).collect::<Vec<_>>()
    };
    for (verb, of) in [
        ("get", (|def| def.retrieve) as fn(&TypeDef) -> MethodSupport),
        ("put", |def| def.update),
        ("delete", |def| def.delete),
    ] {
        let these = allowed(of);
        if !these.is_empty() {
            item.insert(verb.to_owned(), operation(verb, path, &these));
        }
    }
    let holders = allowed(|def| def.create_in);
    let started = allowed(|def| def.execute);
    if !holders.is_empty() {
        item.insert("post".to_owned(), operation("post", path, &holders));
    } else if !started.is_empty() {
        item.insert("post".to_owned(), operation("execute", path, &started));
    }
    Json::Object(item)
}

fn operation(verb: &str, path: &str, types: &[&TypeDef]) -> Json {
    let word: String = path.replace(['{', '}'], "").replace('/', ".");
    let clauses: BTreeSet<&str> = types.iter().map(|def| def.clause).collect();
    let names: Vec<&str> = types.iter().map(|def| def.name).collect();
    let mut operation = json!({
        "operationId": format!("{verb}{}", if word.is_empty() { ".sclBase" } else { &word }),
        "tags": [types[0].name],
        "summary": format!("{} {}", primitive(verb), names.join(", ")),
        "description": format!(
            "TS 102 921 clause {}",
            clauses.into_iter().filter(|clause| !clause.is_empty()).collect::<Vec<_>>().join(", ")
        ),
    });
    if verb == "get" {
        let count = |def: &&TypeDef| match def.resource_type {
            ResourceType::Discovery => CRITERIA.len(),
            ResourceType::ContentInstances => UNPAGED,
            _ => CONDITIONAL,
        };
        let most = types.iter().map(count).max().unwrap_or(CONDITIONAL);
        operation["parameters"] = CRITERIA[..most]
            .iter()
            .map(|(name, ..)| json!({"$ref": format!("#/components/parameters/{name}")}))
            .collect();
    }
    let request = match verb {
        "post" => Some(created_in(path, types)),
        "put" => {
            let described = types.iter().filter(|def| def.category != Category::Virtual);
            Some(described.map(|def| format!("{}.update", def.name)).collect())
        }
        _ => None,
    };
    if let Some(schemas) = request.filter(|schemas: &Vec<String>| !schemas.is_empty()) {
        let raw = types.iter().any(|def| def.resource_type == ResourceType::ContentInstances);
        operation["requestBody"] = json!({"required": true, "content": content(&schemas, raw)});
    }
    operation["responses"] = responses_of(verb, path, types);
    operation
}

fn primitive(verb: &str) -> &'static str {
    match verb {
        "get" => "RETRIEVE",
        "put" => "UPDATE",
        "delete" => "DELETE",
        "execute" => "EXECUTE",
        _ => "CREATE in",
    }
}

/// Returns the schemas of the resources that can be created at a path.
fn created_in(path: &str, types: &[&TypeDef]) -> Vec<String> {
    let parents = path.rsplit_once('/').map_or("", |(parent, _)| parent);
    let segment = path.rsplit('/').next().unwrap_or_default();
    let mut tree = Tree::new();
    walk(&mut tree, "", ResourceType::SclBase, &mut Vec::new());
    let narrowed: BTreeSet<ResourceType> = tree
        .get(parents)
        .into_iter()
        .flatten()
        .flat_map(|parent| parent.def().children)
        .filter(|child| child.segment == segment)
        .flat_map(|child| child.holds.iter().copied())
        .collect();
    let own = types.iter().flat_map(|def| def.children).filter(|child| child.segment == "{id}");
    let own: BTreeSet<ResourceType> = own.flat_map(|child| child.holds.iter().copied()).collect();
    let held = if narrowed.is_empty() { own } else { narrowed };
    let specialised = |of: ResourceType| {
        tables::TYPES.iter().filter(move |def| def.specialises == of.name()).map(|def| def.resource_type)
    };
    let all: BTreeSet<ResourceType> = held
        .iter()
        .flat_map(|held| {
            let stands_for_others = matches!(held, ResourceType::MgmtObj | ResourceType::Parameters);
            std::iter::once(*held).chain(specialised(*held).filter(move |_| stands_for_others))
        })
        .collect();
    all.into_iter().map(|held| format!("{}.create", held.name())).collect()
}

fn content(schemas: &[String], raw: bool) -> Json {
    let schema = match schemas {
        [one] => reference(one),
        several => json!({"oneOf": several.iter().map(|name| reference(name)).collect::<Vec<_>>()}),
    };
    let mut content = json!({
        "application/json": {"schema": schema},
        "application/xml": {"schema": {"type": "string", "description": "XML that conforms to the TS 102 921 V2.1.1 schemas."}},
    });
    if raw {
        content["*/*"] = json!({"schema": {"description": "Raw content of any media type."}});
    }
    content
}

fn responses_of(verb: &str, path: &str, types: &[&TypeDef]) -> Json {
    let shown: Vec<String> = types
        .iter()
        .map(|def| match def.resource_type {
            ResourceType::Latest | ResourceType::Oldest => "contentInstance".to_owned(),
            ResourceType::MembersContent => "membersContentResponses".to_owned(),
            other => other.name().to_owned(),
        })
        .collect();
    let stamped = json!({
        "ETag": {"schema": {"type": "string"}},
        "Last-Modified": {"schema": {"type": "string"}},
    });
    let (status, success) = match verb {
        "post" => {
            let created: Vec<String> = created_in(path, types)
                .iter()
                .filter_map(|name| name.strip_suffix(".create").map(str::to_owned))
                .collect();
            if created.is_empty() {
                return with_error_responses(
                    "200",
                    json!({"description": "The response from each member.", "content": content(&shown, false)}),
                );
            }
            let location = json!({"Location": {"schema": {"type": "string"}, "description": "The URI of the new resource (resourceURI)."}});
            (
                "201",
                json!({"description": "The resource was created.", "headers": location, "content": content(&created, false)}),
            )
        }
        "delete" => ("204", json!({"description": "The resource and all its descendants were deleted."})),
        "execute" => ("200", json!({"description": "Execution has started."})),
        _ => (
            "200",
            json!({"description": "The resource.", "headers": stamped, "content": content(&shown, false)}),
        ),
    };
    with_error_responses(status, success)
}

pub(super) fn with_error_responses(status: &str, success: Json) -> Json {
    let mut responses = Map::new();
    responses.insert(status.to_owned(), success);
    for (status, name, _) in FAILURES {
        responses.insert(status.to_owned(), json!({"$ref": format!("#/components/responses/{name}")}));
    }
    Json::Object(responses)
}

pub(super) fn parameters() -> Json {
    let schema = |of: &str| match of {
        "list" => json!({"type": "array", "items": {"type": "string"}}),
        "date-time" => json!({"type": "string", "format": "date-time"}),
        other => json!({"type": other}),
    };
    let parameter = |(name, of, meaning): (&str, &str, &str)| {
        (name.to_owned(), json!({"name": name, "in": "query", "description": meaning, "schema": schema(of)}))
    };
    Json::Object(CRITERIA.into_iter().map(parameter).collect())
}

pub(super) fn responses() -> Json {
    let response = |(status, name, meaning): (&str, &str, &str)| {
        let mut response = json!({"description": meaning});
        if status != "304" {
            response["content"] = content(&["errorInfo".to_owned()], false);
        }
        (name.to_owned(), response)
    };
    Json::Object(FAILURES.into_iter().map(response).collect())
}
