//! Describes the device registry, presets and the audit log, which are not resources (docs/fleet-api.md).

use super::{
    paths::{parameters_of, with_error_responses},
    schemas::reference,
};
use serde_json::{Map, Value as Json, json};

/// A query parameter, as (name, schema type, description). The type `list` is a repeatable string.
type Parameter = (&'static str, &'static str, &'static str);

const LIMIT: Parameter = ("limit", "integer", "Page size, from 1 to 1,000. The default is 100.");
const WHERE: Parameter =
    ("where", "list", "A condition that a device must meet: KEY=VALUE, KEY!=VALUE or KEY=PREFIX*.");
const PREVIEW: Parameter =
    ("dry-run", "boolean", "Returns the number of matching devices, and changes nothing.");
const FORCE: Parameter = ("force", "boolean", "Accepts a selector that looks mistyped.");

const SEARCH_PARAMETERS: [Parameter; 5] = [
    WHERE,
    ("inactive", "string", "Selects devices that were last seen at least this long ago, such as 24h."),
    ("count-by", "list", "Returns the number of devices for each value of this key, instead of the devices."),
    ("after", "string", "The cursor in next of the previous page."),
    LIMIT,
];

const IMPORT_PARAMETERS: [Parameter; 8] = [
    ("protocol", "string", "The protocol of the devices that have none in the file."),
    ("label", "list", "A label for all devices, as KEY=VALUE."),
    ("column", "list", "The meaning of a column, as HEADING=FIELD."),
    (
        "encoding",
        "string",
        "The text encoding, such as windows-1251, if it is not UTF-8, UTF-16 or Windows-1252.",
    ),
    ("hash", "string", "How EMQX has hashed the passwords, such as sha256:suffix or pbkdf2:sha256:4096."),
    ("enroll", "boolean", "The user and the password are the common login with which TR-069 devices enroll."),
    ("rotate", "boolean", "Replaces the credentials of devices that already have others."),
    ("dry-run", "boolean", "Reports the outcome without changing anything."),
];

const AUDIT_PARAMETERS: [Parameter; 5] = [
    (
        "since",
        "string",
        "Returns changes from this time on: a timestamp, a date, or a duration before now (1d).",
    ),
    ("until", "string", "Returns changes before this time. Pass next to get the following page."),
    ("device", "string", "Returns only changes to this device."),
    ("actor", "string", "Returns only changes by this user or token label."),
    LIMIT,
];

struct Operation {
    method: &'static str,
    path: &'static str,
    id: &'static str,
    summary: &'static str,
    parameters: &'static [Parameter],
    /// The schema of the request body; empty if there is none.
    request: &'static str,
    response: &'static str,
    /// Another status with the same schema as 200, and its description.
    other_status: Option<(&'static str, &'static str)>,
}

impl Operation {
    fn new(method: &'static str, path: &'static str, id: &'static str, summary: &'static str) -> Operation {
        Operation {
            method,
            path,
            id,
            summary,
            parameters: &[],
            request: "",
            response: "RegistryChange",
            other_status: None,
        }
    }

    fn described(&self) -> Json {
        let response = |meaning: &str| json!({"description": meaning, "content": body(self.response)});
        let mut operation = json!({
            "operationId": self.id,
            "tags": ["fleet"],
            "summary": self.summary,
            "description": "Only the SCL's own entity (sclBase) may use this operation.",
            "responses": with_error_responses("200", response("The request succeeded.")),
        });
        // These endpoints have no conditional requests, and return 404 for an unsupported method.
        let responses = operation["responses"].as_object_mut().expect("responses");
        responses.retain(|status, _| !matches!(status.as_str(), "304" | "405"));
        responses.extend(self.other_status.map(|(status, meaning)| (status.to_owned(), response(meaning))));
        if !self.parameters.is_empty() {
            operation["parameters"] = self.parameters.iter().map(parameter).collect();
        }
        if !self.request.is_empty() {
            operation["requestBody"] = json!({"required": true, "content": body(self.request)});
        }
        operation
    }
}

/// Stands for a request body that is a device file instead of JSON.
const FILE: &str = "file";

fn operations() -> [Operation; 19] {
    let new = Operation::new;
    let by_selector = |path, id, summary| Operation {
        parameters: &[WHERE, PREVIEW, FORCE],
        response: "WideChange",
        other_status: Some(("422", "The change was rejected for some devices, and applied to the others.")),
        ..new("post", path, id, summary)
    };
    let (device, preset) = ("/devices/{device}", "/presets/{preset}");
    [
        Operation {
            parameters: &SEARCH_PARAMETERS,
            response: "DevicePage",
            ..new("get", "/devices", "findDevices", "Find or count devices")
        },
        Operation {
            parameters: &IMPORT_PARAMETERS,
            request: FILE,
            response: "DeviceImport",
            other_status: Some(("422", "Some lines were rejected. The other lines were imported.")),
            ..new("post", "/devices", "importDevices", "Import a CSV file or the credentials file of an edge")
        },
        by_selector("/devices/block", "blockDevices", "Block all devices that match"),
        by_selector("/devices/unblock", "unblockDevices", "Unblock all devices that match"),
        Operation {
            request: "ValueEdits",
            ..by_selector("/devices/labels", "labelDevices", "Set or remove labels of all devices that match")
        },
        Operation { response: "DeviceDetails", ..new("get", device, "readDevice", "Read a device") },
        Operation {
            request: "NewDevice",
            other_status: Some(("201", "The device was added.")),
            ..new("put", device, "addDevice", "Add a device, or change the given parts of it")
        },
        new("delete", device, "deleteDevice", "Delete a device with its credentials and its data"),
        new("post", "/devices/{device}/block", "blockDevice", "Reject all credentials of a device"),
        new("post", "/devices/{device}/unblock", "unblockDevice", "Accept a blocked device again"),
        Operation {
            request: "SecretRotation",
            ..new("post", "/devices/{device}/rotate", "rotateDeviceSecret", "Give a device a new secret")
        },
        Operation {
            request: "ValueEdits",
            ..new("post", "/devices/{device}/labels", "editDeviceLabels", "Set or remove labels")
        },
        Operation {
            request: "ValueEdits",
            ..new("post", "/devices/{device}/values", "editDeviceValues", "Override the values of presets")
        },
        Operation { response: "PresetList", ..new("get", "/presets", "listPresets", "List all presets") },
        Operation { response: "PresetStatus", ..new("get", preset, "readPreset", "Read a preset's status") },
        Operation {
            parameters: &[PREVIEW, FORCE],
            request: "NewPreset",
            other_status: Some(("201", "The preset was created.")),
            ..new("put", preset, "putPreset", "Create or replace a preset")
        },
        Operation {
            parameters: &[PREVIEW, FORCE],
            request: "PresetEdit",
            ..new("post", preset, "editPreset", "Change some parts of a preset")
        },
        new("delete", preset, "deletePreset", "Delete a preset"),
        Operation {
            parameters: &AUDIT_PARAMETERS,
            response: "AuditPage",
            ..new("get", "/audit", "readAuditLog", "Read the audit log, newest first")
        },
    ]
}

pub(super) fn paths() -> Map<String, Json> {
    let mut paths = Map::new();
    for operation in operations() {
        let item = paths.entry(operation.path).or_insert_with(|| json!({}));
        item[operation.method] = operation.described();
        if operation.path.contains('{') {
            item["parameters"] = json!(parameters_of(operation.path));
        }
    }
    paths["/devices"]["get"]["responses"]["200"]["content"]["text/csv"] = json!({"schema": text()});
    paths
}

fn parameter((name, of, meaning): &Parameter) -> Json {
    let schema = if *of == "list" { list(text()) } else { json!({"type": of}) };
    json!({"name": name, "in": "query", "description": meaning, "schema": schema})
}

fn body(schema: &str) -> Json {
    if schema == FILE {
        // The edge ignores the media type, and client generators do not support text/csv in requests.
        return json!({"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}});
    }
    json!({"application/json": {"schema": reference(schema)}})
}

pub(super) fn schemas() -> Vec<(&'static str, Json)> {
    device_schemas()
        .into_iter()
        .chain(change_schemas())
        .chain(preset_schemas())
        .chain(audit_schemas())
        .collect()
}

fn device_schemas() -> [(&'static str, Json); 4] {
    let campaign = json!({
        "campaign": text(),
        "state": {"type": "string", "enum": ["pending", "running", "succeeded", "failed", "up-to-date", "skipped"]},
        "fault": text(),
        "since": nullable(time()),
    });
    let summary = json!({
        "name": text(),
        "protocol": protocol(),
        "state": {"type": "string", "enum": ["online", "offline", "never-seen", "blocked"]},
        "last_contact": nullable(time()),
        "labels": texts_by_key(),
        "manufacturer": text(),
        "model": text(),
        "firmware": text(),
        "hardware": text(),
        "serial": text(),
        "campaigns": described(list(object(campaign, &[])), "In a list, only those that the selector names. Absent if there are none."),
    });
    let desired = json!({
        "preset": described(nullable(text()), "Null for the device's own values."),
        "state": {"type": "string", "enum": ["pending", "in-sync", "rejected", "overridden"]},
        "values": texts_by_key(),
        "fault": text(),
        "since": nullable(time()),
    });
    let event = json!({
        "event": described(text(), "The kind of event, such as connected or login-rejected."),
        "cause": text(),
        "remedy": described(text(), "Empty if nothing needs to be done."),
        "count": number(),
        "first": time(),
        "last": time(),
        "source": described(text(), "The client's IP address at the last occurrence; empty if no client has caused the event."),
        "edge": text(),
    });
    let details = json!({
        "address": described(text(), "The device's scl or application."),
        "added": time(),
        "credentials": object(json!({
            "user": text(),
            "has_secret": flag(),
            "has_unused_secret": flag(),
            "is_enrolling": described(flag(), "True while the device may use its vendor's common login."),
            "has_token": flag(),
            "certificate": nullable(text()),
        }), &["is_enrolling"]),
        "secrets": described(list(text()), "The keys of the secrets that presets can use, such as secret:pppoe."),
        "desired": list(object(desired, &[])),
        "reported": described(texts_by_key(), "Absent for a managed device."),
        "history": described(list(reference("DeviceEvent")), "The newest event first. Repeats are merged."),
        "problems": described(list(reference("DeviceEvent")), "The events that need attention."),
    });
    let page = json!({
        "devices": described(list(reference("DeviceSummary")), "Absent with count-by."),
        "next": described(nullable(text()), "The cursor of the next page; null after the last one."),
        "counts": list(object(json!({"key": text(), "value": text(), "count": number()}), &[])),
        "incomplete": described(flag(), "True if a shard's leader is new, so that online devices may appear offline."),
    });
    [
        (
            "DeviceDetails",
            object(joined(&summary, details), &["reported", "history", "problems", "secrets", "campaigns"]),
        ),
        ("DeviceEvent", object(event, &[])),
        ("DeviceSummary", object(summary, &["campaigns"])),
        ("DevicePage", object(page, &["devices", "next", "counts"])),
    ]
}

fn change_schemas() -> [(&'static str, Json); 6] {
    let secret = json!({"password": text(), "key_hex": described(text(), "The pre-shared key for DTLS.")});
    let device = json!({
        "protocol": described(protocol(), "Required for a new device."),
        "user": described(text(), "The user name or PSK identity. The default is the device's name."),
        "certificate": described(text(), "The commonName of the device's certificate. An empty string removes it."),
        "token": described(text(), "A bearer token of at least 16 characters. An empty string removes it."),
        "labels": texts_by_key(),
    });
    let rotation = json!({"now": described(flag(), "Revokes the old secret immediately.")});
    let change = json!({
        "name": text(),
        "changed": flag(),
        "blocked": flag(),
        "password": described(text(), "The generated secret, if the request had no credential. It is returned only once."),
    });
    let preview = json!({
        "matches": described(number(), "The number of matching devices."),
        "examples": described(list(text()), "With dry-run, up to five of them."),
        "warnings": described(list(text()), "What needs attention, such as a secret that is not encrypted. With dry-run, also the conditions that leave out no device."),
    });
    let wide = json!({
        "changed": number(),
        "unchanged": number(),
        "rejected": number(),
        "rejections": described(list(object(json!({"name": text(), "reason": text()}), &[])), "Up to 100 of the rejected devices."),
    });
    let import = json!({
        "added": number(),
        "changed": number(),
        "unchanged": number(),
        "rejected": list(object(json!({"line": number(), "name": text(), "reason": text()}), &[])),
        "ignored_facts": described(number(), "The number of devices that keep other facts than those in the file."),
        "existing": list(text()),
        "notes": list(text()),
    });
    let edits = json!({"type": "object", "additionalProperties": true});
    [
        ("NewDevice", request(joined(&secret, device))),
        ("SecretRotation", request(joined(&secret, rotation))),
        (
            "ValueEdits",
            described(
                edits,
                r#"Each member sets a key, and null removes it. {"$secret": VALUE} is a secret value."#,
            ),
        ),
        (
            "RegistryChange",
            object(joined(&preview, change), &["blocked", "password", "matches", "examples", "warnings"]),
        ),
        (
            "WideChange",
            object(
                joined(&preview, wide),
                &["examples", "warnings", "changed", "unchanged", "rejected", "rejections"],
            ),
        ),
        ("DeviceImport", object(import, &["ignored_facts"])),
    ]
}

fn preset_schemas() -> [(&'static str, Json); 5] {
    let selection = json!({
        "where": described(list(text()), "The conditions that a device must meet. The default is all devices."),
        "percent": described(number(), "The share of the matching devices that get the values. The default is 100."),
    });
    let mut new =
        request(joined(&selection, json!({"values": {"type": "object", "additionalProperties": true}})));
    new["required"] = json!(["values"]);
    let preset = joined(&selection, json!({"name": text(), "values": texts_by_key()}));
    let counts = json!({
        "in_sync": number(),
        "pending": number(),
        "rejected": number(),
        "overridden": number(),
        "left_out": number(),
    });
    let status = json!({
        "devices": object(counts, &[]),
        "rejections": list(object(json!({"device": text(), "fault": text()}), &[])),
    });
    [
        ("NewPreset", new),
        (
            "PresetEdit",
            request(json!({"where": list(text()), "percent": number(), "values": reference("ValueEdits")})),
        ),
        ("PresetStatus", object(joined(&preset, status), &[])),
        ("Preset", object(preset, &[])),
        ("PresetList", object(json!({"presets": list(reference("Preset"))}), &[])),
    ]
}

fn audit_schemas() -> [(&'static str, Json); 2] {
    let record = json!({
        "at": time(),
        "actor": text(),
        "source": text(),
        "action": text(),
        "target": text(),
        "detail": text(),
        "devices": described(list(text()), "Up to three of the changed devices."),
        "device_count": number(),
        "result": described(text(), "done, the reason for a failure, or requested if the change is executed later or in other shards."),
    });
    let page = json!({
        "records": list(reference("AuditRecord")),
        "next": described(nullable(time()), "The value of until for the next page; null after the last one."),
    });
    [("AuditRecord", object(record, &[])), ("AuditPage", object(page, &[]))]
}

/// Returns the schema of a response object, which has all its properties except the optional ones.
fn object(properties: Json, optional: &[&str]) -> Json {
    let names = properties.as_object().expect("properties").keys();
    let required: Vec<String> = names.filter(|name| !optional.contains(&name.as_str())).cloned().collect();
    json!({"type": "object", "required": required, "properties": properties})
}

/// Returns the schema of a request body, whose properties are optional.
fn request(properties: Json) -> Json {
    json!({"type": "object", "additionalProperties": false, "properties": properties})
}

fn joined(first: &Json, mut second: Json) -> Json {
    second.as_object_mut().expect("properties").extend(first.as_object().expect("properties").clone());
    second
}

fn described(mut schema: Json, meaning: &str) -> Json {
    schema["description"] = json!(meaning);
    schema
}

fn nullable(schema: Json) -> Json {
    json!({"anyOf": [schema, {"type": "null"}]})
}

fn list(items: Json) -> Json {
    json!({"type": "array", "items": items})
}

fn texts_by_key() -> Json {
    json!({"type": "object", "additionalProperties": text()})
}

fn protocol() -> Json {
    json!({"type": "string", "enum": ["tr069", "oma-dm", "lwm2m", "mqtt", "coap", "http"]})
}

fn text() -> Json {
    json!({"type": "string"})
}

fn time() -> Json {
    json!({"type": "string", "format": "date-time"})
}

fn number() -> Json {
    json!({"type": "integer"})
}

fn flag() -> Json {
    json!({"type": "boolean"})
}
