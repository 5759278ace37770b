//! Describes the operator's endpoints for MQTT clients (docs/live-clients.md).

use super::{paths::with_error_responses, schemas::reference};
use serde_json::{Map, Value as Json, json};

/// A query parameter, as (name, schema type, description).
type Parameter = (&'static str, &'static str, &'static str);

const CLIENT_ID: Parameter = ("client-id", "string", "Selects the clients with this client ID.");
const DEVICE: Parameter = ("device", "string", "Selects the clients of this device, application or user.");
const SESSION: Parameter = ("session", "string", "Selects the client with this session.");
const AFTER: Parameter = ("after", "string", "The cursor in next of the previous page.");
const LIMIT: Parameter =
    ("limit", "integer", "The maximum number of results, from 1 to 1,000. The default is 100.");
const DETAILS: Parameter =
    ("details", "boolean", "Lists the subscriptions, and counts the stored part of a backlog.");
const DELETE: Parameter =
    ("delete-session", "boolean", "Deletes the persistent session, also if it is offline.");
const SECONDS: Parameter =
    ("seconds", "integer", "The duration of the trace, from 1 to 60. The default is 10.");

pub(super) fn paths() -> Map<String, Json> {
    let listing = &[CLIENT_ID, DEVICE, SESSION, DETAILS, AFTER, LIMIT][..];
    let groups = &[AFTER, LIMIT][..];
    let disconnect = &[CLIENT_ID, DEVICE, SESSION, DELETE][..];
    let trace = &[CLIENT_ID, DEVICE, SESSION, SECONDS, LIMIT][..];
    let operations = [
        ("get", "clients", "listMqttClients", "List the connected MQTT clients", listing, "MqttClientPage"),
        ("get", "sessions", "listMqttSessions", "List the offline MQTT sessions", listing, "MqttSessionPage"),
        (
            "get",
            "shared-subscriptions",
            "listMqttGroups",
            "List the shared subscriptions",
            groups,
            "MqttGroupPage",
        ),
        (
            "post",
            "disconnect",
            "disconnectMqttClient",
            "Disconnect one MQTT client",
            disconnect,
            "MqttDisconnection",
        ),
        ("post", "trace", "traceMqttClient", "Record the packets of an MQTT client", trace, "MqttTrace"),
    ];
    let parameter = |(name, of, meaning): &Parameter| json!({"name": name, "in": "query", "description": meaning, "schema": {"type": of}});
    let path = |(method, name, id, summary, parameters, schema): (
        &str,
        &str,
        &str,
        &str,
        &[Parameter],
        &str,
    )| {
        let content = json!({"application/json": {"schema": reference(schema)}});
        let mut operation = json!({
            "operationId": id,
            "tags": ["fleet"],
            "summary": summary,
            "description": "Only the SCL's own entity (sclBase) may use this operation.",
            "parameters": parameters.iter().map(parameter).collect::<Json>(),
            "responses": with_error_responses("200", json!({"description": "The request succeeded.", "content": content})),
        });
        let responses = operation["responses"].as_object_mut().expect("responses");
        responses.retain(|status, _| !matches!(status.as_str(), "304" | "405"));
        (format!("/mqtt/{name}"), json!({method: operation}))
    };
    operations.into_iter().map(path).collect()
}

pub(super) fn schemas() -> Vec<(&'static str, Json)> {
    let subscriptions = [("subscriptions", array(reference("MqttSubscription")))];
    let with_details = |mut schema: Json| {
        schema["properties"]
            .as_object_mut()
            .expect("properties")
            .extend(subscriptions.clone().map(|(name, list)| (name.to_owned(), list)));
        schema
    };
    let unresponsive = || {
        let mut list = array(json!({"type": "string"}));
        list["description"] = json!("The nodes, edges and shards that the result does not cover.");
        ("unresponsive", list)
    };
    let page = |name, row| {
        let next = json!({"anyOf": [{"type": "string"}, {"type": "null"}]});
        object("", "", "", [(name, array(reference(row))), ("next", next), unresponsive()])
    };
    let client = object(
        "client_id user device entity session address edge version connected",
        "keep_alive_seconds subscription_count in_flight in_flight_max backlog",
        "persistent backlog_exact",
        [],
    );
    let session =
        object("client_id owner session disconnected expires", "subscription_count in_flight", "", []);
    let members = [("members", array(object("client_id", "in_flight", "", [])))];
    let packets = ("packets", array(object("at edge client_id address direction text", "", "", [])));
    vec![
        ("MqttClient", with_details(client)),
        ("MqttClientPage", page("clients", "MqttClient")),
        ("MqttSession", with_details(session)),
        ("MqttSessionPage", page("sessions", "MqttSession")),
        ("MqttSubscription", object("filter", "qos", "", [])),
        (
            "MqttGroup",
            object("owner filter", "member_count in_flight backlog lag_ms", "backlog_exact", members),
        ),
        ("MqttGroupPage", page("groups", "MqttGroup")),
        ("MqttDisconnection", object("session", "", "disconnected session_deleted", [unresponsive()])),
        ("MqttTrace", object("", "dropped", "", [packets, unresponsive()])),
    ]
}

/// Returns the schema of an object that has all these properties. Spaces separate the names.
fn object<const N: usize>(strings: &str, integers: &str, booleans: &str, others: [(&str, Json); N]) -> Json {
    let mut properties: Map<String, Json> =
        others.into_iter().map(|(name, schema)| (name.to_owned(), schema)).collect();
    for (names, of) in [(strings, "string"), (integers, "integer"), (booleans, "boolean")] {
        properties.extend(names.split_whitespace().map(|name| (name.to_owned(), json!({"type": of}))));
    }
    json!({"type": "object", "required": properties.keys().collect::<Vec<_>>(), "properties": properties})
}

fn array(items: Json) -> Json {
    json!({"type": "array", "items": items})
}
