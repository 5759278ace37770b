//! The stored tree: its records, their keys, and typed reads. Every type that a record contains is defined here or in
//! `vocabulary`, so that changes to the storage format are visible in this directory.

pub(crate) mod deletion;
pub mod envelope;
mod implicit;
pub mod key;
pub mod late;
pub mod late_group;
pub mod memory;
pub mod name_index;
pub(crate) mod outbox_body;
pub mod record;
pub mod restored;
pub mod tombstone;
pub mod tree;
pub mod view;
pub mod waiting;
