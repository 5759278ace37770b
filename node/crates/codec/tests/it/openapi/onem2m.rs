//! The requests of oneM2M as OpenAPI 3.1.

use banyan_model::{
    onem2m::types::{Attribute, Shape, TYPES, Type},
    tables::Mode,
};
use serde_json::{Map, Value as Json, json};

/// Parameters in the query, with their meaning.
const QUERY: [(&str, &str); 12] = [
    (
        "rcn",
        "Result content: 0 nothing, 1 the resource, 2 its address, 3 both, 4 and 8 descendants, 5 and 6 references, 9 changes.",
    ),
    ("rt", "1: answer with 202 and the address of the result. 2: send the result to X-M2M-RTU."),
    ("fu", "1: a discovery."),
    ("ty", "Numbers of types, joined by +."),
    ("lbl", "Labels, joined by +."),
    ("cra", "Created at or after this time: 20261223T130122."),
    ("crb", "Created before this time."),
    ("lvl", "Levels below the target, at most."),
    ("lim", "Number of results, at most."),
    ("ofst", "The first result, from 1."),
    ("drt", "2: addresses are resource-IDs."),
    ("atrl", "The only attributes to show, joined by +."),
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
        "description": "A resource-ID, or names from CSEBase on with their slashes unescaped: cse-in/meter/power/la.",
    });
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Banyan, as a CSE of oneM2M",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Release 3 over HTTP with JSON. Generated from the tables of the model; docs/onem2m.md has examples.",
        },
        "servers": [{"url": "http://localhost:8080"}],
        "security": [{}, {"basic": []}, {"bearer": []}],
        "paths": {"/{address}": {
            "parameters": [
                address,
                header("X-M2M-Origin", "The AE-ID of the sender; C to get one in a registration."),
                header("X-M2M-RI", "Any text; it comes back."),
                header("X-M2M-RVI", "The release: 3."),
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
    let headers =
        json!({"X-M2M-RSC": {"description": "The response status code.", "schema": {"type": "integer"}}});
    let shown = TYPES.iter().filter(|of| !of.attributes.is_empty());
    let properties: Map<String, Json> =
        shown.map(|of| (format!("m2m:{}", of.name), reference(of, ""))).collect();
    let response = |description: &str, properties: Json| json!({"description": description, "headers": headers, "content": {"application/json": {"schema": {"type": "object", "properties": properties}}}});
    let mut operation = json!({
        "operationId": name,
        "parameters": query.iter().map(parameter).collect::<Vec<_>>(),
        "responses": {
            status: response("The resource, or what rcn and fu ask for.", properties.into()),
            "202": response("A non-blocking request was stored.", json!({"m2m:uri": {"type": "string"}})),
            "default": response("A refusal, with its reason.", json!({"m2m:dbg": {"type": "string"}})),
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

/// Returns the schema of a request by the modes of its attributes, or without them that of a response.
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
