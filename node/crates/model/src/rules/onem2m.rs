//! The same tree in the words of oneM2M (docs/standard/onem2m/resources.md 2; docs/decisions/0077 and 0080).
//!
//! A resource that both standards know is stored once, under the names of ETSI M2M. What only oneM2M knows of it is stored
//! beside them, as *extras*. No answer to an ETSI client has them: it is built from the attributes in ETSI's tables.

pub mod address;
pub mod claim;
pub mod event;
pub mod extra;
pub mod filter;
pub mod id;
pub mod policy;
pub mod shown;
pub mod types;
pub mod view;
