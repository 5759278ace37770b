//! The LwM2M server, tested with mock devices against one node and an edge in this process.

#![allow(clippy::unwrap_used, reason = "helpers of tests, too")]

mod bootstrap;
mod definitions;
mod device;
mod firmware;
mod notifications;
mod objects;
mod operations;
mod profiles;
mod quirks;
mod registration;
mod scl;
