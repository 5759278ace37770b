//! Names below CSEBase (docs/decisions/0080). Its children are in all shards, and the name of an application is not its id. So a
//! create first claims the name, in the slot where an application with this id would be.
//!
//! A claim never proves that its holder exists or has the name: the holder's own subtree checks that.

use crate::{
    Path, TreeView,
    key::Key,
    record::{NameClaim, Record},
};

/// Milliseconds after which a claim whose holder does not exist is free. A create begins within the time of one request.
pub const LAPSE_MS: i64 = 30_000;

/// Returns the path whose subtree keeps the claim on a name.
pub fn place(name: &str) -> Path {
    Path::from_segments(vec!["applications".to_owned(), name.to_owned()])
}

/// Returns the claim on a name.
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
