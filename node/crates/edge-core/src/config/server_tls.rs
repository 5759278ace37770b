//! `[tls]`: the certificate of the TLS listeners, and the issuers of client certificates.

use super::{ConfigError, SharedConfig};
use banyan_net::tls::{self, KeyFiles};
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::{path::PathBuf, sync::Arc};

/// Files for the TLS listeners, in PEM format.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields)]
pub struct ServerTls {
    /// Certificate of this edge.
    pub certificate: PathBuf,
    /// Private key for the certificate.
    pub key: PathBuf,
    /// CA certificates; if set, a client must have a certificate signed by one of them.
    pub client_ca: Option<PathBuf>,
    /// Revocation lists for client certificates; needs `client_ca`.
    pub client_crl: Option<PathBuf>,
    /// Listeners that also accept clients without a certificate, which then need a password or token: any of
    /// `listen_tls`, `mqtt.listen_tls` and `devices.listen_tls`. Needs `client_ca`. Default: none.
    #[serde(default)]
    pub client_certificate_optional: Vec<String>,
}

impl SharedConfig {
    /// Returns the rules for client certificates at the listener with this setting, or else at those that require one.
    pub fn client_policy(&self, listener: Option<&str>) -> tls::ClientPolicy {
        let is_optional =
            self.tls.as_ref().zip(listener).is_some_and(|(tls, listener)| tls.is_optional_at(listener));
        tls::ClientPolicy { is_optional, accepts_version_1: self.version_1_certificates }
    }

    /// Returns the channel for the listeners in `tls.client_certificate_optional`; `None` if there are none.
    pub fn read_optional_tls(&self) -> Result<Option<Arc<tls::ReloadingTls>>, ConfigError> {
        self.tls.as_ref().map_or(Ok(None), |tls| tls.optional_channel(self.version_1_certificates))
    }
}

impl ServerTls {
    /// Returns true if the listener with this setting accepts clients without a certificate despite `client_ca`.
    pub fn is_optional_at(&self, listener: &str) -> bool {
        self.client_certificate_optional.iter().any(|optional| optional == listener)
    }

    /// Returns the channel for the listeners in `client_certificate_optional`; `None` if there are none.
    pub fn read_optional(&self) -> Result<Option<Arc<tls::ReloadingTls>>, ConfigError> {
        self.optional_channel(false)
    }

    fn optional_channel(
        &self,
        accepts_version_1: bool,
    ) -> Result<Option<Arc<tls::ReloadingTls>>, ConfigError> {
        let wrong = |why| Err(ConfigError::Setting { setting: "tls.client_certificate_optional", why });
        let listeners = &self.client_certificate_optional;
        if listeners.is_empty() {
            return Ok(None);
        }
        if self.client_ca.is_none() {
            return wrong("tls.client_ca must also be set");
        }
        if !listeners
            .iter()
            .all(|name| matches!(name.as_str(), "listen_tls" | "mqtt.listen_tls" | "devices.listen_tls"))
        {
            return wrong("each entry must be listen_tls, mqtt.listen_tls or devices.listen_tls");
        }
        let keys = KeyFiles { certificate: self.certificate.clone(), key: self.key.clone() };
        let channel = tls::reloading_server(
            keys,
            self.clients()?,
            tls::ClientPolicy { is_optional: true, accepts_version_1 },
        );
        Ok(Some(Arc::new(
            channel.map_err(|source| ConfigError::Tls { setting: "tls", source: source.into() })?,
        )))
    }

    /// Returns the files for verifying client certificates; `None` if clients need no certificate.
    pub fn clients(&self) -> Result<Option<tls::ClientFiles>, ConfigError> {
        let revoked = self.client_crl.clone();
        match &self.client_ca {
            Some(roots) => Ok(Some(tls::ClientFiles { roots: roots.clone(), revoked })),
            None if revoked.is_some() => {
                Err(ConfigError::Setting { setting: "tls.client_crl", why: "tls.client_ca must also be set" })
            }
            None => Ok(None),
        }
    }
}
