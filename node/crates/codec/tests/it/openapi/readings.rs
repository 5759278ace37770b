//! Describes a container's `readings` endpoint, which is not in the tables.

use super::schemas::reference;
use serde_json::{Value as Json, json};

const PARAMETERS: [(&str, &str, &str); 11] = [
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
    (
        "zone",
        "string",
        "Time zone for the intervals of every, and for since and until, such as Europe/Berlin.",
    ),
    ("columns", "string", "Adds first, sum, consumption or increase to the aggregates, separated by commas."),
    ("offset", "string", "Starts the intervals of every this much later, such as 6h for gas days."),
    ("times", "string", "With local, format=excel shows the times in zone instead of UTC."),
];

const IMPORT_PARAMETERS: [(&str, &str, &str); 15] = [
    ("time", "string", "Time of the readings that have none."),
    ("zone", "string", "Time zone of times that have none, such as Europe/Berlin or +01:00."),
    ("time-column", "string", "Name of the column with the time, or its position counted from 1."),
    ("time-format", "string", "strftime pattern of the time, or excel for serial dates."),
    ("name-column", "string", "Column whose values separate the series."),
    ("decimal", "string", "Decimal sign: point or comma."),
    ("encoding", "string", "Text encoding, such as windows-1251."),
    (
        "repeated-hour",
        "string",
        "Which pass through a repeated hour the file has, if it has only one: first or second.",
    ),
    ("precision", "string", "Unit of line protocol timestamps: ns, us, ms or s."),
    ("ahead", "string", "Accepts times up to this far in the future, from 1d (the default) to 366d."),
    ("skip-lines", "integer", "Number of lines above the table that are not part of it."),
    ("period", "string", "Length of the periods of a day, if columns or rows number them, such as 30m."),
    (
        "interval-end",
        "string",
        "Each time is the end of an interval of this length, and its readings get the start.",
    ),
    ("layout", "string", "flat reads each member of JSON as a reading, without a search for records."),
    ("dry-run", "boolean", "Reports how the body is read, without storing it."),
];

const DELETE_PARAMETERS: [(&str, &str, &str); 4] = [
    ("since", "string", "Deletes readings measured at or after this time."),
    ("until", "string", "Deletes readings measured before this time. The default is now."),
    ("name", "string", "Deletes only readings with this name."),
    ("zone", "string", "Time zone for since and until."),
];

/// The parameters that select among many containers. A container accepts them too.
const FLEET_PARAMETERS: [(&str, &str, &str); 7] = [
    ("container", "string", "Selects containers with a pattern such as +/energy."),
    (
        "searchString",
        "string",
        "Selects containers that have this searchString, or are below a resource that has it.",
    ),
    ("combine", "string", "Combines the aggregates of all containers: sum, mean, min or max."),
    (
        "within",
        "string",
        "With newest, the time before a container's newest reading in which its names are searched. The default is 1w.",
    ),
    (
        "unreachable",
        "string",
        "With skip, leaves out containers whose accessRight is on an SCL that does not respond.",
    ),
    ("arrivedSince", "string", "Returns readings that arrived at or after this time."),
    (
        "arrivedUntil",
        "string",
        "Returns readings that arrived before this time, which must not be in the future.",
    ),
];

fn parameter((name, of, meaning): (&str, &str, &str)) -> Json {
    json!({"name": name, "in": "query", "description": meaning, "schema": {"type": of}})
}

/// Returns the GET operation of a resource above containers, without its error responses.
pub(super) fn fleet_operation() -> Json {
    let format = ("format", "string", "Output format: json, csv, jsonl, excel or prometheus.");
    let shared = PARAMETERS.into_iter().filter(|(name, ..)| !matches!(*name, "limit" | "format"));
    json!({
        "summary": "RETRIEVE the readings of many containers",
        "parameters": shared.chain([format]).chain(FLEET_PARAMETERS).map(parameter).collect::<Vec<_>>(),
        "success": {"description": "The readings of the containers that the caller may read, grouped by container.", "content": {
            "application/json": {"schema": {"type": "array", "items": {"type": "object"}}},
            "text/csv": {"schema": {"type": "string"}},
        }},
    })
}

/// Returns the GET, POST and DELETE operations, without their error responses.
pub(super) fn operations() -> [(&'static str, Json); 3] {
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
        "description": "Also accepts single values, SenML, CSV files, InfluxDB line protocol and the native message formats of many devices.",
        "parameters": IMPORT_PARAMETERS.map(parameter),
        "requestBody": {"required": true, "content": {
            "application/json": {"schema": list},
            "*/*": {"schema": {"description": "Readings in any other supported format."}},
        }},
        "success": {"description": "The readings were stored. A 200 response means that this batch was already stored.", "content": {
            "application/json": {"schema": reference("StoredReadings")},
        }},
    });
    let delete = json!({
        "summary": "DELETE a range of readings",
        "description": "Needs at least one of since, until and name.",
        "parameters": DELETE_PARAMETERS.map(parameter),
        "success": {"description": "The readings were deleted."},
    });
    [("get", get), ("post", post), ("delete", delete)]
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
        "required": ["readings"],
        "properties": {
            "address": {"type": "string", "description": "The address of the contentInstance that holds the batch, or the first new batch of a file. A dry run has none."},
            "readings": {"type": "integer", "description": "The number of readings found in the body."},
            "first": time(),
            "last": time(),
            "replaced": {"type": "integer", "description": "The number of stored readings to which a file has given other values, if there are any."},
            "converted": {"type": "boolean", "description": "True if a file is stored as CSV with UTC times instead of its original bytes."},
            "importOptions": {"type": "string", "description": "In a dry run, the import options of the container, if it imports messages."},
            "layout": {"type": "object", "additionalProperties": {"type": "string"}, "description": "How a file was read."},
            "series": {"type": "object", "additionalProperties": {"type": "integer"}, "description": "The number of readings for each of the first 100 names."},
            "notes": {"type": "array", "items": {"type": "string"}, "description": "What was skipped or needs a check."},
            "dryRun": {"type": "boolean"},
        },
    });
    [("Reading", reading), ("StoredReadings", stored)]
}
