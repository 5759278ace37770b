//! Who may have access to any of many resources (docs/decisions/0142).

use super::{DefaultRight, GoverningRight, canonical_entity};
use crate::{Entity, Scl, entity::canonical};
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    mem,
};

/// Maximum number of different rights that are remembered. With more, anybody may have access.
const RIGHTS_MAX: usize = 16;

/// The owners and the rights of some resources. An entity that is no owner has access only through one of the rights.
#[derive(Default)]
pub struct Readers {
    /// Sorted hashes.
    owners: Vec<u64>,
    /// Without their default rights.
    rights: Vec<GoverningRight>,
    is_anybody: bool,
}

/// An entity, in the form in which [`Readers`] know it.
#[derive(Clone, Copy)]
pub struct ReaderId(u64);

impl ReaderId {
    /// Returns the id of a requestingEntity.
    pub fn of(scl: &Scl, entity: &Entity) -> ReaderId {
        ReaderId(hash(&canonical_entity(scl, &entity.0)))
    }
}

impl Readers {
    /// Adds a resource.
    pub fn add(&mut self, scl: &Scl, mut governing: GoverningRight) {
        let (GoverningRight::Default(default)
        | GoverningRight::AccessRight { otherwise: default, .. }
        | GoverningRight::Policies { otherwise: default, .. }) = &mut governing
        else {
            self.is_anybody = true;
            return;
        };
        let DefaultRight { owners, announcer } = mem::replace(default, DefaultRight::nobody());
        for owner in owners {
            // A decision may take an ambiguous address as a local one.
            let reference = canonical_entity(scl, &owner.0);
            for id in [hash(&reference), hash(&canonical(scl, &reference))] {
                if let Err(index) = self.owners.binary_search(&id) {
                    self.owners.insert(index, id);
                }
            }
        }
        let is_new = !matches!(governing, GoverningRight::Default(_)) && !self.rights.contains(&governing);
        self.is_anybody |= announcer.is_some() || is_new && self.rights.len() == RIGHTS_MAX;
        if is_new && !self.is_anybody {
            self.rights.push(governing);
        }
    }

    /// Returns the rights through which an entity may have access, or `None` if it may have access without them.
    pub fn rights_for(&self, ReaderId(id): ReaderId) -> Option<&[GoverningRight]> {
        (!self.is_anybody && self.owners.binary_search(&id).is_err()).then_some(&self.rights)
    }

    /// Returns the size on the heap, in bytes.
    pub fn heap_bytes(&self) -> usize {
        let uris = self.rights.iter().flat_map(GoverningRight::access_right_uris);
        self.owners.capacity() * size_of::<u64>()
            + self.rights.capacity() * size_of::<GoverningRight>()
            + uris.map(|uri| size_of::<String>() + uri.len()).sum::<usize>()
    }
}

fn hash(entity: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    entity.hash(&mut hasher);
    hasher.finish()
}
