//! Items for the other crates of this workspace. The compatibility promise does not cover them.

pub use crate::request::fleet::skips_unreachable;
