//! The rules of the standard, one module per subject. Request validation, `apply` and `query` call them; they do not
//! decide the outcome of a request themselves.

pub mod aggregation;
pub mod announce;
pub mod apoc;
pub(crate) mod binding;
pub mod channel;
pub mod conditions;
pub mod deferred;
pub mod dependent;
pub(crate) mod device_link;
pub mod execute;
pub mod filter;
pub mod forwarded;
pub mod group;
pub mod holds;
pub mod import_options;
pub mod index;
pub mod links;
pub mod onem2m;
pub mod outbox;
pub mod partial;
pub mod repetition;
pub mod represent;
pub mod route;
pub mod saf;
pub(crate) mod space;
pub(crate) mod uplink;
