//! Generates docs/openapi.json, the OpenAPI 3.1 description of the HTTP API, from the tables and compares it with the
//! committed file. An edge serves the subset for applications.
//!
//! The tree is infinite (containers may have subcontainers, and parameters may have parameters), so each path expands a
//! type only once. Management objects and parameters represent all types that specialize them.

mod applications;
mod fleet;
mod live;
mod onem2m;
mod paths;
mod readings;
mod schemas;
mod validity;

use crate::sample::{self, Extent};
use banyan_codec::{Format, encode_body};
use banyan_model::{Body, ResourceType};
use serde_json::{Value as Json, json};
use std::{collections::BTreeSet, fs, path::PathBuf};

/// The full description, the subset that an edge serves, and the oneM2M description.
const FILES: [&str; 3] =
    ["docs/openapi.json", "node/crates/edge-core/src/web/openapi.json", "docs/onem2m.json"];

fn description() -> Json {
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Banyan, an ETSI M2M Service Capability Layer",
            "version": env!("CARGO_PKG_VERSION"),
            "license": {"name": "see LICENSE", "url": "https://spdx.org/licenses/"},
            "description": "The ETSI TS 102 690 resource tree over HTTP (TS 102 921 annex C). Bodies are either XML \
                that conforms to the V2.1.1 schemas or the JSON described here. A contentInstance can also be written \
                and read as raw content of any media type. This document is generated from the model tables. All \
                operations share the same error responses.",
        },
        "servers": [{
            "url": "http://{authority}{sclBase}",
            "variables": {
                "authority": {"default": "localhost:8080"},
                "sclBase": {"default": "/m2m", "description": "The path of sclBase, set when the cluster is initialized."},
            },
        }],
        "security": [{"from": []}, {"basic": []}, {"bearer": []}],
        "paths": paths::all(),
        "components": {
            "securitySchemes": {
                "from": {"type": "apiKey", "in": "header", "name": "From",
                    "description": "Identifies the requestingEntity (C.2.3). Only an edge in open mode accepts this header without credentials."},
                "basic": {"type": "http", "scheme": "basic"},
                "bearer": {"type": "http", "scheme": "bearer"},
            },
            "parameters": paths::parameters(),
            "responses": paths::responses(),
            "schemas": schemas::all(),
        },
    })
}

#[test]
fn the_openapi_files_match_the_tables() {
    let whole = description();
    for (name, description) in
        FILES.into_iter().zip([&whole, &applications::part(&whole), &onem2m::description()])
    {
        let file = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../..").join(name);
        let written = text(description);
        if std::env::var("BANYAN_GOLDEN").is_ok_and(|value| value == "rewrite") {
            fs::write(&file, &written).expect("the directory is writable");
        }
        let golden = fs::read_to_string(&file).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(written == golden, "{name} is out of date; regenerate it with BANYAN_GOLDEN=rewrite");
    }
}

/// Formats JSON for readable diffs: the top three levels are expanded, and anything deeper stays on one line.
fn text(whole: &Json) -> String {
    fn write(out: &mut String, value: &Json, depth: usize) {
        let Json::Object(members) = value else { return out.push_str(&value.to_string()) };
        if depth == 3 || members.is_empty() {
            return out.push_str(&value.to_string());
        }
        let indent = " ".repeat(depth + 1);
        for (at, (name, member)) in members.iter().enumerate() {
            out.push_str(if at == 0 { "{\n" } else { ",\n" });
            out.push_str(&indent);
            out.push_str(&json!(name).to_string());
            out.push_str(": ");
            write(out, member, depth + 1);
        }
        out.push('\n');
        out.push_str(&indent[1..]);
        out.push('}');
    }
    let mut out = String::new();
    write(&mut out, whole, 0);
    out.push('\n');
    out
}

#[test]
fn every_reference_resolves_and_operation_ids_are_unique() {
    let whole = description();
    check_references(&whole, 1_000);
    check_references(&applications::part(&whole), 100);
}

fn check_references(whole: &Json, least: usize) {
    let mut references = Vec::new();
    let mut operations = Vec::new();
    visit(whole, &mut |key, value| match (key, value) {
        ("$ref", Json::String(to)) => references.push(to.clone()),
        ("operationId", Json::String(id)) => operations.push(id.clone()),
        _ => {}
    });
    assert!(references.len() > least && operations.len() > 50, "{} {}", references.len(), operations.len());
    for to in references {
        let pointer = to.strip_prefix('#').unwrap_or_else(|| panic!("{to} is not a local reference"));
        assert!(whole.pointer(pointer).is_some(), "{to}");
    }
    let distinct: BTreeSet<&String> = operations.iter().collect();
    assert_eq!(distinct.len(), operations.len(), "duplicate operationId");
    for (path, item) in whole["paths"].as_object().expect("paths") {
        let declared = item["parameters"].as_array().map_or(0, Vec::len);
        assert_eq!(path.matches('{').count(), declared, "{path}");
    }
}

/// The JSON that this SCL emits is valid against its published schemas, for every type and attribute.
#[test]
fn emitted_json_is_valid_against_the_published_schemas() {
    let description = description();
    for resource_type in sample::types() {
        let name = resource_type.name();
        let schema = &description["components"]["schemas"][name];
        let mut whole = sample::representation(resource_type, Extent::Full);
        // The pattern of its type matches no boolean (node/crates/model/tables/README.md, doubt 6), so the sample lacks it.
        if resource_type == ResourceType::CapabilityInstance {
            whole.set("attached", banyan_model::Value::Bool(true));
        }
        let document = encode_body(Format::Json, &Body::Representation(whole)).expect("a document");
        let mut document: Json = serde_json::from_slice(&document).expect("JSON");
        validity::check(&description, schema, &document).unwrap_or_else(|error| panic!("{name}: {error}"));
        // Make sure that the check can fail.
        document[name]["noSuchAttribute"] = json!(1);
        let open = schemas::is_open(resource_type.def().attributes.iter().map(|a| &a.field));
        assert_eq!(
            validity::check(&description, schema, &document).is_ok(),
            open,
            "{name} must accept unknown attributes only if it has a wildcard"
        );
    }
}

fn visit(value: &Json, see: &mut impl FnMut(&str, &Json)) {
    match value {
        Json::Object(members) => members.iter().for_each(|(key, value)| {
            see(key, value);
            visit(value, see);
        }),
        Json::Array(items) => items.iter().for_each(|item| visit(item, see)),
        _ => {}
    }
}
