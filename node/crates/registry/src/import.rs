//! Device files: tables as factories and spreadsheets save them, the credentials file of an edge, and the logins of other
//! brokers.
//!
//! A fault in one line rejects only that line. No message quotes a cell that could be a secret.

mod brokers;
mod columns;
mod credentials;
mod table;

#[cfg(test)]
mod tests;

use crate::{Protocol, device, password_hash::Scheme, secrets, values};
use banyan_codec::internal::{EncodedText, Evidence};
use banyan_model::Scl;
use banyan_proto::v1::{self, DeviceValue};
use encoding_rs::UTF_8;
use serde_json::json;
use std::collections::{BTreeMap, HashMap, HashSet};

pub use encoding_rs::Encoding;

const ENCODING_REMEDY: &str = "save the file as UTF-8, or name its encoding, as in --encoding windows-1251 \
                               (over HTTP: ?encoding=windows-1251)";

/// What the file itself does not say.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// The protocol of the devices that have none in the file.
    pub protocol: Option<Protocol>,
    /// Labels for the devices that have no other value in the file.
    pub labels: Vec<DeviceValue>,
    /// Column headings, each with the field that the column holds.
    pub columns: Vec<DeviceValue>,
    /// The text encoding of a file without a byte order mark.
    pub encoding: Option<&'static Encoding>,
    /// The scheme of the password hashes that do not name their own.
    pub hash: Option<Scheme>,
    /// True if the user and the password are the vendor's common login, with which TR-069 devices enroll.
    pub enrolls: bool,
}

/// Parses the value of [`Options::encoding`].
///
/// # Errors
/// No encoding has this name.
pub fn parse_encoding(name: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label_no_replacement(name.as_bytes())
        .ok_or_else(|| format!("invalid encoding {name:?}; expected a name such as windows-1251"))
}

/// The content of a device file.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct DeviceFile {
    /// The valid lines.
    pub devices: Vec<NewDevice>,
    /// The other lines, in order.
    pub rejected: Vec<RejectedLine>,
    /// How the file was understood.
    pub notes: Vec<String>,
}

/// A device to add.
#[derive(Clone, PartialEq, Debug, Default)]
#[non_exhaustive]
pub struct NewDevice {
    /// The line in the file, counted from 1.
    pub line: u64,
    /// The device's name.
    pub name: String,
    /// The protocol; `None` keeps that of an existing device.
    pub protocol: Option<Protocol>,
    /// The user, the certificate's commonName and the token's digest.
    pub logins: v1::DeviceLogins,
    /// The password and the key.
    pub secret: Option<v1::DeviceSecret>,
    /// The common password with which the device enrolls, instead of `secret`.
    pub enrollment: Option<v1::DeviceSecret>,
    /// The key with which an LwM2M device can only bootstrap.
    pub bootstrap_key: Option<v1::DeviceSecret>,
    /// The secrets that templates use.
    pub secret_values: Vec<DeviceValue>,
    /// The labels.
    pub labels: Vec<DeviceValue>,
    /// The facts that are known before the device reports them.
    pub facts: Vec<DeviceValue>,
    /// True if a blocked device stays blocked although it gets a new secret.
    pub keeps_block: bool,
    /// The certificate or the token, if the device must no longer have it.
    pub removed_logins: Vec<v1::LoginKind>,
}

/// A line that was not imported.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct RejectedLine {
    /// The line in the file, counted from 1.
    pub line: u64,
    /// The device's name; empty if the line is too damaged to tell the name from a secret.
    pub name: String,
    /// The cause and the remedy.
    pub reason: String,
}

/// The outcome of an import.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Summary {
    /// Number of new devices.
    pub added: u64,
    /// Number of devices with new labels or credentials.
    pub changed: u64,
    /// Number of devices that the import has not changed.
    pub unchanged: u64,
    /// Number of devices, changed or not, that keep other facts than those in the file.
    pub ignored_facts: u64,
    /// The lines that were not imported, in order.
    pub rejected: Vec<RejectedLine>,
    /// The new devices whose application or scl already existed. They have taken over its data.
    pub existing: Vec<String>,
    /// How the file was understood, and what needs attention.
    pub notes: Vec<String>,
}

