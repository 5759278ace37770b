//! Requests that import devices, or change one device.

use super::{DevicesApi, Failure, Outcome, bad, json, query::Query};
use banyan_client::internal::can_keep_block;
use banyan_model::internal::Reason;
use banyan_proto::v1::{self, DeviceValue, LoginKind, PutMode, RegistryStatus};
use banyan_registry::{
    apply::is_change,
    device::has_credentials,
    import::{self, NewDevice, Options},
    secret_values, secrets, values,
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
    /// An empty text removes the certificate, and likewise the token.
    certificate: Option<String>,
    token: Option<String>,
    labels: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Rotation {
    password: String,
    key_hex: String,
    now: bool,
}

impl DevicesApi {
    pub(super) async fn import(&self, file: &[u8], mut query: Query) -> Outcome {
        let mut options = Options::default();
        options.protocol = query.one("protocol", str::parse)?;
        options.labels = query.parsed("label", values::parse)?;
        options.columns = query.parsed("column", values::parse)?;
        options.encoding = query.one("encoding", import::parse_encoding)?;
        options.hash = query.one("hash", str::parse)?;
        options.enrolls = query.flag("enroll")?;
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
        let existing = self.registry.device(name).await?.and_then(|view| view.record);
        if device.protocol.is_none() && existing.is_none() {
            return Err(bad("protocol: missing; a new device needs one, such as \"mqtt\""));
        }
        let known = existing.as_ref().and_then(|record| record.logins.clone()).unwrap_or_default();
        for (kind, given, known) in [
            (LoginKind::Certificate, &certificate, known.certificate),
            (LoginKind::Token, &token, known.token),
        ] {
            device.removed_logins.extend((given.as_deref() == Some("") && !known.is_empty()).then_some(kind));
        }
        let token = secrets::new_token_login(&token.unwrap_or_default()).map_err(bad)?;
        device.logins = v1::DeviceLogins {
            user,
            certificate: certificate.unwrap_or_default(),
            token,
            ..Default::default()
        };
        device.secret = secrets::parse(&password, &key_hex).map_err(bad)?;
        device.labels = labels.into_iter().map(|(key, value)| values::value(key, value)).collect();
        // A repeated request must not replace the secret that the first one has generated.
        let needs_secret = existing.as_ref().is_none_or(|record| {
            device.protocol.is_some()
                && !record.is_blocked
                && record.contact_ms == 0
                && !has_credentials(record)
        });
        let generated =
            (needs_secret && device.lacks_credentials()).then(secrets::generate).transpose().map_err(bad)?;
        device.secret = device.secret.or(generated.clone());
        let has_none = device.lacks_credentials() && !existing.as_ref().is_some_and(has_credentials);
        let warning = (has_none && device.protocol.is_some()).then(|| {
            format!(
                "the registry has no credential for {name}, and none was generated, because the device is blocked or has used one \
                 from elsewhere; send a password, or POST devices/{name}/rotate"
            )
        });
        let is_blocked = existing.is_some_and(|record| record.is_blocked);
        device.keeps_block = device.secret.is_some() && (is_blocked || can_keep_block(&self.registry));
        Ok(response(name, &self.registry.add(device).await?, generated, Vec::from_iter(warning)))
    }

    pub(super) async fn set(&self, name: &str, body: &[u8]) -> Outcome {
        let edit = edit(body)?;
        let warnings = secret_values::unencrypted(&edit.set);
        Ok(response(name, &self.registry.set(name, edit).await?, None, warnings))
    }

    pub(super) async fn rotate(&self, name: &str, body: &[u8]) -> Outcome {
        let Rotation { password, key_hex, now } = parse(body)?;
        let given = secrets::parse(&password, &key_hex).map_err(bad)?;
        let secret = given.clone().map_or_else(secrets::generate, Ok).map_err(bad)?;
        let result = self.registry.rotate(name, secret.clone(), now).await?;
        Ok(response(name, &result, given.is_none().then_some(secret), Vec::new()))
    }
}

/// Reads a JSON object in which null removes a key.
pub(super) fn edit(body: &[u8]) -> Result<v1::EditValues, Failure> {
    edit_of(parse(body)?)
}

pub(super) fn edit_of(members: BTreeMap<String, Option<Box<RawValue>>>) -> Result<v1::EditValues, Failure> {
    let mut edit = v1::EditValues::default();
    for (key, json) in members {
        match json {
            Some(json) => edit.set.push(value(key, &json)?),
            None => edit.removed.push(key),
        }
    }
    Ok(edit)
}

/// Reads a value, which is a secret if it has the form `{"$secret": VALUE}`.
pub(super) fn value(key: String, json: &RawValue) -> Result<DeviceValue, Failure> {
    let text = |json: &RawValue| {
        serde_json::from_str::<String>(json.get()).unwrap_or_else(|_| json.get().to_owned())
    };
    let members = serde_json::from_str::<BTreeMap<String, &RawValue>>(json.get()).unwrap_or_default();
    match members.get("$secret") {
        None => Ok(values::value(key, text(json))),
        Some(secret) if members.len() == 1 && secret.get() != "null" => {
            Ok(secret_values::explicit(values::value(key, text(secret))))
        }
        Some(_) => Err(bad(format!("{key}: $secret must have a value, and be the only member"))),
    }
}

/// Reads a JSON body, which may be empty.
pub(super) fn parse<T: DeserializeOwned + Default>(body: &[u8]) -> Result<T, Failure> {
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
    Ok(response(name, result, None, Vec::new()))
}

pub(super) fn response(
    name: &str,
    result: &v1::RegistryResult,
    generated: Option<v1::DeviceSecret>,
    warnings: Vec<String>,
) -> banyan_http::Response {
    let mut document = json!({ "name": name, "changed": is_change(result) });
    if !result.protocol.is_empty() {
        document["blocked"] = result.is_blocked.into();
    }
    if let Some(secret) = generated {
        document["password"] = Value::String(secret.password);
    }
    if !warnings.is_empty() {
        document["warnings"] = warnings.into();
    }
    let mut response = json(&document);
    if result.status() == RegistryStatus::Created {
        *response.status_mut() = http::StatusCode::CREATED;
    }
    response
}
