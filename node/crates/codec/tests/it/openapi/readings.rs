//! Describes a container's `readings` endpoint, which is not in the tables.

use super::schemas::reference;
use serde_json::{Value as Json, json};

const PARAMETERS: [(&str, &str, &str); 7] = [
    (
        "since",
        "string",
        "Returns readings measured at or after this time. Accepts a timestamp (2026-12-23T12:00:00Z), a date (2026-12-23), or a duration before now (7d).",
    ),
    ("until", "string", "Returns readings measured before this time."),
    ("newest", "integer", "Returns at most this many of the newest readings, newest first."),
    ("name", "string", "Returns only readings with this name."),
    ("every", "string", "Aggregates readings over intervals of this length, such as 15m, 1h, 1d or P1M."),
    ("limit", "integer", "Page size. The Link header points to the next page."),
    ("format", "string", "Output format: json, csv, jsonl, senml or excel."),
];

/// Returns the GET and POST operations, without their error responses.
pub(super) fn operations() -> [(&'static str, Json); 2] {
    let parameter = |(name, of, meaning): (&str, &str, &str)| json!({"name": name, "in": "query", "description": meaning, "schema": {"type": of}});
    let list = json!({"type": "array", "items": reference("Reading")});
    let get = json!({
        "summary": "RETRIEVE readings, ordered by measurement time",
        "parameters": PARAMETERS.map(parameter),
        "success": {"description": "The readings that match the query.", "content": {
            "application/json": {"schema": list},
            "text/csv": {"schema": {"type": "string"}},
        }},
    });
    let post = json!({
        "summary": "CREATE a contentInstance with readings",
        "description": "Also accepts single values, SenML, CSV and the native message formats of many devices.",
        "requestBody": {"required": true, "content": {
            "application/json": {"schema": list},
            "*/*": {"schema": {"description": "Readings in any other supported format."}},
        }},
        "success": {"description": "The readings were stored. A 200 response means that this batch was already stored.", "content": {
            "application/json": {"schema": reference("StoredReadings")},
        }},
    });
    [("get", get), ("post", post)]
}

pub(super) fn schemas() -> [(&'static str, Json); 2] {
    let time = || json!({"type": "string", "format": "date-time"});
    let reading = json!({
        "type": "object",
        "required": ["value"],
        "properties": {
            "time": time(),
            "name": {"type": "string"},
            "value": {"description": "A number, string or boolean."},
            "unit": {"type": "string"},
        },
    });
    let stored = json!({
        "type": "object",
        "required": ["address", "readings"],
        "properties": {
            "address": {"type": "string", "description": "The address of the contentInstance that holds the batch."},
            "readings": {"type": "integer", "description": "The number of readings found in the body."},
            "first": time(),
            "last": time(),
        },
    });
    [("Reading", reading), ("StoredReadings", stored)]
}
