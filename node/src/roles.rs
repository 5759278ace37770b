//! The roles in which the program `banyan` runs, each of which assembles its parts.

pub mod demo;
pub mod dev;
pub mod gateway;

pub use banyan_member::node;
