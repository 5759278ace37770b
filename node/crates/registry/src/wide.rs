//! The preview and the outcome of a change to all devices that match a selector.

use banyan_proto::v1;
use serde_json::{Value, json};

/// The devices that a selector matches now.
#[derive(Debug, Default)]
pub struct Preview {
    /// Their number.
    pub matches: u64,
    /// Some of them.
    pub examples: Vec<v1::DeviceRecord>,
}

/// The outcome of a change by selector.
#[derive(Debug, Default)]
pub struct WideResult {
    /// Number of devices that have changed.
    pub changed: u64,
    /// Number of devices that needed no change.
    pub unchanged: u64,
    /// Number of devices for which the change was rejected.
    pub rejected: u64,
    /// The first of those devices, with the reasons.
    pub rejections: Vec<(String, String)>,
}

impl Preview {
    /// Returns the preview as `banyan ctl` and the HTTP API show it.
    pub fn to_json(&self, warnings: &[String]) -> Value {
        let examples: Vec<&str> = self.examples.iter().map(|record| record.name.as_str()).collect();
        json!({ "matches": self.matches, "examples": examples, "warnings": warnings })
    }
}

impl WideResult {
    /// Returns the outcome as `banyan ctl` and the HTTP API show it.
    pub fn to_json(&self) -> Value {
        let WideResult { changed, unchanged, rejected, rejections } = self;
        let rejections: Vec<_> =
            rejections.iter().map(|(name, reason)| json!({ "name": name, "reason": reason })).collect();
        json!({
            "matches": changed + unchanged + rejected, "changed": changed, "unchanged": unchanged, "rejected": rejected,
            "rejections": rejections,
        })
    }
}
