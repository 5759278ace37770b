//! A minimal JSON Schema validator for the OpenAPI description.
//!
//! The validator supports only the keywords that the description uses and panics on any other. A full JSON Schema
//! library would need regex features that the binaries are built without, so half of the dependencies would be compiled
//! twice.

use serde_json::Value as Json;

/// Validates `value` against a schema in `description`.
///
/// # Errors
/// The first keyword that `value` violates, and its location.
pub(super) fn check(description: &Json, schema: &Json, value: &Json) -> Result<(), String> {
    let keywords = schema.as_object().expect("a schema is an object");
    for (keyword, rule) in keywords {
        let is_kept = match keyword.as_str() {
            "$ref" => {
                let pointer = text(rule).strip_prefix('#').expect("a reference within the description");
                check(description, description.pointer(pointer).expect("the reference resolves"), value)?;
                true
            }
            "type" => is_of_type(value, text(rule)),
            "enum" => list(rule).contains(value),
            "required" => list(rule).iter().all(|name| value.get(text(name)).is_some()),
            "maxProperties" => members(value).count() as u64 <= rule.as_u64().expect("a number"),
            "properties" => {
                for (name, member) in members(value) {
                    if let Some(schema) = rule.get(name) {
                        check(description, schema, member).map_err(|error| format!("{name}: {error}"))?;
                    }
                }
                true
            }
            "additionalProperties" => members(value)
                .filter(|(name, _)| schema["properties"].get(name).is_none())
                .all(|(_, member)| rule != &Json::Bool(false) && check(description, rule, member).is_ok()),
            "items" => {
                for item in value.as_array().into_iter().flatten() {
                    check(description, rule, item)?;
                }
                true
            }
            "allOf" => list(rule).iter().all(|schema| check(description, schema, value).is_ok()),
            "anyOf" => list(rule).iter().any(|schema| check(description, schema, value).is_ok()),
            "not" => check(description, rule, value).is_err(),
            // These are annotations, which JSON Schema does not validate either.
            "description" | "format" | "contentEncoding" => true,
            other => panic!("the keyword {other} is not checked"),
        };
        if !is_kept {
            return Err(format!("{value} violates {keyword} {rule}"));
        }
    }
    Ok(())
}

fn is_of_type(value: &Json, name: &str) -> bool {
    match name {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64() || value.is_u64(),
        other => panic!("the type {other} is not checked"),
    }
}

fn text(value: &Json) -> &str {
    value.as_str().expect("a text")
}

fn list(value: &Json) -> &[Json] {
    value.as_array().expect("a list")
}

fn members(value: &Json) -> impl Iterator<Item = (&String, &Json)> {
    value.as_object().into_iter().flatten()
}
