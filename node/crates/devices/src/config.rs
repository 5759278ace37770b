//! `[devices]`: listeners for TR-069 and OMA DM devices.

use banyan_coap::config::Coap;
use banyan_edge_core::config::{ConfigError, CredentialEntry, SharedConfig};
use banyan_management::{
    lwm2m::Resources,
    mapping::{COMMAND, Mapping, POSITION, POSITION_PARTS, Row},
};
use banyan_model::{ResourceType, tables::Category};
use banyan_net::tls::certificate;
use banyan_program::{error_chain::with_causes, settings_sample};
use documented::DocumentedFields;
use http::{HeaderValue, Uri};
use serde::{Deserialize, Serialize};
use std::{
    collections::HashMap,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Listeners for managed devices. A device authenticates with a credential whose entity is its scl: either `user` and
/// `password`, or a certificate.
#[derive(Clone, Debug, Default, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Devices {
    /// Listener for TR-069 over plain HTTP; usually port 7547. Default: none.
    pub listen: Option<SocketAddr>,
    /// Listener for TR-069 over HTTPS; requires `[tls]`. Default: none.
    pub listen_tls: Option<SocketAddr>,
    /// UDP listener for devices behind NAT, which serves STUN and sends connection requests; usually port 3478.
    /// Default: none.
    pub listen_udp: Option<SocketAddr>,
    /// Also accepts legacy cipher suites (RSA key exchange and CBC) on `listen_tls`. Default false.
    pub old_suites: bool,
    /// Declares that there is no HTTP proxy between the devices and this edge, so that a device that returns no cookie
    /// is identified by its connection. Behind a proxy, it would receive another device's messages. Default false.
    pub direct: bool,
    /// User name for connection requests to devices that keep their own credentials; requires `wake_password`. Default:
    /// the edge gives each device credentials.
    pub wake_user: Option<String>,
    /// Password for `wake_user`.
    #[serde(serialize_with = "settings_sample::hide")]
    pub wake_password: Option<String>,
    /// CSV file that maps additional device parameters to management objects (docs/device-management.md). Default:
    /// none.
    pub mapping: Option<PathBuf>,
    /// Webhook that sends an SMS to devices whose `remTriggerAddr` is a telephone number. Default: none.
    pub wake_hook: Option<String>,
    /// Webhook that returns device positions for locationContainers. Default: none.
    pub location_hook: Option<String>,
    /// Bearer token for both webhooks. Default: none.
    #[serde(serialize_with = "settings_sample::hide")]
    pub hook_token: Option<String>,
}

/// The webhook URLs. They come from the settings, so `egress.reach` does not restrict them.
pub(crate) struct HookAddresses {
    /// Sends an SMS.
    pub(crate) wake: Option<Uri>,
    /// Returns device positions.
    pub(crate) position: Option<Uri>,
    /// Value of `Authorization`.
    pub(crate) authorization: Option<HeaderValue>,
}

/// Device credentials, with the entities that they authenticate.
#[derive(Default)]
pub(crate) struct DeviceLogins {
    /// Passwords and entities by user.
    pub(crate) users: HashMap<String, (String, String)>,
    /// Entities by the SHA-256 of a certificate.
    pub(crate) fingerprints: HashMap<[u8; 32], String>,
    /// Entities by the commonName of a certificate.
    names: HashMap<String, String>,
    /// Prefix, suffix and entity of each commonName pattern. The text between prefix and suffix replaces the `*` in the
    /// entity.
    patterns: Vec<(String, String, String)>,
}

impl DeviceLogins {
    /// Collects the credentials that devices can use.
    pub(crate) fn of(config: &SharedConfig) -> DeviceLogins {
        let further = config.further.iter().flat_map(|further| &further.credentials);
        let mut logins = DeviceLogins::default();
        config.credentials.iter().chain(further).for_each(|entry| logins.add(entry));
        logins
    }

