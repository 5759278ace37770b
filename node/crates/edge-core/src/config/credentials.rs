//! `[[credentials]]`: passwords, tokens and certificates of entities, in the settings and in a separate file.

use super::{ConfigError, SharedConfig};
use banyan_client::{EDGE_NAME, NODE_NAME};
use banyan_http::identity::{Credential, Credentials, Secret};
use banyan_model::Scl;
use banyan_program::settings_sample;
use serde::{Deserialize, Serialize};
use std::{
    borrow::Cow,
    collections::HashSet,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};
use toml::{Spanned, Table};

/// One credential: `user` and `password`, or `token`, or `certificate`.
#[derive(Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs)]
pub struct CredentialEntry {
    pub user: Option<String>,
    #[serde(serialize_with = "settings_sample::hide")]
    pub password: Option<String>,
    #[serde(serialize_with = "settings_sample::hide")]
    pub token: Option<String>,
    /// SHA-256 of the client certificate in hexadecimal, or the commonName of its subject.
    pub certificate: Option<String>,
    /// The authenticated entity: a URI or a local path.
    pub entity: String,
}

impl std::fmt::Debug for CredentialEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CredentialEntry")
            .field("user", &self.user)
            .field("entity", &self.entity)
            .finish_non_exhaustive()
    }
}

/// A pre-shared key.
#[derive(Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct KeyEntry {
    /// The PSK identity that the client sends in the handshake.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub identity: String,
    /// The PSK identity in hexadecimal, instead of `identity`.
    pub identity_hex: Option<String>,
    /// The key as text.
    #[serde(serialize_with = "settings_sample::hide")]
    pub key: Option<String>,
    /// The key in hexadecimal.
    #[serde(serialize_with = "settings_sample::hide")]
    pub key_hex: Option<String>,
    /// The authenticated entity: a URI or a local path.
    pub entity: String,
}

impl std::fmt::Debug for KeyEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyEntry")
            .field("identity", &self.identity)
            .field("identity_hex", &self.identity_hex)
            .field("entity", &self.entity)
            .finish_non_exhaustive()
    }
}

/// `[[credentials]]` and `[[coap.keys]]` from a separate file, so that secrets can be kept apart from settings.
#[derive(Clone, Debug)]
pub struct FurtherCredentials {
    pub(super) file: PathBuf,
    /// The file's `[[credentials]]`.
    pub credentials: Vec<CredentialEntry>,
    /// The file's `[[coap.keys]]`.
    pub keys: Vec<KeyEntry>,
    stamp: Option<FileStamp>,
}

/// Metadata that changes when a file is written or replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileStamp {
    inode: u64,
    bytes: u64,
    /// The ctime. Unlike the modification time, it cannot be preserved by a copy.
    changed: (i64, i64),
}

impl FileStamp {
    /// Returns `None` if the file is missing.
    pub fn of(file: &Path) -> Option<FileStamp> {
        let file = fs::metadata(file).ok()?;
        Some(FileStamp { inode: file.ino(), bytes: file.len(), changed: (file.ctime(), file.ctime_nsec()) })
    }
}

impl CredentialEntry {
    fn is_complete(&self) -> bool {
        let kinds = [&self.user, &self.token, &self.certificate].into_iter().flatten().count();
        kinds == 1 && self.user.is_some() == self.password.is_some()
    }
}

impl FurtherCredentials {
    /// Reads the file; checks only its keys and types.
    pub fn read(file: &Path) -> Result<FurtherCredentials, ConfigError> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct CredentialFile {
            #[serde(default)]
            credentials: Vec<CredentialEntry>,
            #[serde(default)]
            coap: CoapTable,
        }
        #[derive(Default, Deserialize)]
        #[serde(deny_unknown_fields)]
        struct CoapTable {
            keys: Vec<KeyEntry>,
        }
        let file = file.to_owned();
        // Taken first, so that a change during the read triggers another reload.
        let stamp = FileStamp::of(&file);
        let text = match fs::read_to_string(&file) {
            Ok(text) => text,
            Err(source) => return Err(ConfigError::Read { file, source }),
        };
        let parsed = toml::from_str::<CredentialFile>(&text);
        if !parsed.as_ref().is_ok_and(|parsed| parsed.credentials.iter().all(CredentialEntry::is_complete))
            && let Some(why) = incomplete_entry(&text)
        {
            return Err(ConfigError::Parse { file, why });
        }
        match parsed {
            Ok(CredentialFile { credentials, coap }) => {
                Ok(FurtherCredentials { file, credentials, keys: coap.keys, stamp })
            }
            // The parser's message quotes the line, which may contain a secret.
            Err(error) => {
                let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
                Err(ConfigError::Listed { file, line: before.matches('\n').count() + 1 })
            }
        }
    }

    pub(crate) fn file(&self) -> &Path {
        &self.file
    }

    /// Returns the version of the file that was read.
    pub(crate) fn stamp(&self) -> Option<FileStamp> {
        self.stamp
    }

    /// Returns the number of credentials and keys.
    pub(crate) fn entries(&self) -> usize {
        self.credentials.len() + self.keys.len()
    }
}

