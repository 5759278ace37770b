//! The roles that the `banyan` binary can run. Each module assembles the parts of its role.

pub mod demo;
pub mod dev;
pub mod gateway;

pub use banyan_member::node;
