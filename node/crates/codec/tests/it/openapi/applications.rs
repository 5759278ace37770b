//! The subset of the description that applications need, in a form that client generators understand: JSON only, schema
//! names that are unique regardless of case, and a type for every error.

use serde_json::{Map, Value as Json, json};

use super::{fleet, live, visit};

/// Abbreviation for the path prefix `/applications/{application}`.
const OWN: &str = "~";

/// Each path with the resource name for GET and the resource name for POST (empty if there is no POST).
const PATHS: [(&str, &str, &str); 33] = [
    ("/", "SclBase", ""),
    ("/discovery", "Discovery", ""),
    ("/scls", "Scls", ""),
    ("/scls/{scl}", "Scl", ""),
    ("/applications", "Applications", "Application"),
    ("/applications/subscriptions", "ApplicationsSubscriptions", "ApplicationsSubscription"),
    ("/applications/subscriptions/{subscription}", "ApplicationsSubscription", ""),
    ("~", "Application", ""),
    ("~/subscriptions", "ApplicationSubscriptions", "ApplicationSubscription"),
    ("~/subscriptions/{subscription}", "ApplicationSubscription", ""),
    ("~/accessRights", "AccessRights", "AccessRight"),
    ("~/accessRights/{accessRight}", "AccessRight", ""),
    ("~/containers", "Containers", "Container"),
    ("~/containers/subscriptions", "ContainersSubscriptions", "ContainersSubscription"),
    ("~/containers/subscriptions/{subscription}", "ContainersSubscription", ""),
    ("~/containers/{container}", "Container", ""),
    ("~/containers/{container}/subscriptions", "ContainerSubscriptions", "ContainerSubscription"),
    ("~/containers/{container}/subscriptions/{subscription}", "ContainerSubscription", ""),
    ("~/containers/{container}/readings", "Readings", "Readings"),
    ("~/containers/{container}/contentInstances", "ContentInstances", "ContentInstance"),
    ("~/containers/{container}/contentInstances/latest", "LatestContentInstance", ""),
    ("~/containers/{container}/contentInstances/oldest", "OldestContentInstance", ""),
    ("~/containers/{container}/contentInstances/{contentInstance}", "ContentInstance", ""),
    (
        "~/containers/{container}/contentInstances/subscriptions",
        "ContentInstancesSubscriptions",
        "ContentInstancesSubscription",
    ),
    (
        "~/containers/{container}/contentInstances/subscriptions/{subscription}",
        "ContentInstancesSubscription",
        "",
    ),
    ("~/groups", "Groups", "Group"),
    ("~/groups/{group}", "Group", ""),
    ("~/groups/{group}/membersContent", "MembersContent", "InMembers"),
    (
        "~/groups/{group}/membersContent/contentInstances",
        "ContentInstancesInMembers",
        "ContentInstanceInMembers",
    ),
    ("~/groups/{group}/membersContent/contentInstances/latest", "LatestContentInstancesInMembers", ""),
    ("~/notificationChannels", "NotificationChannels", "NotificationChannel"),
    ("~/notificationChannels/{notificationChannel}", "NotificationChannel", ""),
    ("~/notificationChannels/{notificationChannel}/poll", "Notification", ""),
];

const ERRORS: [(&str, &str); 7] = [
    ("400", "The request is invalid. additionalInfo describes the problem."),
    ("401", "The requestingEntity does not have permission for this operation."),
    ("403", "The operation is forbidden, regardless of permissions."),
    ("404", "The resource does not exist, or the requestingEntity is not allowed to discover it."),
    (
        "408",
        "The request timed out. A write may still be applied. For a long poll, no message arrived; poll again.",
    ),
    ("409", "A resource with this name already exists."),
    (
        "503",
        "The service is temporarily unavailable. Retry after the number of seconds in the Retry-After header.",
    ),
];

/// Extracts the application subset from the `whole` description.
pub(super) fn part(whole: &Json) -> Json {
    let mut paths: Map<String, Json> = PATHS
        .iter()
        .map(|(path, read, created)| {
            let path = path.replace(OWN, "/applications/{application}");
            let item = item(&whole["paths"][&path], read, created);
            (path, item)
        })
        .collect();
    for (path, item) in fleet::paths().into_iter().chain(live::paths()) {
        let mut item = simplified(&item);
        let operations = item.as_object_mut().expect("operations").values_mut();
        operations.filter_map(Json::as_object_mut).for_each(use_json);
        paths.insert(path, item);
    }
    let mut part = whole.clone();
    part["info"]["title"] = json!("Banyan for applications");
    part["info"]["description"] = json!(
        "The parts of the ETSI TS 102 690 resource tree that applications use, and the device registry, in JSON. Send \
         the application's URI or name in the From header of every request."
    );
    part["servers"] = json!([{"url": "http://localhost:8080/m2m"}]);
    part["components"]["schemas"] = schemas(&whole["components"]["schemas"], &json!(paths));
    part["components"]["parameters"] = simplified(&whole["components"]["parameters"]);
    part["components"].as_object_mut().expect("components").remove("responses");
    part["paths"] = Json::Object(paths);
    part
}

