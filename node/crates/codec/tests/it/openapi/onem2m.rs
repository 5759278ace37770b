//! The OpenAPI 3.1 description of the oneM2M API.

use banyan_model::{
    onem2m::types::{Attribute, Shape, TYPES, Type},
    tables::Mode,
};
use serde_json::{Map, Value as Json, json};

/// Query parameters and their descriptions.
const QUERY: [(&str, &str); 12] = [
    (
        "rcn",
        "Result content. 0: nothing. 1: the resource. 2: its address. 3: the address and the resource. 4: the resource and its descendants. 5: the resource and references to its descendants. 6: references only. 8: descendants only. 9: modified attributes.",
    ),
    (
        "rt",
        "Response type, for non-blocking requests. 1: respond with 202 and an address to poll for the result. 2: send the result to the targets in X-M2M-RTU. 5: respond to a successful write with 204.",
    ),
    ("fu", "Filter usage. Set to 1 for a discovery request."),
    ("ty", "Resource type numbers to match, separated by +."),
    ("lbl", "Labels to match, separated by +."),
    ("cra", "Matches resources created at or after this time, such as 20261223T130122."),
    ("crb", "Matches resources created before this time."),
    ("lvl", "Maximum depth below the target resource."),
    ("lim", "Maximum number of results."),
    ("ofst", "Position of the first result to return, starting at 1."),
    (
        "drt",
        "Desired identifier result type. Set to 2 to return resource-IDs instead of structured addresses.",
    ),
    ("atrl", "Attributes to return, separated by +. All others are omitted."),
];

pub(super) fn description() -> Json {
    let creatable = || TYPES.iter().filter(|of| of.stored.is_some());
    let mut schemas = Map::new();
    let mut creations = Map::new();
    for of in TYPES.iter().filter(|of| !of.attributes.is_empty()) {
        schemas.insert(of.name.to_owned(), resource(of, None));
    }
    for of in creatable() {
        schemas.insert(format!("{}Create", of.name), resource(of, Some(|attribute| attribute.create)));
        let kinds = creatable().filter(|other| other.number == of.number);
        creations.insert(format!("application/json;ty={}", of.number), one_of(kinds, "Create"));
    }
    let changeable = || creatable().filter(|of| of.name != "cin");
    for of in changeable() {
        schemas.insert(format!("{}Update", of.name), resource(of, Some(|attribute| attribute.update)));
    }
    let header = |name: &str, description: &str| json!({"name": name, "in": "header", "required": true, "description": description, "schema": {"type": "string"}});
    let address = json!({
        "name": "address", "in": "path", "required": true, "schema": {"type": "string"},
        "description": "A resource-ID, or a structured address that starts at CSEBase, such as cse-in/meter/power/la. Do not escape the slashes.",
    });
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Banyan, a oneM2M CSE",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "oneM2M Releases 3 and 4 over HTTP with JSON. This document is generated from the model tables. See docs/onem2m.md for examples.",
        },
        "servers": [{"url": "http://localhost:8080"}],
        "security": [{}, {"basic": []}, {"bearer": []}],
        "paths": {"/{address}": {
            "parameters": [
                address,
                header("X-M2M-Origin", "The AE-ID of the originator. When registering, send C to have an AE-ID assigned."),
                header("X-M2M-RI", "Request identifier: any string, which is echoed in the response."),
                header("X-M2M-RVI", "Release version indicator. Set to 3."),
            ],
            "get": operation("retrieve", "200", &QUERY, None),
            "post": operation("create", "201", &QUERY[..2], Some(creations.into())),
            "put": operation("update", "200", &QUERY[..2], Some(json!({"application/json": one_of(changeable(), "Update")}))),
            "delete": operation("delete", "200", &QUERY[..2], None),
        }},
        "components": {
            "securitySchemes": {"basic": {"type": "http", "scheme": "basic"}, "bearer": {"type": "http", "scheme": "bearer"}},
            "schemas": schemas,
        },
    })
}

fn operation(name: &str, status: &str, query: &[(&str, &str)], content: Option<Json>) -> Json {
    let parameter = |(name, description): &(&str, &str)| json!({"name": name, "in": "query", "description": description, "schema": {"type": "string"}});
    let headers = json!({"X-M2M-RSC": {"description": "The oneM2M response status code.", "schema": {"type": "integer"}}});
    let shown = TYPES.iter().filter(|of| !of.attributes.is_empty());
    let properties: Map<String, Json> =
        shown.map(|of| (format!("m2m:{}", of.name), reference(of, ""))).collect();
    let response = |description: &str, properties: Json| json!({"description": description, "headers": headers, "content": {"application/json": {"schema": {"type": "object", "properties": properties}}}});
    let mut operation = json!({
        "operationId": name,
        "parameters": query.iter().map(parameter).collect::<Vec<_>>(),
        "responses": {
            status: response("The resource, or the result selected by rcn and fu.", properties.into()),
            "202": response("The non-blocking request was accepted.", json!({"m2m:uri": {"type": "string"}})),
            "default": response("The request failed. m2m:dbg contains the reason.", json!({"m2m:dbg": {"type": "string"}})),
        },
    });
    if let Some(content) = content {
        operation["requestBody"] = json!({"required": true, "content": content});
    }
    operation
}

fn reference(of: &Type, form: &str) -> Json {
    json!({"$ref": format!("#/components/schemas/{}{form}", of.name)})
}

fn one_of(types: impl Iterator<Item = &'static Type>, form: &str) -> Json {
    let body = |of: &Type| {
        let name = format!("m2m:{}", of.name);
        json!({"type": "object", "required": [name], "properties": {name.clone(): reference(of, form)}})
    };
    json!({"schema": {"oneOf": types.map(body).collect::<Vec<_>>()}})
}

/// Returns the request schema for the given attribute modes, or the response schema if `mode` is `None`.
fn resource(of: &Type, mode: Option<fn(&Attribute) -> Mode>) -> Json {
    let has = |attribute: &Attribute, wanted| mode.is_some_and(|mode| mode(attribute) == wanted);
    let mut properties = Map::new();
    for attribute in of.attributes.iter().filter(|attribute| !has(attribute, Mode::NotPermitted)) {
        let kind = match attribute.shape {
            Shape::Unsupported => continue,
            Shape::Creator if mode.is_some() => json!({"type": "null"}),
            Shape::References if attribute.name == "su" => json!({"type": ["string", "null"]}),
            Shape::Text | Shape::Time | Shape::Creator => json!({"type": ["string", "null"]}),
            Shape::Bool => json!({"type": ["boolean", "null"]}),
            Shape::Number | Shape::Seconds => json!({"type": ["integer", "null"], "minimum": 0}),
            Shape::List | Shape::References => {
                json!({"type": ["array", "null"], "items": {"type": "string"}})
            }
            Shape::Json | Shape::Content => json!({}),
        };
        properties.insert(attribute.name.to_owned(), kind);
    }
    properties.insert("rn".to_owned(), json!({"type": "string"}));
    if mode.is_none() {
        properties.extend(["ri", "pi", "ct", "lt"].map(|name| (name.to_owned(), json!({"type": "string"}))));
        properties.insert("ty".to_owned(), json!({"const": of.number}));
    }
    let required: Vec<_> = of
        .attributes
        .iter()
        .filter(|attribute| has(attribute, Mode::Mandatory))
        .map(|attribute| attribute.name)
        .collect();
    json!({"title": of.long_name, "type": "object", "required": required, "properties": properties})
}
