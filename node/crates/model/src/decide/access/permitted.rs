//! The attributes that rules with `aca` let an entity read.

use super::{Flag, GoverningRight, HOLDERS_MAX, HolderResolver, RightsCheck, canonical_entity};
use crate::{Entity, Representation, Scl, onem2m::policy::Circumstances};
use std::collections::BTreeSet;

/// Returns the short names of the attributes that an entity may read, although it may not read the whole resource.
///
/// # Errors
/// Returns any error from `find`.
pub fn permitted_attributes<E>(
    scl: &Scl,
    governing: &GoverningRight,
    resolved: Option<&Representation>,
    (entity, circumstances): (&Entity, &Circumstances),
    find: HolderResolver<'_, E>,
) -> Result<Vec<String>, E> {
    let entity = canonical_entity(scl, &entity.0);
    let mut check = RightsCheck {
        scl,
        entity: &entity,
        circumstances,
        find,
        lookups_left: HOLDERS_MAX,
        uncovered: Vec::new(),
        permitted: BTreeSet::new(),
    };
    check.decide(governing, resolved, Flag::Read)?;
    Ok(check.permitted.into_iter().collect())
}
