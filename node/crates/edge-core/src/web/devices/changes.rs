//! Requests that change devices and presets.

use super::{DevicesApi, Failure, Outcome, bad, json, query::Query};
use banyan_model::internal::Reason;
use banyan_proto::v1::{self, DeviceValue, PutMode, RegistryStatus};
use banyan_registry::{
    apply::is_change,
    import::{self, NewDevice, Options},
    secrets, values,
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json, value::RawValue};
use std::collections::BTreeMap;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Device {
    protocol: Option<String>,
    user: String,
    password: String,
    key_hex: String,
    certificate: String,
    token: String,
    labels: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Rotation {
    password: String,
    key_hex: String,
    now: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Preset {
    #[serde(rename = "where")]
    conditions: Vec<String>,
    percent: Option<u32>,
    values: BTreeMap<String, Box<RawValue>>,
}

impl DevicesApi {
    pub(super) async fn import(&self, file: &[u8], mut query: Query) -> Outcome {
        let mut options = Options::default();
        options.protocol = query.one("protocol", str::parse)?;
        options.labels = query.parsed("label", values::parse)?;
        options.columns = query.parsed("column", values::parse)?;
        options.encoding = query.one("encoding", import::parse_encoding)?;
        options.hash = query.one("hash", str::parse)?;
        let mode = if query.flag("rotate")? { PutMode::ImportRotating } else { PutMode::Import };
        let is_dry_run = query.flag("dry-run")?;
        query.finish()?;
        let file = import::read(file, &options, &self.scl).map_err(bad)?;
        let summary = self.registry.import(file, "", (mode, is_dry_run), drop).await?;
        let mut response = json(&summary.to_json());
        if summary.rejected.iter().any(|line| Reason::DiskFull.matches(&line.reason)) {
            *response.status_mut() = http::StatusCode::SERVICE_UNAVAILABLE;
        } else if !summary.rejected.is_empty() {
            // The other lines are stored, but a client that checks only the status must notice.
            *response.status_mut() = http::StatusCode::UNPROCESSABLE_ENTITY;
        }
        Ok(response)
    }

    pub(super) async fn add(&self, name: &str, body: &[u8]) -> Outcome {
        let Device { protocol, user, password, key_hex, certificate, token, labels } = parse(body)?;
        let mut device = NewDevice::named(name);
        device.protocol = protocol.map(|name| name.parse().map_err(bad)).transpose()?;
        if device.protocol.is_none() && self.registry.device(name).await?.is_none() {
            return Err(bad("protocol: missing; a new device needs one, such as \"mqtt\""));
        }
        device.logins =
            v1::DeviceLogins { user, certificate, token: secrets::new_token_login(&token).map_err(bad)? };
        device.secret = secrets::parse(&password, &key_hex).map_err(bad)?;
        device.labels = labels.into_iter().map(|(key, value)| values::value(key, value)).collect();
        let generated = device.lacks_credentials().then(secrets::generate).transpose().map_err(bad)?;
        device.secret = device.secret.or(generated.clone());
        Ok(with_secret(name, &self.registry.add(device).await?, generated))
    }

    pub(super) async fn rotate(&self, name: &str, body: &[u8]) -> Outcome {
        let Rotation { password, key_hex, now } = parse(body)?;
        let given = secrets::parse(&password, &key_hex).map_err(bad)?;
        let secret = given.clone().map_or_else(secrets::generate, Ok).map_err(bad)?;
        let result = self.registry.rotate(name, secret.clone(), now).await?;
        Ok(with_secret(name, &result, given.is_none().then_some(secret)))
    }

    pub(super) async fn put_preset(&self, name: &str, body: &[u8]) -> Outcome {
        let Preset { conditions, percent, values } = parse(body)?;
        let values = values.into_iter().map(|(key, json)| value(key, &json)).collect();
        let preset =
            v1::Preset { name: name.to_owned(), conditions, percent: percent.unwrap_or(100), values };
        done(name, &self.registry.put_preset(preset).await?)
    }
}

/// Reads a JSON object in which null removes a key.
pub(super) fn edit(body: &[u8]) -> Result<v1::EditValues, Failure> {
    let mut edit = v1::EditValues::default();
    for (key, json) in parse::<BTreeMap<String, Option<Box<RawValue>>>>(body)? {
        match json {
            Some(json) => edit.set.push(value(key, &json)),
            None => edit.removed.push(key),
        }
    }
    Ok(edit)
}

fn value(key: String, json: &RawValue) -> DeviceValue {
    values::value(key, serde_json::from_str::<String>(json.get()).unwrap_or_else(|_| json.get().to_owned()))
}

/// Reads a JSON body, which may be empty.
fn parse<T: DeserializeOwned + Default>(body: &[u8]) -> Result<T, Failure> {
    if body.trim_ascii().is_empty() {
        return Ok(T::default());
    }
    serde_json::from_slice(body).map_err(|error| match error.to_string() {
        why if why.starts_with("unknown field") => bad(format!("body: {why}")),
        // Other messages quote the value, which may be a secret.
        _ => bad(format!(
            "body: invalid JSON or a wrong type at line {}, column {}",
            error.line(),
            error.column()
        )),
    })
}

pub(super) fn done(name: &str, result: &v1::RegistryResult) -> Outcome {
    Ok(with_secret(name, result, None))
}

fn with_secret(
    name: &str,
    result: &v1::RegistryResult,
    generated: Option<v1::DeviceSecret>,
) -> banyan_http::Response {
    let mut document = json!({ "name": name, "changed": is_change(result) });
    if !result.protocol.is_empty() {
        document["blocked"] = result.is_blocked.into();
    }
    if let Some(secret) = generated {
        document["password"] = Value::String(secret.password);
    }
    let mut response = json(&document);
    if result.status() == RegistryStatus::Created {
        *response.status_mut() = http::StatusCode::CREATED;
    }
    response
}