/// Returns the line and the name of the first entry that lacks a field, and that field. It never quotes a secret.
fn incomplete_entry(text: &str) -> Option<String> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Entries {
        credentials: Vec<Spanned<Table>>,
        coap: Keys,
    }
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Keys {
        keys: Vec<Spanned<Table>>,
    }
    let Entries { credentials, coap } = toml::from_str(text).ok()?;
    let credentials = (1..).zip(&credentials).map(|(number, entry)| ("credential", number, entry));
    let keys = (1..).zip(&coap.keys).map(|(number, entry)| ("key", number, entry));
    credentials.chain(keys).find_map(|(kind, number, entry)| {
        let fields = entry.get_ref();
        let has = |field: &str| fields.contains_key(field);
        let kinds = ["user", "token", "certificate"].into_iter().filter(|field| has(field)).count();
        let fault = match kind {
            "key" if !has("identity") && !has("identity_hex") => "`identity` is missing",
            "key" if !has("key") && !has("key_hex") => "`key` or `key_hex` is missing",
            "credential" if has("user") && !has("password") => "`password` is missing",
            "credential" if has("password") && !has("user") => "`user` is missing",
            "credential" if kinds != 1 => "exactly one of `user`, `token` and `certificate` is required",
            _ if !has("entity") => "`entity` is missing",
            _ => return None,
        };
        let name = ["user", "identity", "identity_hex", "certificate", "entity"]
            .into_iter()
            .find_map(|field| Some(format!(" ({field} {:?})", fields.get(field)?.as_str()?)));
        let line = text.get(..entry.span().start)?.matches('\n').count() + 1;
        Some(format!("{line}: {kind} {number}{}: {fault}", name.unwrap_or_default()))
    })
}

impl SharedConfig {
    /// Returns these settings with new contents of the credentials file, unless they conflict with open mode.
    pub(crate) fn with_further(&self, further: FurtherCredentials) -> Result<SharedConfig, ConfigError> {
        let config = SharedConfig { further: Some(further), ..self.clone() };
        config.check_open_mode()?;
        Ok(config)
    }

    /// Returns the IDs of the scls and applications that have a credential in these settings.
    pub(crate) fn listed_devices(&self, scl: &Scl) -> HashSet<String> {
        let further = self.further.iter().flat_map(|further| &further.credentials);
        self.credentials.iter().chain(further).filter_map(|entry| device_id(entry, scl)).collect()
    }

    /// Returns these settings without the credentials of some devices.
    pub(crate) fn without_devices(&self, ids: &HashSet<String>, scl: &Scl) -> Cow<'_, SharedConfig> {
        let mut config = Cow::Borrowed(self);
        if !ids.is_empty() {
            let SharedConfig { credentials, further, .. } = config.to_mut();
            for entries in further.iter_mut().map(|further| &mut further.credentials).chain([credentials]) {
                entries.retain(|entry| device_id(entry, scl).is_none_or(|id| !ids.contains(&id)));
            }
        }
        config
    }

    /// Returns true if the settings or the credentials file list any credentials.
    pub fn lists_credentials(&self) -> bool {
        let further = self.further.as_ref().map_or(&[][..], |further| &further.credentials);
        !self.credentials.is_empty() || !further.is_empty()
    }

    /// Rejects credentials in open mode.
    pub fn check_open_mode(&self) -> Result<(), ConfigError> {
        if self.open && self.lists_credentials() {
            let why = "set either [[credentials]] or open = true, not both";
            return Err(ConfigError::Setting { setting: "credentials", why });
        }
        Ok(())
    }

    /// Returns the credentials, with their entities resolved against this SCL's names.
    pub fn credentials(&self, scl: Scl) -> Result<Credentials, ConfigError> {
        let credentials = self.all_credentials(scl)?.in_plaintext(self.plaintext_credentials);
        Ok(credentials.without(&[NODE_NAME, EDGE_NAME]))
    }

    /// Returns the credentials from the settings and from the credentials file; errors in the latter name the file.
    fn all_credentials(&self, scl: Scl) -> Result<Credentials, ConfigError> {
        let main_credentials = Credentials::new(scl, self.credential_list(&self.credentials)?)?;
        let Some(FurtherCredentials { file, credentials, .. }) = &self.further else {
            return Ok(main_credentials);
        };
        let all = self.credential_list(credentials).and_then(|further| Ok(main_credentials.and(further)?));
        all.map_err(|source| ConfigError::Further { file: file.clone(), source: source.into() })
    }

    fn credential_list(&self, entries: &[CredentialEntry]) -> Result<Vec<Credential>, ConfigError> {
        let wrong = |why| Err(ConfigError::Setting { setting: "credentials", why });
        let read = |entry: &CredentialEntry| {
            let entity = entry.entity.clone();
            match (&entry.user, &entry.password, &entry.token, &entry.certificate) {
                (Some(user), Some(password), None, None) => {
                    Ok(Credential::Basic { user: user.clone(), password: Secret(password.clone()), entity })
                }
                (None, None, Some(token), None) => {
                    Ok(Credential::Bearer { token: Secret(token.clone()), entity })
                }
                (None, None, None, Some(_)) if !self.certifies_clients() => {
                    wrong("a certificate needs tls.client_ca or coap.client_ca")
                }
                (None, None, None, Some(subject)) => {
                    Ok(Credential::Certificate { subject: subject.clone(), entity })
                }
                _ => wrong(
                    "each entry needs `entity` and exactly one of `user` with `password`, `token` or `certificate`",
                ),
            }
        };
        entries.iter().map(read).collect()
    }

    /// Returns true if clients can present certificates.
    pub fn certifies_clients(&self) -> bool {
        self.has_dtls_client_ca || self.tls.as_ref().is_some_and(|tls| tls.client_ca.is_some())
    }
}

/// Returns the ID under which the key group knows the device of a credential.
fn device_id(entry: &CredentialEntry, scl: &Scl) -> Option<String> {
    banyan_registry::device::id_at(&scl.local_path(&scl.entity(&entry.entity).0)?)
}
