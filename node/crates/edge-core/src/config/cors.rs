//! `[cors]`: web pages whose scripts may send requests.

use banyan_model::uri::is_http_origin;
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};

/// Suffix of an entry that matches all ports of a host.
const ANY_PORT: &str = ":*";

/// Settings for HTTP requests and MQTT connections from web pages (CORS).
#[derive(Clone, Debug, Default, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Cors {
    /// Allowed origins: `https://app.example.com`, `http://localhost:*` for any port, `*` for all. Default: none.
    pub origins: Vec<String>,
}

impl Cors {
    /// Returns true if pages of this origin may send requests.
    pub(crate) fn allows(&self, origin: &str) -> bool {
        self.origins.iter().any(|entry| covers_origin(entry, origin))
    }
}

/// Returns true if an entry of `origins` covers an origin. Browsers write origins in lower case.
pub(crate) fn covers_origin(entry: &str, origin: &str) -> bool {
    let is_port = |port: &str| port.bytes().all(|digit| digit.is_ascii_digit());
    match entry.strip_suffix(ANY_PORT) {
        _ if entry == "*" => true,
        Some(host) => origin
            .strip_prefix(host)
            .is_some_and(|rest| rest.is_empty() || rest.strip_prefix(':').is_some_and(is_port)),
        None => entry == origin,
    }
}

/// Returns true if an entry of `origins` is valid.
pub fn is_origin(entry: &str) -> bool {
    let origin = entry.strip_suffix(ANY_PORT).unwrap_or(entry);
    entry == "*" || (is_http_origin(origin) && !origin.contains(char::is_uppercase))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_covers_its_origin_and_no_other() {
        for (entry, origin, covers) in [
            ("https://app.example.com", "https://app.example.com", true),
            ("https://app.example.com", "http://app.example.com", false),
            ("https://app.example.com", "https://app.example.com.evil.org", false),
            ("http://localhost:*", "http://localhost:5173", true),
            ("http://localhost:*", "http://localhost", true),
            ("http://localhost:*", "http://localhost.evil.org", false),
            ("http://localhost:*", "http://localhost:1.evil.org", false),
            ("http://10.9.0.1:*", "http://10.9.0.123", false),
            ("http://10.9.0.1:*", "http://10.9.0.1:23", true),
            ("http://host:*", "http://host1", false),
            ("*", "null", true),
        ] {
            assert!(is_origin(entry), "{entry}");
            assert_eq!(covers_origin(entry, origin), covers, "{entry} and {origin}");
        }
        for entry in ["app.example.com", "https://app.example.com/", "https://App.example.com", "", "*.org"] {
            assert!(!is_origin(entry), "{entry}");
        }
    }
}
