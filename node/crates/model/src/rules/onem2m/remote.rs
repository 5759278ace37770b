//! References to other CSEs and their resources (docs/decisions/0105).
//!
//! An address such as `/id-mn/cnt42` looks like a local path, so a record holds it as a URI with a scheme of its own. Only
//! edges send requests to such a URI.

use crate::{Entity, Path, Scl};

const SCHEME: &str = "onem2m+mcc://";

/// Returns the URI for an address that starts with a CSE-ID.
pub fn uri(address: &str) -> String {
    [SCHEME, address.trim_start_matches('/')].concat()
}

/// Reverses [`uri`]; `None` for any other URI.
pub fn address(uri: &str) -> Option<&str> {
    // The scheme ends with the first slash of the address.
    uri.starts_with(SCHEME).then(|| &uri[SCHEME.len() - 1..])
}

/// Returns true for a URI that [`uri`] has made.
pub fn is_uri(uri: &str) -> bool {
    address(uri).is_some()
}

/// Returns the CSE-ID at the start of an address, without its slash.
pub fn cse_of(address: &str) -> &str {
    address.trim_start_matches('/').split('/').next().unwrap_or_default()
}

/// Returns the path of the remoteCSE with this ID.
pub fn registration(cse: &str) -> Path {
    Path::from_segments(vec!["scls".to_owned(), cse.to_owned()])
}

/// Returns the entity of the CSE with this ID.
pub fn entity(scl: &Scl, cse: &str) -> Entity {
    Entity(scl.address(&registration(cse)))
}

/// Returns the CSE that a URI names, if it names no resource of that CSE. In a list of policies, such a URI grants all
/// permissions to that CSE.
pub fn whole_cse(uri: &str) -> Option<&str> {
    uri.strip_prefix(SCHEME).filter(|rest| !rest.contains('/'))
}
