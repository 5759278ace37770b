//! Devices, presets and audit records as JSON and CSV, for `banyan ctl` and the HTTP API. No secret is shown.

use crate::{
    Protocol, campaign, device,
    history::{self, EventKind},
    presets, search,
    values::{self, FACTS},
};
use banyan_codec::readings::csv_name;
use banyan_model::{Scl, Timestamp};
use banyan_proto::v1::{self, DeviceValue};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

/// Returns a device's state: `online`, `offline`, `never-seen` or `blocked`.
pub fn state(view: &v1::DeviceView) -> &'static str {
    view.record.as_ref().map_or("", |record| search::state(record, view.is_online, view.contact_ms))
}

/// Returns a time as text; `None` for 0.
pub fn time(at_ms: i64) -> Option<String> {
    (at_ms != 0).then(|| Timestamp(at_ms).to_string())
}

/// Returns a device as an entry of a list.
pub fn device(view: &v1::DeviceView) -> Value {
    let Some(record) = &view.record else { return Value::Null };
    let labels: Map<String, Value> =
        record.labels.iter().map(|one| (one.key.clone(), json!(one.value))).collect();
    let mut device = json!({
        "name": record.name, "protocol": record.protocol, "state": state(view),
        "last_contact": time(view.contact_ms), "labels": labels,
    });
    for fact in FACTS {
        device[fact] = json!(values::get(&record.facts, fact).unwrap_or_default());
    }
    if !view.campaigns.is_empty() {
        device["campaigns"] = view.campaigns.iter().map(campaign_result).collect();
    }
    device
}

fn campaign_result(result: &v1::CampaignResult) -> Value {
    json!({
        "campaign": result.campaign, "state": campaign::state_name(result.state()), "fault": result.fault,
        "since": time(result.at_ms),
    })
}

/// Returns a device with its credentials' names, its desired and reported values, and its history.
pub fn details(view: &v1::DeviceView, scl: &Scl, now_ms: i64) -> Value {
    let Some(record) = &view.record else { return Value::Null };
    let logins = record.logins.clone().unwrap_or_default();
    let desired = |source: &v1::DesiredValues| {
        json!({
            "preset": Some(&source.preset).filter(|name| !name.is_empty()),
            "state": presets::state_name(source.state()), "values": object(&source.values),
            "fault": source.fault, "since": time(source.at_ms),
        })
    };
    let mut details = device(view);
    details["address"] = json!(scl.address(&device::path(record)));
    details["added"] = json!(time(record.created_ms));
    details["credentials"] = json!({
        "user": if logins.user.is_empty() { &record.name } else { &logins.user },
        "has_secret": record.current.is_some() || record.next.is_some(),
        "has_unused_secret": record.next.is_some(),
        "is_enrolling": record.enrollment.is_some(),
        "bootstrap_identity": Some(&logins.bootstrap).filter(|name| !name.is_empty()),
        "has_token": !logins.token.is_empty(),
        "certificate": Some(&logins.certificate).filter(|name| !name.is_empty()),
    });
    details["secrets"] = record.secrets.iter().map(|secret| secret.key.as_str()).collect();
    details["desired"] = view.desired.iter().map(desired).collect();
    details["history"] = view.history.iter().map(|one| event(one, &record.name)).collect();
    let problems = history::problems(&view.history, view.contact_ms, now_ms);
    details["problems"] = problems.map(|one| event(one, &record.name)).collect();
    if !Protocol::stored(&record.protocol).is_managed() {
        details["reported"] = object(&record.reported);
    }
    details
}

fn event(event: &v1::DeviceEvent, device: &str) -> Value {
    json!({
        "event": EventKind::of(event).name(), "cause": history::cause(event), "remedy": history::remedy(event, device),
        "count": event.count, "first": time(event.first_ms), "last": time(event.last_ms), "source": event.source,
        "edge": event.edge,
    })
}

/// Returns the message that tells applications about a connection event. `is_online` is the device's current state.
pub fn connection_event(event: &v1::DeviceEvent, is_online: bool) -> Value {
    json!({
        "event": EventKind::of(event).name(), "cause": history::cause(event), "count": event.count,
        "at": time(event.last_ms), "source": event.source, "online": is_online,
    })
}

