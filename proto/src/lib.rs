//! All messages that leave a process or are stored. `cargo proto` generates the types from `banyan/v1/*.proto`.
//! `convert` is the only conversion to and from model types, `directory` computes and applies deltas of the cluster
//! metadata, and `release` decides which features may be used.

/// The generated messages and services, version 1.
#[allow(missing_docs, clippy::all, unreachable_pub)]
pub mod v1 {
    include!("generated/banyan.v1.rs");
}

pub mod convert;
pub mod directory;
#[doc(hidden)]
pub mod internal;
pub mod release;
mod renamed;