impl Summary {
    /// Returns the outcome as `banyan ctl` and the HTTP API show it.
    pub fn to_json(&self) -> serde_json::Value {
        let line = |RejectedLine { line, name, reason }: &RejectedLine| json!({ "line": line, "name": name, "reason": reason });
        let Summary { added, changed, unchanged, ignored_facts, existing, notes, .. } = self;
        let rejected: Vec<_> = self.rejected.iter().map(line).collect();
        json!({
            "added": added, "changed": changed, "unchanged": unchanged, "ignored_facts": ignored_facts, "rejected": rejected,
            "existing": existing, "notes": notes,
        })
    }
}

impl NewDevice {
    /// Creates a device without credentials.
    pub fn named(name: impl Into<String>) -> NewDevice {
        NewDevice { name: name.into(), ..NewDevice::default() }
    }

    /// Returns true if the device has nothing to authenticate with.
    pub fn lacks_credentials(&self) -> bool {
        self.secret.is_none()
            && self.enrollment.is_none()
            && self.bootstrap_key.is_none()
            && self.logins.certificate.is_empty()
            && self.logins.token.is_empty()
    }

    /// Returns true if the device's secret is the hash of a password.
    pub fn has_hash(&self) -> bool {
        self.secret.as_ref().is_some_and(|secret| !secret.hash.is_empty())
    }

    /// Returns the operation that stores the device.
    pub fn operation(&self, mode: v1::PutMode) -> v1::RegistryOperation {
        let put = v1::PutDevice {
            protocol: self.protocol.map(Protocol::name).unwrap_or_default().to_owned(),
            logins: Some(self.logins.clone()),
            secret: self.secret.clone().map(secrets::plain),
            labels: self.labels.clone(),
            facts: self.facts.clone(),
            mode: mode.into(),
            secrets: self.secret_values.clone(),
            enrollment: self.enrollment.clone().map(secrets::plain),
            bootstrap: self
                .bootstrap_key
                .clone()
                .map(|key| v1::BootstrapKey { key: Some(secrets::plain(key)), generated: None }),
            keeps_block: self.keeps_block,
            removed_logins: self.removed_logins.iter().map(|kind| (*kind).into()).collect(),
            ..v1::PutDevice::default()
        };
        v1::RegistryOperation {
            name: self.name.clone(),
            kind: Some(v1::registry_operation::Kind::Put(Box::new(put))),
        }
    }

    /// Returns the device's line as a rejected one.
    pub fn rejected(&self, reason: impl Into<String>) -> RejectedLine {
        RejectedLine { line: self.line, name: self.name.clone(), reason: reason.into() }
    }

    /// Checks what the cluster would reject, and adds the labels that apply to the whole file.
    fn complete(&mut self, options: &Options) -> Result<(), String> {
        device::check_name(&self.name)?;
        device::check_login("user", &self.logins.user)?;
        device::check_login("certificate", &self.logins.certificate)?;
        if self.has_hash() && self.protocol == Some(Protocol::OmaDm) {
            return Err(
                "an OMA DM server authenticates itself with the password, so it cannot use a hash".to_owned()
            );
        }
        if self.has_hash() && self.protocol.is_some_and(Protocol::uses_key) {
            return Err(
                "DTLS needs the key itself, so a password hash cannot be used with this protocol".to_owned()
            );
        }
        device::check_login("bootstrap identity", &self.logins.bootstrap)?;
        if self.logins.bootstrap.is_empty() != self.bootstrap_key.is_none() {
            return Err("the bootstrap identity and the bootstrap key must be given together".to_owned());
        }
        if options.enrolls {
            self.enroll()?;
        }
        for label in &options.labels {
            let label = values::label(label.clone())?;
            if values::get(&self.labels, &label.key).is_none() {
                values::set(&mut self.labels, label);
            }
        }
        Ok(())
    }

