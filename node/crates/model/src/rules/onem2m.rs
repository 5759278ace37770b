//! The oneM2M view of the same tree (docs/standard/onem2m/resources.md 2; docs/decisions/0077 and 0080).
//!
//! A resource that exists in both standards is stored once, under its ETSI M2M names. Its oneM2M-only attributes
//! (*extras*) are stored in the same record. Responses to ETSI clients never include them, because those are built from
//! the attributes in the ETSI tables.

pub mod address;
pub mod claim;
pub mod condition;
pub(crate) mod context;
pub mod copies;
pub mod device;
pub mod event;
pub mod expiry;
pub mod extra;
pub mod filter;
pub mod generic;
pub mod hidden;
pub mod id;
pub mod monitor;
pub mod options;
pub mod policy;
pub mod rate_limit;
pub mod remote;
pub mod series;
pub mod shown;
pub mod statistics;
pub mod types;
pub mod view;
