//! `[egress]`: outgoing notifications and requests.

use banyan_http::Reach;
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// Settings for outgoing notifications.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Egress {
    /// Maximum number of concurrent deliveries per node. Default 256; 0 disables deliveries from this edge.
    pub slots: u32,
    /// Maximum timeout for a contact's response, even if the node allows more. Default 30,000.
    pub timeout_max_ms: u64,
    /// Allowed addresses of contacts: `any`, `private` (excludes link-local addresses, where cloud machines fetch their
    /// credentials), `routable` (also excludes loopback addresses) or `public` (also excludes private ranges).
    /// Subscribers choose the contacts, so an edge that serves untrusted clients should use one of the last two.
    /// Default `private`.
    pub reach: ReachSetting,
    /// CA certificates for `https` contacts, in PEM format. Default: none, so deliveries to `https` contacts fail.
    pub trusted: Option<PathBuf>,
}

/// [`Reach`] as a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum ReachSetting {
    Any,
    #[default]
    Private,
    Routable,
    Public,
}

impl Default for Egress {
    fn default() -> Egress {
        Egress { slots: 256, timeout_max_ms: 30_000, reach: ReachSetting::default(), trusted: None }
    }
}

impl From<ReachSetting> for Reach {
    fn from(setting: ReachSetting) -> Reach {
        match setting {
            ReachSetting::Any => Reach::Any,
            ReachSetting::Private => Reach::Private,
            ReachSetting::Routable => Reach::Routable,
            ReachSetting::Public => Reach::Public,
        }
    }
}
