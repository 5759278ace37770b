//! The key under which the clients of one tenant share memory and connections.

use banyan_model::{Entity, Scl};
use std::{
    hash::{BuildHasher, Hash, RandomState},
    sync::LazyLock,
};

/// A hash with a secret key, so that no client can choose a name that collides with another tenant's.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TenantId(u64);

impl TenantId {
    /// The tenant of all clients that have not authenticated yet.
    pub const ANONYMOUS: TenantId = TenantId(0);

    /// Returns the [tenant](crate::tenant) of an entity.
    pub fn of(scl: &Scl, entity: &Entity) -> TenantId {
        TenantId::named(crate::tenant(scl, entity))
    }

    /// Returns the ID for the name of a tenant, or for a substitute such as a [`Source`](crate::Source).
    pub fn named(name: impl Hash) -> TenantId {
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        TenantId(HASHER.hash_one(name))
    }
}
