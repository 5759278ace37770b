//! `[[credentials]]`: passwords, tokens and certificates of entities, in the settings and in a separate file.

use super::{Config, ConfigError, KeyEntry};
use banyan_binding::identity::{Credential, Credentials, Secret};
use banyan_client::{EDGE_NAME, NODE_NAME};
use banyan_model::Scl;
use banyan_program::settings_sample;
use serde::{Deserialize, Serialize};
use std::{
    fs,
    path::{Path, PathBuf},
};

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
    /// SHA-256 of a client's certificate in hexadecimal digits, else the commonName of its subject.
    pub certificate: Option<String>,
    /// Its entity: a URI or a local path.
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

/// `[[credentials]]` and `[[coap.keys]]` from a separate file, so that secrets can be kept apart from settings.
#[derive(Clone, Debug)]
pub struct FurtherCredentials {
    pub(super) file: PathBuf,
    pub(super) credentials: Vec<CredentialEntry>,
    pub(super) keys: Vec<KeyEntry>,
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
        let text = match fs::read_to_string(&file) {
            Ok(text) => text,
            Err(source) => return Err(ConfigError::Read { file, source }),
        };
        match toml::from_str(&text) {
            Ok(CredentialFile { credentials, coap }) => {
                Ok(FurtherCredentials { file, credentials, keys: coap.keys })
            }
            // The parser's message quotes the line, and with it a secret.
            Err(error) => {
                let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
                Err(ConfigError::Listed { file, line: before.matches('\n').count() + 1 })
            }
        }
    }
}

impl Config {
    /// Returns the credentials of the entities of an SCL with these names.
    pub(crate) fn credentials(&self, scl: Scl) -> Result<Credentials, ConfigError> {
        let credentials = self.all_credentials(scl)?.in_plaintext(self.plaintext_credentials);
        Ok(credentials.without(&[NODE_NAME, EDGE_NAME]))
    }

    /// Returns the credentials from the settings and from the separate file; errors there name the file.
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
                    wrong("a certificate needs tls.client_ca")
                }
                (None, None, None, Some(subject)) => {
                    Ok(Credential::Certificate { subject: subject.clone(), entity })
                }
                _ => wrong("each has user and password, or token, or certificate, and entity"),
            }
        };
        entries.iter().map(read).collect()
    }

    pub(super) fn certifies_clients(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.client_ca.is_some())
    }
}
