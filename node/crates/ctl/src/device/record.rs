//! The part of `banyan ctl device show` that comes from the registry.

use crate::table::{or_dash, table};
use banyan_proto::v1::{DesiredValues, DeviceView};
use banyan_registry::{campaign, presets, show, values};
use serde_json::Value;

/// Returns the device's state, credentials, labels and campaigns as rows of two cells.
pub(super) fn rows(view: &DeviceView, with_facts: bool) -> Vec<Vec<String>> {
    let record = view.record.clone().unwrap_or_default();
    let logins = record.logins.clone().unwrap_or_default();
    let secret = match (record.current.is_some(), record.next.is_some()) {
        (true, true) => "yes, and a new one that the device has not used yet",
        (false, true) if record.enrollment.is_some() => {
            "the common login, until the device has used its own password"
        }
        (false, true) => "one that the device has not used yet",
        (true, false) => "yes",
        (false, false) => "none in the registry",
    };
    let contact = show::time(view.contact_ms).unwrap_or_default();
    let token = if logins.token.is_empty() { "" } else { "yes" };
    let own = [
        ("protocol", record.protocol.as_str()),
        ("state", show::state(view)),
        ("last contact", &contact),
        ("user", &logins.user),
        ("secret", secret),
        ("bootstrap identity", &logins.bootstrap),
        ("certificate", &logins.certificate),
        ("token", token),
    ];
    let own = own
        .into_iter()
        .filter(|(_, text)| !text.is_empty())
        .map(|(key, text)| vec![key.to_owned(), text.to_owned()]);
    let facts =
        record.facts.iter().filter(|_| with_facts).map(|fact| vec![fact.key.clone(), fact.value.clone()]);
    let labels = record.labels.iter().map(|label| vec![format!("label {}", label.key), label.value.clone()]);
    let campaigns = view.campaigns.iter().map(|result| {
        let state = format!("{} {}", campaign::state_name(result.state()), result.fault);
        vec![format!("campaign {}", result.campaign), state.trim_end().to_owned()]
    });
    let secrets =
        record.secrets.iter().map(|secret| vec![secret.key.clone(), values::shown(secret).to_owned()]);
    own.chain(facts).chain(labels).chain(secrets).chain(campaigns).collect()
}

/// Returns the table of the desired values with their sources; empty if there are none.
pub(super) fn desired(view: &DeviceView) -> String {
    let reported = view.record.as_ref().map_or(&[][..], |record| &record.reported);
    let rows = |source: &DesiredValues| {
        let preset = if source.preset.is_empty() { "(device set)" } else { &source.preset };
        let state = format!("{} {}", presets::state_name(source.state()), source.fault);
        let row = |name: &str, value: &str| {
            let actual = reported.iter().find(|actual| actual.key == name).map_or("", values::shown);
            [name, value, actual, preset, state.trim_end()].map(or_dash).to_vec()
        };
        let rows: Vec<_> = source.values.iter().map(|value| row(&value.key, values::shown(value))).collect();
        if rows.is_empty() { vec![row("", "")] } else { rows }
    };
    let rows: Vec<Vec<String>> = view.desired.iter().flat_map(rows).collect();
    if rows.is_empty() {
        String::new()
    } else {
        table(&["PARAMETER", "DESIRED", "REPORTED", "PRESET", "STATE"], rows)
    }
}

/// Returns the table of a device's history, and then its problems with their remedies. `details` is the device as JSON.
pub(super) fn history(details: &Value) -> String {
    let events = |key: &str| details[key].as_array().into_iter().flatten();
    let text = |event: &Value, key: &str| or_dash(event[key].as_str().unwrap_or_default());
    let row = |event: &Value| {
        let [last, kind, source, edge, cause] =
            ["last", "event", "source", "edge", "cause"].map(|key| text(event, key));
        vec![last, event["count"].to_string(), kind, source, edge, cause]
    };
    let rows: Vec<Vec<String>> = events("history").map(row).collect();
    if rows.is_empty() {
        return String::new();
    }
    let problem = |event: &Value| {
        let rows = ["cause", "remedy"].map(|key| vec![key.to_owned(), text(event, key)]);
        table(&["problem", &text(event, "event")], rows.to_vec())
    };
    table(&["LAST TIME", "COUNT", "EVENT", "FROM", "EDGE", "CAUSE"], rows)
        + &events("problems").map(problem).collect::<String>()
}
