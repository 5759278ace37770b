//! Settings for M2M node keys.

use super::{ConfigError, setting_error};
use crate::{handover, security};
use banyan_net::tls::{ClientFiles, KeyFiles};
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// M2M node keys; use the same values on every node, except for `audit` and `handover_*`.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct KeySettings {
    /// File with the key-encryption key: 32 bytes, in hexadecimal or Base64. Without it, the cluster stores no keys.
    pub kek: Option<PathBuf>,
    /// Files with previous key-encryption keys, which may have wrapped the data key. Default: none.
    pub kek_old: Vec<PathBuf>,
    /// Path of the audit log. Default: `audit.jsonl` in the data directory.
    pub audit: Option<PathBuf>,
    /// FQDN of the MAS, in PSK identities with Kmr. Default `mas.example.com`.
    pub mas_fqdn: String,
    /// FQDN of the NSCL, in PSK identities with Kmc. Default `nscl.example.com`.
    pub nscl_fqdn: String,
    /// securityLifetime in days of a Kmr that is imported without one. Default 3,650.
    pub kmr_lifetime_days: u64,
    /// securityLifetime of a Kmc, in seconds. Default 86,400.
    pub connection_lifetime_s: u64,
    /// Listen address for key handover from operators' NAFs and AAA servers. Default: none.
    pub handover_listen: Option<SocketAddr>,
    /// PEM certificate of the handover port. Required with `handover_listen`.
    pub handover_certificate: Option<PathBuf>,
    /// Private key for `handover_certificate`.
    pub handover_key: Option<PathBuf>,
    /// CA that issues the client certificates accepted for key handover.
    pub handover_ca: Option<PathBuf>,
}

impl Default for KeySettings {
    fn default() -> KeySettings {
        KeySettings {
            kek: None,
            kek_old: Vec::new(),
            audit: None,
            mas_fqdn: "mas.example.com".to_owned(),
            nscl_fqdn: "nscl.example.com".to_owned(),
            kmr_lifetime_days: 3_650,
            connection_lifetime_s: 86_400,
            handover_listen: None,
            handover_certificate: None,
            handover_key: None,
            handover_ca: None,
        }
    }
}

impl KeySettings {
    pub(super) fn checked(&self, data: &Path) -> Result<security::Config, ConfigError> {
        let fqdns = [("keys.mas_fqdn", &self.mas_fqdn), ("keys.nscl_fqdn", &self.nscl_fqdn)];
        // The other parts of a PSK identity use up to 48 of its 128 bytes.
        let is_fqdn = |name: &str| {
            let of_names = |octet: u8| octet.is_ascii_alphanumeric() || b"-.".contains(&octet);
            (1..=64).contains(&name.len()) && name.bytes().all(of_names)
        };
        if let Some((setting, name)) = fqdns.into_iter().find(|(_, name)| !is_fqdn(name)) {
            let why = format!("must be a host name of at most 64 bytes, but is {name:?}");
            return Err(setting_error(setting, &why));
        }
        if !(1..=36_500).contains(&self.kmr_lifetime_days) {
            let why = format!("must be between 1 and 36500, but is {}", self.kmr_lifetime_days);
            return Err(setting_error("keys.kmr_lifetime_days", &why));
        }
        if !(60..=31_536_000).contains(&self.connection_lifetime_s) {
            let why = format!("must be between 60 and 31536000, but is {}", self.connection_lifetime_s);
            return Err(setting_error("keys.connection_lifetime_s", &why));
        }
        if self.kek.is_none() && !self.kek_old.is_empty() {
            return Err(setting_error("keys.kek_old", "requires keys.kek"));
        }
        let kek = match &self.kek {
            Some(file) => {
                let keys = security::FileKeys::read(file, &self.kek_old)?;
                Some(Arc::new(keys) as Arc<dyn security::KeyEncryption>)
            }
            None => None,
        };
        Ok(security::Config {
            kek,
            audit: self.audit.clone().unwrap_or_else(|| data.join("audit.jsonl")),
            mas_fqdn: self.mas_fqdn.clone(),
            nscl_fqdn: self.nscl_fqdn.clone(),
            kmr_lifetime: Duration::from_secs(self.kmr_lifetime_days * 86_400),
            connection_lifetime: Duration::from_secs(self.connection_lifetime_s),
        })
    }

    /// Returns the handover port's settings, which must be either complete or absent.
    pub(super) fn handover(&self) -> Result<Option<handover::Config>, ConfigError> {
        let files = [
            ("keys.handover_certificate", &self.handover_certificate),
            ("keys.handover_key", &self.handover_key),
            ("keys.handover_ca", &self.handover_ca),
        ];
        let Some(listen) = self.handover_listen else {
            return if files.iter().any(|(_, file)| file.is_some()) {
                Err(setting_error(
                    "keys.handover_listen",
                    "must be set with the other keys.handover_* settings",
                ))
            } else {
                Ok(None)
            };
        };
        if self.kek.is_none() {
            return Err(setting_error("keys.kek", "must be set with keys.handover_listen"));
        }
        let needed = files.map(|(setting, file)| {
            file.clone().ok_or_else(|| setting_error(setting, "must be set with keys.handover_listen"))
        });
        let [certificate, key, roots] = needed;
        let keys = KeyFiles { certificate: certificate?, key: key? };
        let clients = ClientFiles { roots: roots?, revoked: None };
        banyan_net::tls::server(&keys, Some(&clients)).map_err(ConfigError::Handover)?;
        Ok(Some(handover::Config { listen, keys, clients }))
    }
}