fn item(item: &Json, read: &str, created: &str) -> Json {
    let mut item = simplified(item);
    let operations = item.as_object_mut().unwrap_or_else(|| panic!("no path for {read}"));
    if created.is_empty() {
        operations.remove("post");
    }
    for (method, verb, name) in [
        ("get", "read", read),
        ("post", "create", created),
        ("put", "update", read),
        ("delete", "delete", read),
    ] {
        let Some(operation) = operations.get_mut(method).and_then(Json::as_object_mut) else { continue };
        operation.insert("operationId".to_owned(), json!(format!("{verb}{name}")));
        operation.insert("tags".to_owned(), json!(["applications"]));
        use_json(operation);
    }
    item
}

/// Makes an operation request JSON, and gives its errors a type.
fn use_json(operation: &mut Map<String, Json>) {
    // OpenAPI expects clients to derive Accept, but generators send it if it is declared. Without it, the response
    // is XML.
    let accept = json!({"in": "header", "name": "Accept", "schema": {"type": "string", "default": "application/json"}});
    let parameters = operation.entry("parameters").or_insert_with(|| json!([]));
    parameters.as_array_mut().expect("a list").push(accept);
    let responses = operation["responses"].as_object_mut().expect("responses");
    responses.retain(|status, _| status.starts_with('2') || status == "422");
    responses.extend(ERRORS.iter().map(|(status, meaning)| {
        let schema = json!({"$ref": "#/components/schemas/ErrorInfoDocument"});
        let error = json!({"description": meaning, "content": {"application/json": {"schema": schema}}});
        ((*status).to_owned(), error)
    }));
}

/// Returns the schemas that the paths use, directly or through others.
fn schemas(all: &Json, paths: &Json) -> Json {
    let all: Map<String, Json> = all
        .as_object()
        .expect("schemas")
        .iter()
        .map(|(name, schema)| (name_of(name), simplified(schema)))
        .collect();
    let mut used = Map::new();
    let mut unread = vec![paths.clone()];
    while let Some(next) = unread.pop() {
        visit(&next, &mut |key, value| {
            let name = value.as_str().and_then(|to| to.strip_prefix("#/components/schemas/"));
            if let Some(name) = name.filter(|name| key == "$ref" && !used.contains_key(*name)) {
                used.insert(name.to_owned(), all[name].clone());
                unread.push(all[name].clone());
            }
        });
    }
    Json::Object(used)
}

/// Returns a schema name that is unique regardless of case: `errorInfo`, the document that wraps an `ErrorInfo`,
/// becomes `ErrorInfoDocument`, and `container.create` becomes `ContainerCreateDocument`.
fn name_of(name: &str) -> String {
    if name.starts_with(char::is_uppercase) {
        return name.to_owned();
    }
    let capital = |word: &str| word[..1].to_uppercase() + &word[1..];
    name.split('.').map(capital).collect::<String>() + "Document"
}

/// Removes XML from a part of the description, along with the constraints that generators mistake for types.
fn simplified(value: &Json) -> Json {
    match value {
        Json::Array(items) => items.iter().map(simplified).collect(),
        Json::Object(members) => {
            let is_rule = |key: &str, value: &Json| {
                let rules = value.as_array().filter(|_| key == "allOf");
                rules.is_some_and(|rules| rules.iter().all(|rule| rule.get("not").is_some()))
            };
            let keep = members.iter().filter(|(key, value)| !is_rule(key, value));
            let mut kept: Map<String, Json> =
                keep.map(|(key, value)| (key.clone(), simplified(value))).collect();
            if let Some(json) = kept.get("content").and_then(|content| content.get("application/json")) {
                kept["content"] = json!({"application/json": json});
            }
            let schema = kept
                .get("$ref")
                .and_then(Json::as_str)
                .and_then(|to| to.strip_prefix("#/components/schemas/"));
            if let Some(schema) = schema {
                kept["$ref"] = json!(format!("#/components/schemas/{}", name_of(schema)));
            }
            Json::Object(kept)
        }
        _ => value.clone(),
    }
}
