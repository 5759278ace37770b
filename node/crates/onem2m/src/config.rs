//! The `[onem2m]` section, which exposes the resource tree to oneM2M applications.

use banyan_edge_core::config::{ConfigError, SharedConfig};
use banyan_model::onem2m::id::{self, CseNames, NAME_RULE, is_name};
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

/// The oneM2M API, served on `listen` and `listen_tls`. All edges must use the same names, and clients store them.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct OneM2m {
    /// Serve oneM2M requests and send oneM2M notifications. Default false.
    pub enabled: bool,
    /// The name of CSEBase, which is the first segment of structured addresses. Default `cse-in`.
    pub name: String,
    /// The CSE-ID. Default `/id-in`.
    pub id: String,
    /// The M2M-SP-ID, such as `//example.com`. An absolute ID or address with another provider matches nothing here. Default:
    /// the host of `public_uri`.
    pub provider: Option<String>,
    /// Respond with 4103 instead of 4004 to an originator that has no permission at all on a resource, as the standard does.
    /// `open` implies it. Default false.
    pub reveal_resources: bool,
    /// Allow an authenticated application to register only with its own ID as `rn`, so that it cannot take the name of
    /// another application. Default false.
    pub own_names: bool,
    /// Allow an authenticated CSE to list any unused CSE-ID in `dcse`, and thus to act for that CSE. Otherwise the ID of a
    /// descendant must start with the CSE's own ID and a dot. `open` implies it. Default false.
    pub any_descendants: bool,
    /// Disable access control, for scripts written for servers that have none. For evaluation only; requires `open`.
    /// Default false.
    pub without_rights: bool,
    /// Accept a flexContainer whose `cnd` has no definition, without validating its custom attributes. Default false.
    pub accept_unknown_cnd: bool,
    /// Treat requests of release 3 as those of legacy clients, and accept their subscriptions even if a URL does not respond
    /// to the verification request. For fleets that were written for Mobius. Default false.
    pub legacy_release_3: bool,
    /// Publish a notification for `mqtt://HOST/NAME` on the topic `NAME`, unless that is the ID of an AE. Default false.
    pub single_level_topics: bool,
}

impl Default for OneM2m {
    fn default() -> OneM2m {
        OneM2m {
            enabled: false,
            name: "cse-in".to_owned(),
            id: "/id-in".to_owned(),
            provider: None,
            reveal_resources: false,
            own_names: false,
            any_descendants: false,
            without_rights: false,
            accept_unknown_cnd: false,
            legacy_release_3: false,
            single_level_topics: false,
        }
    }
}

impl OneM2m {
    /// Returns the names of the CSE.
    pub fn names(&self) -> CseNames {
        CseNames { name: self.name.clone(), id: self.id.trim_start_matches('/').to_owned() }
    }

    /// Returns the name of the provider, without its slashes.
    pub(crate) fn provider_name(&self, public_uri: &str) -> String {
        let host = || Some(public_uri.parse::<http::Uri>().ok()?.host()?.to_owned());
        let configured = self.provider.as_ref().map(|provider| provider.trim_start_matches('/').to_owned());
        configured.or_else(host).unwrap_or_default()
    }

    /// Checks the section, and its consistency with the shared settings.
    pub fn check(&self, config: &SharedConfig) -> Result<(), ConfigError> {
        let CseNames { name, id } = self.names();
        for (setting, name) in [("onem2m.name", name), ("onem2m.id", id)] {
            if !is_name(&name) {
                return Err(ConfigError::Setting { setting, why: NAME_RULE });
            }
            if name.contains('.') && id::path_of(&name).is_some() {
                return Err(ConfigError::Setting { setting, why: "must not have the form of a resource-ID" });
            }
        }
        if self.provider.as_ref().is_some_and(|provider| !is_name(provider.trim_start_matches('/'))) {
            let why = "must be a domain name, such as //example.com";
            return Err(ConfigError::Setting { setting: "onem2m.provider", why });
        }
        if self.without_rights && !config.open {
            return Err(ConfigError::Setting {
                setting: "onem2m.without_rights",
                why: "requires `open`, because it is for evaluation only",
            });
        }
        Ok(())
    }
}
