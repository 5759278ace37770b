//! Name reservations (claims) below CSEBase (docs/decisions/0080). The children of CSEBase are spread over all shards,
//! and an application's name can differ from its id. A create therefore first reserves the name, in the slot of an
//! application with that id.
//!
//! A reservation does not guarantee that its holder, the resource for which the name is reserved, exists or has the
//! name. The holder's own subtree checks that.

use crate::{
    Path, TreeView,
    key::Key,
    record::{NameClaim, Record},
};

/// Milliseconds after which a reservation expires if its holder does not exist. A create starts within one request
/// timeout.
pub const LAPSE_MS: i64 = 30_000;

/// Returns the path whose subtree stores the reservation of a name.
pub fn place(name: &str) -> Path {
    Path::from_segments(vec!["applications".to_owned(), name.to_owned()])
}

/// Returns the reservation of a name.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn find<V: TreeView>(view: &V, name: &str) -> Result<Option<NameClaim>, V::Error> {
    let key = Key::claim(&place(name));
    match view.get(&key)? {
        Some(Record::Claim(claim)) => Ok(Some(claim)),
        Some(_) => Err(view.corrupt(&key.bytes)),
        None => Ok(None),
    }
}
