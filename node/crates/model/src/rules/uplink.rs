//! What the tree of a gateway knows about its NSCL (decision 110). Only a gateway writes the values below, so the
//! replicas of a cluster never depend on them.

use crate::{ResourceType, TreeView, entity::normal, key::Key, links, route::prefixes};

/// The SCL-ID in the entry of the link index with which a gateway marks the `link` of its NSCL. No scl can have it.
pub const UPLINK_ENTRY: &str = "/uplink";

/// The `sequence` of an `AnnouncementDone` that reports a lost announcement. No outbox entry has this sequence.
pub const ANNOUNCE_AGAIN: u64 = 0;

/// Returns true if a contact is a container, which stores the instances of its notifications.
pub fn is_container_contact(contact: &str) -> bool {
    let path = contact.split(['?', '#']).next().unwrap_or_default().trim_end_matches('/');
    path.rsplit('/').next() == Some(ResourceType::ContentInstances.name())
}

/// Returns true if this SCL is a gateway, and the URI is below the `link` of its NSCL.
pub(crate) fn is_at_nscl<V: TreeView>(view: &V, uri: &str) -> Result<bool, V::Error> {
    let place = links::place(uri);
    for link in prefixes(&normal(uri)) {
        if view.has(&Key::link(&place, link, UPLINK_ENTRY))? {
            return Ok(true);
        }
    }
    Ok(false)
}
