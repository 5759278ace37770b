//! `[egress]`: outgoing notifications and requests.

use banyan_http::Reach;
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// Settings for outgoing notifications.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Egress {
    /// Limit of simultaneous deliveries for each node. Default 256; 0: this edge delivers nothing.
    pub slots: u32,
    /// Time limit for a contact's answer, even if the node allows more. Default 30,000.
    pub timeout_max_ms: u64,
    /// Range of addresses that contacts may have: `any`, `private` (no link-local addresses, at which machines in a cloud
    /// find their credentials), `routable` (no loopback addresses either) or `public` (no private ranges either).
    /// Subscribers choose the contacts, so an edge that serves strangers should use one of the last two. Default
    /// `private`.
    pub reach: ReachSetting,
    /// CA certificates for `https` contacts, PEM. Default: none, so that `https` contacts fail.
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
