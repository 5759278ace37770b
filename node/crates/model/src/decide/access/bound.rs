//! The checks of bound references in an access decision (docs/decisions/0132).

use super::{GoverningRight, RightsCheck};
use crate::{Representation, Scl, binding};

/// Returns the accessRight that was found at the address in `governing`, unless the reference is bound to another one.
pub fn bound_right<'a>(
    scl: &Scl,
    governing: &GoverningRight,
    resolved: Option<&'a Representation>,
) -> Option<&'a Representation> {
    let reference = governing.access_right_uris().first();
    resolved.filter(|right| reference.is_none_or(|reference| binding::means(scl, reference, right)))
}

impl<E> RightsCheck<'_, E> {
    /// Returns false if the entity is a member of a group only through a oneM2M registration that has ended.
    pub(super) fn is_still_member(&mut self, group: &Representation, member: &str) -> Result<bool, E> {
        let Some(binding) = binding::find(group, member).filter(|binding| binding.is_exact) else {
            return Ok(true);
        };
        // A decision finds its entity at most once in each group, so this lookup needs no limit of its own.
        let registration = (self.find)(super::HolderLookup::At(member))?;
        Ok(registration.is_some_and(|registration| binding.accepts(self.scl, member, &registration)))
    }
}
