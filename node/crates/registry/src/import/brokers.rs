//! Reads the logins of other MQTT brokers: Mosquitto's `password_file`, and the JSON file that EMQX imports. The CSV file of
//! EMQX is an ordinary table.

use super::{DeviceFile, NewDevice, Options, RejectedLine};
use crate::{Protocol, password_hash::PasswordHash, secrets, values};
use serde::Deserialize;
use serde_json::value::RawValue;

/// The label of the users that EMQX exempts from authorization.
pub(super) const SUPERUSER: &str = "is_superuser";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct User {
    user_id: String,
    #[serde(default)]
    password: String,
    #[serde(default)]
    password_hash: String,
    #[serde(default)]
    salt: String,
    #[serde(default)]
    is_superuser: bool,
}

/// Returns the numbered lines that are neither empty nor comments.
fn entries(text: &str) -> impl Iterator<Item = (u64, &str)> {
    (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

pub(super) fn is_password_file(text: &str) -> bool {
    entries(text)
        .next()
        .and_then(|(_, line)| line.split_once(':'))
        .is_some_and(|(_, hash)| PasswordHash::is_hash(hash))
}

pub(super) fn is_user_list(text: &str) -> bool {
    text.trim_start().strip_prefix('[').is_some_and(|rest| rest.trim_start().starts_with('{'))
}

pub(super) fn read_password_file(text: &str, options: &Options, file: &mut DeviceFile) {
    for (line, text) in entries(text) {
        match text.split_once(':').filter(|(_, hash)| PasswordHash::is_hash(hash)) {
            Some((user, hash)) => add(file, options, (line, user), |device| {
                secrets::parse_imported(("", ""), (hash, "", None)).map(|secret| device.secret = secret)
            }),
            None => {
                let reason =
                    "expected a user, a colon and a hash; mosquitto_passwd -U hashes plain passwords";
                file.rejected.push(RejectedLine { line, name: String::new(), reason: reason.to_owned() });
            }
        }
    }
    file.notes.push("the file is a password file of Mosquitto".to_owned());
}

pub(super) fn read_user_list(text: &str, options: &Options, file: &mut DeviceFile) -> Result<(), String> {
    // The parser's messages quote values, which may be secrets.
    let users: Vec<&RawValue> =
        serde_json::from_str(text).map_err(|error| format!("line {}: not valid JSON", error.line()))?;
    let mut line = 1;
    let mut counted = 0;
    for user in users {
        let offset = user.get().as_ptr().addr() - text.as_ptr().addr();
        line += text[counted..offset].matches('\n').count() as u64;
        counted = offset;
        let Ok(User { user_id, password, password_hash, salt, is_superuser }) =
            serde_json::from_str(user.get())
        else {
            let reason = "expected user_id, and only password, password_hash, salt and is_superuser";
            file.rejected.push(RejectedLine { line, name: String::new(), reason: reason.to_owned() });
            continue;
        };
        add(file, options, (line, &user_id), |device| {
            device.labels.extend(is_superuser.then(|| values::value(SUPERUSER, "true")));
            let secret = secrets::parse_imported((&password, ""), (&password_hash, &salt, options.hash))?;
            device.secret = Some(secret.ok_or("the user has neither password nor password_hash")?);
            Ok(())
        });
    }
    file.notes.push("the file is a list of EMQX users".to_owned());
    Ok(())
}

fn add(
    file: &mut DeviceFile,
    options: &Options,
    (line, user): (u64, &str),
    fill: impl FnOnce(&mut NewDevice) -> Result<(), String>,
) {
    let protocol = options.protocol.or(Some(Protocol::Mqtt));
    let mut device = NewDevice { line, protocol, ..NewDevice::named(user) };
    match fill(&mut device).and_then(|()| device.complete(options)) {
        Ok(()) => file.devices.push(device),
        Err(reason) => file.rejected.push(device.rejected(reason)),
    }
}

#[cfg(test)]
mod tests;