    /// Returns the entity of a device whose certificate has this commonName.
    pub(crate) fn entity_of_name(&self, name: &str) -> Option<String> {
        self.names.get(name).cloned().or_else(|| {
            self.patterns.iter().find_map(|(begin, end, entity)| {
                let rest = name.strip_prefix(begin.as_str())?.strip_suffix(end.as_str())?;
                let is_id = !rest.is_empty() && !rest.contains(['/', '?', '#', '*']);
                is_id.then(|| entity.replacen('*', rest, 1))
            })
        })
    }

    fn add(&mut self, entry: &CredentialEntry) {
        let entity = entry.entity.clone();
        match (&entry.user, &entry.password, &entry.certificate) {
            (Some(user), Some(password), None) => {
                self.users.insert(user.clone(), (password.clone(), entity));
            }
            (None, None, Some(subject)) => match certificate::fingerprint(subject) {
                Some(digest) => drop(self.fingerprints.insert(digest, entity)),
                None => match subject.split_once('*') {
                    Some((begin, end)) => {
                        self.patterns.push((begin.to_owned(), end.to_owned(), entity));
                    }
                    None => drop(self.names.insert(subject.clone(), entity)),
                },
            },
            // Devices cannot authenticate with tokens.
            _ => {}
        }
    }
}

/// Returns the LwM2M resource definitions, including those in the CSV file `coap.resources`.
pub fn read_resources(settings: &Coap) -> Result<Arc<Resources>, ConfigError> {
    let Some(file) = &settings.resources else { return Ok(Arc::default()) };
    read_table(file, |text| Resources::default().with(text)).map(Arc::new)
}

/// Reads and parses a CSV file that the operator provides.
fn read_table<T, E: std::error::Error + 'static>(
    file: &Path,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<T, ConfigError> {
    let bytes = fs::read(file).map_err(|error| wrong_table(file, &error.to_string()))?;
    let text = String::from_utf8(bytes).map_err(|_| wrong_table(file, "the file is not valid UTF-8"))?;
    parse(&text).map_err(|error| wrong_table(file, &with_causes(&error)))
}

fn wrong_table(file: &Path, why: &str) -> ConfigError {
    ConfigError::Parse { file: file.to_owned(), why: format!(" {why}") }
}

impl Devices {
    pub(crate) fn listens(&self) -> bool {
        self.listen.or(self.listen_tls).is_some()
    }

    /// Returns the built-in parameter mapping, extended with the rows of `devices.mapping`.
    pub fn read_mapping(&self) -> Result<Arc<Mapping>, ConfigError> {
        let Some(file) = &self.mapping else { return Ok(Arc::default()) };
        let mapping = read_table(file, |text| Mapping::default().with(text))?;
        for row in mapping.rows().iter().filter(|row| row.kind != COMMAND) {
            let Row { kind, attribute, .. } = row;
            let wrong = |why: String| wrong_table(file, &format!("line {}: {why}", row.line()));
            let is_managed = |resource_type: &ResourceType| {
                matches!(resource_type.def().category, Category::MgmtObject | Category::MgmtParameters)
            };
            let resource_type = ResourceType::from_name(kind).filter(is_managed);
            let has_attribute = match kind.as_str() {
                POSITION => Some(POSITION_PARTS.contains(&attribute.as_str())),
                _ => resource_type.map(|resource_type| resource_type.attribute(attribute).is_some()),
            };
            match has_attribute {
                Some(true) => {}
                Some(false) => return Err(wrong(format!("{kind} has no attribute {attribute}"))),
                None => return Err(wrong(format!("{kind} is not a type of management object"))),
            }
        }
        Ok(Arc::new(mapping))
    }

    pub(crate) fn hooks(&self) -> Result<HookAddresses, ConfigError> {
        let uri = |setting, hook: &Option<String>| match hook.as_ref().map(|hook| hook.parse::<Uri>()) {
            None => Ok(None),
            Some(Ok(uri)) if matches!(uri.scheme_str(), Some("http" | "https")) => Ok(Some(uri)),
            Some(_) => Err(ConfigError::Setting { setting, why: "must be an http:// or https:// URL" }),
        };
        let authorization = self.hook_token.as_ref().map(|token| {
            let mut header = HeaderValue::try_from(format!("Bearer {token}"))?;
            header.set_sensitive(true);
            Ok::<_, http::header::InvalidHeaderValue>(header)
        });
        let why = "contains characters that are not valid in an HTTP header";
        Ok(HookAddresses {
            wake: uri("devices.wake_hook", &self.wake_hook)?,
            position: uri("devices.location_hook", &self.location_hook)?,
            authorization: authorization
                .transpose()
                .map_err(|_| ConfigError::Setting { setting: "devices.hook_token", why })?,
        })
    }

