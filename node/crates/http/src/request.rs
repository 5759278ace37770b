//! Parts of a request that other protocols share with HTTP: its claims, its target, the SCLs that forwarded it, its conditions
//! and filterCriteria, and the readings that it stores or selects.

pub mod claims;
pub(crate) mod conditions;
pub(crate) mod criteria;
pub(crate) mod deletion;
pub(crate) mod fleet;
pub(crate) mod live;
pub mod readings;
pub(crate) mod selection;
pub(crate) mod stored;
pub(crate) mod target;
pub(crate) mod upload;
pub(crate) mod via;