    /// Turns the user and the password into the common login, which is valid only with the device's serial number.
    fn enroll(&mut self) -> Result<(), String> {
        if self.protocol != Some(Protocol::Tr069)
            || self.logins.user.is_empty()
            || self.secret.is_none()
            || self.has_hash()
        {
            return Err("--enroll needs the protocol tr069, and the common login in the columns `user` and `password`".to_owned());
        }
        let serial = values::get(&self.facts, "serial")
            .ok_or("--enroll needs the serial number in the column `serial`")?;
        self.logins.enrollment = device::enrollment_login(&std::mem::take(&mut self.logins.user), serial);
        self.enrollment = self.secret.take();
        device::check_login("user with the serial number", &self.logins.enrollment)
    }
}

/// Reads a device file.
///
/// # Errors
/// The reason why no line of the file can be read, with the remedy.
pub fn read(bytes: &[u8], options: &Options, scl: &Scl) -> Result<DeviceFile, String> {
    let common_labels = options.labels.iter().cloned().map(values::label).collect::<Result<Vec<_>, _>>()?;
    let encoded = EncodedText::of_file(bytes, options.encoding, || None);
    let text = decode(encoded)?;
    let mut file = DeviceFile::default();
    let outcome = if credentials::is_credentials_file(&text) {
        credentials::read(&text, options, scl, &mut file)
    } else if brokers::is_password_file(&text) {
        brokers::read_password_file(&text, options, &mut file);
        Ok(())
    } else if brokers::is_user_list(&text) {
        brokers::read_user_list(&text, options, &mut file)
    } else {
        table::read(&text, options, &mut file)
    };
    let is_superuser = |device: &NewDevice| {
        matches!(values::get(&device.labels, brokers::SUPERUSER), Some("true" | "TRUE" | "1"))
    };
    if file.devices.iter().any(is_superuser) {
        let note = "is_superuser is only a label; give these users their topics in the ACL of their space";
        file.notes.push(note.to_owned());
    }
    // Titles and ignored columns are not stored, so their encoding does not matter.
    let is_certain =
        |one: &DeviceValue| one.key.is_ascii() && one.value.is_ascii() || common_labels.contains(one);
    let stored = file.devices.iter().flat_map(|device| device.labels.iter().chain(&device.facts));
    let guessed = examples(stored.filter(|one| encoded.evidence.is_guess() && !is_certain(one)));
    if encoded.evidence == Evidence::Missing {
        let unknown = format!("unknown text encoding; {ENCODING_REMEDY}");
        outcome.map_err(|why| format!("{why}; the file also has an {unknown}"))?;
        if !guessed.is_empty() {
            return Err(unknown);
        }
        file.notes.insert(0, "the encoding is unknown, so only ASCII text is imported".to_owned());
    } else {
        outcome?;
        if !guessed.is_empty() {
            let note =
                format!("check the spelling of {}; if it is wrong, {ENCODING_REMEDY}", guessed.join(", "));
            file.notes.insert(0, note);
        }
        if encoded.encoding != UTF_8 {
            file.notes.insert(0, format!("the encoding is {}", encoded.encoding.name()));
        }
    }
    if encoded.evidence.is_guess() {
        // The encoding is a guess, and a wrong one would lock the device out.
        let is_ascii = |device: &NewDevice| {
            let password =
                device.secret.as_ref().or(device.enrollment.as_ref()).map_or("", |secret| &secret.password);
            [
                &device.name,
                &device.logins.user,
                &device.logins.certificate,
                &device.logins.enrollment,
                &device.logins.bootstrap,
                password,
            ]
            .into_iter()
            .chain(device.secret_values.iter().map(|secret| secret.value.as_str()))
            .all(|text| text.is_ascii())
        };
        file.reject(|device| {
            (!is_ascii(device)).then(|| format!("a name or secret is not ASCII; {ENCODING_REMEDY}"))
        });
    }
    file.reject_duplicates();
    file.rejected.sort_by_key(|rejected| rejected.line);
    if file.devices.is_empty() && file.rejected.is_empty() {
        return Err("the file lists no devices".to_owned());
    }
    Ok(file)
}

