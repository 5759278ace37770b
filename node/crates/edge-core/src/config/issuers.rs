//! `[[issuers]]`: the identity providers whose JSON Web Tokens the edge accepts.

use super::{ConfigError, SharedConfig};
use crate::guard::check_issuer;
use serde::{Deserialize, Serialize};
use std::{collections::HashSet, path::PathBuf};

/// An identity provider.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Issuer {
    /// The value of the claim `iss`. Without `keys_file`, it is the URL at which OpenID Connect discovery starts.
    pub issuer: String,
    /// A value that the claim `aud` must contain.
    pub audience: String,
    /// The claim with the name of the client's application. Default `sub`.
    pub application_claim: Option<String>,
    /// A JSON Web Key Set with the issuer's public keys. Default: the keys are fetched from the issuer.
    pub keys_file: Option<PathBuf>,
    /// CA certificates for fetching the keys. Default: those of the system.
    pub ca: Option<PathBuf>,
}

impl SharedConfig {
    /// Checks `[[issuers]]`, and reads their files.
    pub fn check_issuers(&self) -> Result<(), ConfigError> {
        let wrong = |setting, why| Err(ConfigError::Setting { setting, why });
        let mut names = HashSet::new();
        for issuer in &self.issuers {
            if self.open {
                return wrong("issuers", "set either [[issuers]] or open = true, not both");
            }
            if issuer.issuer.is_empty() || issuer.audience.is_empty() {
                return wrong("issuers", "issuer and audience must not be empty");
            }
            if !names.insert(&issuer.issuer) {
                return wrong("issuers.issuer", "is listed twice");
            }
            check_issuer(issuer)?;
        }
        Ok(())
    }
}
