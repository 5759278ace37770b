//! Parts of a request that no protocol owns: its claims, which each protocol fills, its target, the requestingEntity, the
//! SCLs that passed it on, its conditions and filterCriteria, the readings that it brings or selects, and the limits for its
//! source, its requestingEntity and its body.

pub mod identity;

pub(crate) mod budget;
pub(crate) mod claims;
pub(crate) mod conditions;
pub(crate) mod criteria;
pub(crate) mod live;
pub(crate) mod pool;
pub(crate) mod rates;
pub(crate) mod readings;
pub(crate) mod refusals;
pub(crate) mod selection;
pub(crate) mod source;
pub(crate) mod target;
pub(crate) mod via;