    /// Checks the section, and its consistency with the shared settings.
    pub fn check(&self, config: &SharedConfig) -> Result<(), ConfigError> {
        self.hooks()?;
        let wrong = |setting, why| Err(ConfigError::Setting { setting, why });
        if self.listen_tls.is_some() && config.tls.is_none() {
            return wrong("devices.listen_tls", "requires the [tls] section");
        }
        if self.listen.is_some_and(|address| address.ip().is_unspecified()) && !config.plaintext_anywhere {
            let why = "would serve plain HTTP on all interfaces; specify one address, or set plaintext_anywhere = true";
            return wrong("devices.listen", why);
        }
        if self.listen_udp.is_some() && !self.listens() {
            return wrong("devices.listen_udp", "requires devices.listen or devices.listen_tls");
        }
        if self.wake_user.is_some() != self.wake_password.is_some() {
            return wrong("devices.wake_user", "wake_user and wake_password must be set together");
        }
        let logins = if self.listens() { DeviceLogins::of(config) } else { DeviceLogins::default() };
        if logins.patterns.iter().any(|(_, _, entity)| !entity.contains('*')) {
            let why = "a certificate name with * matches many devices, so entity must also contain a * for the matched part";
            return wrong("credentials", why);
        }
        if logins.users.values().any(|(_, entity)| entity.contains("/scls/*")) {
            let why = "entity: /scls/* is allowed only with certificates, because a shared password would let one device impersonate another";
            return wrong("credentials", why);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mapping_must_name_existing_types_and_attributes() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let file = dir.path().join("devices.csv");
        let read = |row: &str| {
            fs::write(&file, format!("type,attribute,parameter\n{row}\n"))
                .expect("the directory is writable");
            let devices = Devices { mapping: Some(file.clone()), ..Devices::default() };
            devices.read_mapping().map(drop).map_err(|error| with_causes(&error))
        };
        for row in [
            "etsiBattery,standbyTime,X_ACME.Minutes",
            "capabilityInstance,attached,X_ACME.Relay.{i}.Enable",
            "locationContainer,latitude,X_ACME.Latitude",
            "mgmtCmd,REBOOT,./ACME/Reboot",
        ] {
            assert_eq!(read(row), Ok(()), "{row}");
        }
        for (row, why) in [
            ("etsiBattery,colour,X.Y", "line 2: etsiBattery has no attribute colour"),
            ("locationContainer,colour,X.Y", "locationContainer has no attribute colour"),
            ("container,id,X.Y", "line 2: container is not a type of management object"),
            ("\n\netsiBatery,standbyTime,X.Y", "line 4: etsiBatery is not a type of management object"),
        ] {
            assert!(read(row).is_err_and(|error| error.contains(why)), "{row}");
        }
    }

    #[test]
    fn a_part_of_a_certificates_name_can_be_the_id_of_an_scl() {
        let mut logins = DeviceLogins::default();
        for (certificate, entity) in [("00D09E-*", "/m2m/scls/box-*"), ("00D09E-1", "/m2m/scls/first")] {
            let certificate = Some(certificate.to_owned());
            let entity = entity.to_owned();
            logins.add(&CredentialEntry { user: None, password: None, token: None, certificate, entity });
        }
        for (name, entity) in [
            ("00D09E-7", Some("/m2m/scls/box-7")),
            ("00D09E-1", Some("/m2m/scls/first")),
            ("00D09E-", None),
            ("00D09E-7/x", None),
            ("00D09F-7", None),
        ] {
            assert_eq!(logins.entity_of_name(name).as_deref(), entity, "{name}");
        }
    }
}