fn object(values: &[DeviceValue]) -> Value {
    Value::Object(values.iter().map(|value| (value.key.clone(), json!(values::shown(value)))).collect())
}

/// Returns devices as CSV, with a column for each label. A spreadsheet treats no cell as a formula.
pub fn csv(devices: &[v1::DeviceView]) -> String {
    let records = || devices.iter().filter_map(|view| Some((view, view.record.as_ref()?)));
    let labels: BTreeSet<&str> =
        records().flat_map(|(_, record)| &record.labels).map(|label| label.key.as_str()).collect();
    let own = ["name", "protocol", "state", "last_contact"];
    let mut text = csv_line(own.into_iter().chain(FACTS).chain(labels.iter().copied()));
    for (view, record) in records() {
        let contact = time(view.contact_ms).unwrap_or_default();
        let facts = FACTS.into_iter().map(|key| values::get(&record.facts, key));
        let values = facts.chain(labels.iter().map(|key| values::get(&record.labels, key)));
        let own = [record.name.as_str(), &record.protocol, state(view), &contact];
        text.push_str(&csv_line(own.into_iter().chain(values.map(Option::unwrap_or_default))));
    }
    text
}

/// Returns a line of CSV, in which a spreadsheet treats no cell as a formula.
pub fn csv_line<'a>(cells: impl IntoIterator<Item = &'a str>) -> String {
    let cell = |text: &str| match if text.is_empty() { String::new() } else { csv_name(text) } {
        text if text.contains([',', ';', '"', '\t', '\r', '\n']) => {
            format!("\"{}\"", text.replace('"', "\"\""))
        }
        text => text,
    };
    cells.into_iter().map(cell).collect::<Vec<_>>().join(",") + "\n"
}

/// Returns counts as a list.
pub fn counts(counts: &[v1::DeviceCount]) -> Value {
    counts
        .iter()
        .map(|count| json!({ "key": count.key, "value": count.value, "count": count.count }))
        .collect()
}

/// Returns a preset.
pub fn preset(preset: &v1::Preset) -> Value {
    json!({
        "name": preset.name, "where": preset.conditions, "percent": preset.percent, "values": object(&preset.values),
    })
}

/// Returns a preset with the number of its devices in each state, and some that have rejected it.
pub fn preset_status(shown: &v1::Preset, counts: &[v1::DeviceCount], rejected: &[v1::DeviceView]) -> Value {
    let count = |state: &str| counts.iter().find(|count| count.value == state).map_or(0, |count| count.count);
    let rejection = |view: &v1::DeviceView| {
        let fault = &view.desired.iter().find(|source| source.preset == shown.name)?.fault;
        Some(json!({ "device": view.record.as_ref()?.name, "fault": fault }))
    };
    let mut status = preset(shown);
    status["devices"] = json!({
        "in_sync": count("in-sync"), "pending": count("pending"), "rejected": count("rejected"),
        "overridden": count("overridden"), "left_out": count(""),
    });
    status["rejections"] = rejected.iter().filter_map(rejection).collect();
    status
}

/// Returns an audit record.
pub fn audit_record(record: &v1::AuditRecord) -> Value {
    let actor = record.actor.clone().unwrap_or_default();
    json!({
        "at": time(record.at_ms), "actor": actor.name, "source": actor.source, "action": record.action,
        "target": audit_target(record), "detail": record.detail, "devices": record.devices,
        "device_count": record.device_count, "result": audit_result(record),
    })
}

/// Returns what a change has affected.
pub fn audit_target(record: &v1::AuditRecord) -> String {
    match (record.target.as_str(), record.device_count) {
        ("", 0 | 1) => record.devices.concat(),
        ("", count) => format!("{count} devices"),
        (target, _) => target.to_owned(),
    }
}

/// Returns `done`, or the reason why a change failed.
pub fn audit_result(record: &v1::AuditRecord) -> &str {
    if record.failure.is_empty() { "done" } else { &record.failure }
}
