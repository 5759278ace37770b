//! Entities of other SCLs, at an SCL without `authorities` (decision 111).
//!
//! Such an SCL takes every authority for its own, so `http://gw.example/m2m/applications/meter` looks like the address of
//! its own application. Edges reduce each local requestingEntity to a path. A requestingEntity that is still an absolute
//! URI therefore belongs to another SCL. A stored reference does so if an SCL has registered its [`possible_link`].

use crate::{
    Entity, Path, Scl, Uri,
    entity::{is_absolute, normal},
};

/// Returns true for a URI that counts as local only because the SCL has no `authorities`.
pub fn is_ambiguous(scl: &Scl, uri: &str) -> bool {
    scl.authorities.is_empty() && is_absolute(uri.trim()) && scl.local_path(uri).is_some()
}

/// Returns the `link` of the SCL to which an [ambiguous](is_ambiguous) URI may belong; `None` for any other URI.
pub fn possible_link(scl: &Scl, uri: &str) -> Option<String> {
    let uri = is_ambiguous(scl, uri).then(|| normal(uri))?;
    Some([Uri::parse(&uri)?.origin, &scl.base].concat())
}

/// Returns the path of a requestingEntity or creator; `None` if it belongs to another SCL.
pub fn entity_path(scl: &Scl, entity: &str) -> Option<Path> {
    scl.local_path(entity).filter(|_| !is_ambiguous(scl, entity))
}

/// Normalizes a requestingEntity, a creator or a `link` like [`Scl::entity`], but never makes it local by default.
pub fn normalized_entity(scl: &Scl, entity: &str) -> Entity {
    if is_ambiguous(scl, entity) { Entity(normal(entity).into_owned()) } else { scl.entity(entity) }
}
