//! Reads the `[[credentials]]` and `[[coap.keys]]` of an edge, to move them into the registry.

use super::{DeviceFile, NewDevice, Options, RejectedLine};
use crate::{Protocol, device, secrets};
use banyan_model::{Path, Scl};
use data_encoding::HEXLOWER;
use serde::Deserialize;
use std::collections::BTreeMap;
use toml::Spanned;

#[derive(Default, Deserialize)]
#[serde(default)]
struct File {
    credentials: Vec<Spanned<Entry>>,
    coap: Coap,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Coap {
    keys: Vec<Spanned<Entry>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Entry {
    #[serde(alias = "identity")]
    user: String,
    identity_hex: String,
    password: String,
    token: String,
    certificate: String,
    key: String,
    key_hex: String,
    entity: String,
}

/// The entries of one entity, joined.
struct Joined {
    line: u64,
    entry: Entry,
}

pub(super) fn is_credentials_file(text: &str) -> bool {
    text.lines()
        .any(|line| ["[[credentials]]", "[[coap.keys]]"].iter().any(|table| line.trim().starts_with(table)))
}

pub(super) fn read(text: &str, options: &Options, scl: &Scl, file: &mut DeviceFile) -> Result<(), String> {
    let line_starts: Vec<usize> = text.match_indices('\n').map(|(at, _)| at + 1).collect();
    let line_of = |offset: usize| line_starts.partition_point(|start| *start <= offset) as u64 + 1;
    // The parser's message quotes the line, which may contain a secret.
    let File { credentials, coap } = toml::from_str(text).map_err(|error| {
        format!("line {}: not a valid credentials file", line_of(error.span().map_or(0, |span| span.start)))
    })?;
    let mut entities: BTreeMap<Path, Joined> = BTreeMap::new();
    for entry in credentials.into_iter().chain(coap.keys) {
        let line = line_of(entry.span().start);
        let entry = entry.into_inner();
        let name = entry.entity.clone();
        let joined = path_of(&entry, scl).and_then(|path| {
            entities.entry(path).or_insert(Joined { line, entry: Entry::default() }).entry.add(entry)
        });
        if let Err(why) = joined {
            file.rejected.push(RejectedLine {
                line,
                name,
                reason: format!("{why}; keep this entry in the file"),
            });
        }
    }
    for (path, Joined { line, entry }) in entities {
        let mut device = NewDevice { line, ..NewDevice::named(path.name().unwrap_or_default()) };
        let is_managed = path.segments()[0] == "scls";
        let usual = match (is_managed, entry.key_hex.is_empty()) {
            (true, true) => Protocol::Tr069,
            (true, false) => Protocol::Lwm2m,
            (false, true) => Protocol::Mqtt,
            (false, false) => Protocol::Coap,
        };
        device.protocol =
            Some(options.protocol.filter(|given| given.is_managed() == is_managed).unwrap_or(usual));
        match entry.fill(&mut device).and_then(|()| device.complete(options)) {
            Ok(()) => file.devices.push(device),
            Err(why) => file.rejected.push(device.rejected(why)),
        }
    }
    file.notes.push("the file is a credentials file".to_owned());
    Ok(())
}

fn path_of(entry: &Entry, scl: &Scl) -> Result<Path, String> {
    let digits = entry.certificate.replace(':', "");
    if entry.certificate.contains('*')
        || digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
    {
        return Err("the registry knows a certificate only by its whole commonName".to_owned());
    }
    let path = scl.local_path(&scl.entity(&entry.entity).0).filter(|path| device::name_at(path).is_some());
    path.ok_or_else(|| "the entity is not an application or an scl of this SCL".to_owned())
}

impl Entry {
    /// Adds another entry of the same entity.
    fn add(&mut self, other: Entry) -> Result<(), String> {
        let key_hex =
            if other.key.is_empty() { other.key_hex } else { HEXLOWER.encode(other.key.as_bytes()) };
        let fields = [
            (&mut self.user, secrets::parse_user(&other.user, &other.identity_hex)?),
            (&mut self.password, other.password),
            (&mut self.token, other.token),
            (&mut self.certificate, other.certificate),
            (&mut self.key_hex, key_hex),
        ];
        if fields.iter().any(|(known, new)| !known.is_empty() && !new.is_empty() && *known != new) {
            return Err("a device has only one user, password, key, token and certificate".to_owned());
        }
        fields.into_iter().filter(|(_, new)| !new.is_empty()).for_each(|(known, new)| *known = new);
        Ok(())
    }

    fn fill(self, device: &mut NewDevice) -> Result<(), String> {
        device.logins.token = secrets::new_token_login(&self.token)?;
        (device.logins.user, device.logins.certificate) = (self.user, self.certificate);
        device.secret = secrets::parse(&self.password, &self.key_hex)?;
        Ok(())
    }
}