/// Quotes the first value in which each character beyond ASCII occurs. If these are correct, so are all others.
fn examples<'a>(values: impl Iterator<Item = &'a DeviceValue>) -> Vec<String> {
    let mut seen = HashSet::new();
    values
        .map(|one| format!("{}={}", one.key, one.value))
        .filter(|text| {
            let before = seen.len();
            seen.extend(text.chars().filter(|character| !character.is_ascii()));
            seen.len() > before
        })
        .map(|text| format!("{text:?}"))
        .collect()
}

fn decode(EncodedText { bytes, encoding, .. }: EncodedText<'_>) -> Result<String, String> {
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xD0\xCF\x11\xE0") {
        return Err("the file is a workbook or a ZIP archive; save the sheet as CSV".to_owned());
    }
    if bytes.starts_with(b"\x1F\x8B") {
        return Err("the file is compressed with gzip; decompress it".to_owned());
    }
    match encoding.decode_without_bom_handling_and_without_replacement(bytes) {
        // Classic Mac OS ends lines with a carriage return, and DOS ends files with Ctrl-Z.
        Some(text) if !text.contains('\0') => {
            Ok(text.trim_end_matches('\u{1a}').replace("\r\n", "\n").replace('\r', "\n"))
        }
        _ => Err("the file is not text, or its encoding is damaged; save it as CSV in UTF-8".to_owned()),
    }
}

impl DeviceFile {
    /// Rejects the devices for which `reason` returns one.
    fn reject(&mut self, mut reason: impl FnMut(&NewDevice) -> Option<String>) {
        self.devices.retain(|device| {
            let rejected = reason(device).map(|reason| device.rejected(reason));
            let is_kept = rejected.is_none();
            self.rejected.extend(rejected);
            is_kept
        });
    }

    /// Drops lines that repeat an earlier one. Lines that contradict each other are all rejected, because nothing tells
    /// which is right.
    fn reject_duplicates(&mut self) {
        // The devices are identified by their indexes, because a line of a JSON file can have several.
        let mut conflicts: BTreeMap<usize, String> = BTreeMap::new();
        let mut repeated = HashSet::new();
        let mut names: HashMap<&str, usize> = HashMap::with_capacity(self.devices.len());
        let mut logins: HashMap<(v1::LoginKind, &str), usize> = HashMap::new();
        let devices = &self.devices;
        let mut conflict = |one: usize, other: usize, what: &str| {
            for (index, other) in [(one, devices[other].line), (other, devices[one].line)] {
                conflicts
                    .entry(index)
                    .or_insert_with(|| format!("line {other} has the same {what}; keep one of them"));
            }
        };
        for (index, device) in devices.iter().enumerate() {
            let first = *names.entry(&device.name).or_insert(index);
            if first != index {
                if devices[first] == (NewDevice { line: devices[first].line, ..device.clone() }) {
                    repeated.insert(index);
                } else {
                    conflict(first, index, "name with other values");
                }
                continue;
            }
            for login in device::logins(&device.name, Some(&device.logins)) {
                let first = *logins.entry(login).or_insert(index);
                if first != index {
                    let what = match login.0 {
                        v1::LoginKind::Enrollment => "serial number",
                        _ => "user, certificate or token",
                    };
                    conflict(first, index, what);
                }
            }
        }
        for ((kind, login), index) in logins {
            if let Some(named) = names
                .get(login)
                .filter(|named| kind == v1::LoginKind::User && devices[**named].secret.is_some())
            {
                conflict(*named, index, "text as its name or user");
            }
        }
        if !repeated.is_empty() {
            self.notes.push(format!("skipped lines that repeat an earlier one: {}", repeated.len()));
        }
        let mut kept = (0..).filter(|index| !repeated.contains(index));
        let mut indexes = 0..;
        self.devices.retain(|_| indexes.next().is_some_and(|index| !repeated.contains(&index)));
        self.reject(|_| conflicts.remove(&kept.next()?));
    }
}
