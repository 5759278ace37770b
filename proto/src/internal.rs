//! Items for the other crates of this workspace. The compatibility promise does not cover them.

pub mod binding;
pub mod deletion;
pub mod records;
