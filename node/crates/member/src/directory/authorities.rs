//! Authorities that were added to the settings after the cluster was initialized (decision 111).
//!
//! The metadata keeps the initial list, with which every replica applies its log. A node adds the other names from its
//! own settings when it handles requests, and in the metadata that it sends to edges.

use super::Directory;

impl Directory {
    /// Adds this node's configured authorities to the cluster's initial ones.
    pub(crate) fn add_authorities(&self, authorities: &mut Vec<String>) {
        add(&self.inner.config.founding.authorities, authorities);
    }
}

pub(super) fn add(configured: &[String], authorities: &mut Vec<String>) {
    for authority in configured {
        if !authorities.contains(authority) {
            authorities.push(authority.clone());
        }
    }
}

/// Logs how the configured authorities differ from the initial ones.
pub(super) fn report(configured: &[String], initial: &[String]) {
    let missing = |list: &[String], from: &[String]| -> Vec<String> {
        list.iter().filter(|authority| !from.contains(authority)).cloned().collect()
    };
    let added = missing(configured, initial);
    if !added.is_empty() {
        tracing::info!(?added, "using additional authorities; an edge reads them when it starts");
    }
    let kept = missing(initial, configured);
    if !configured.is_empty() && !kept.is_empty() {
        tracing::warn!(
            ?kept,
            "initial authorities stay valid although the settings omit them, because stored URIs contain them"
        );
    }
}
