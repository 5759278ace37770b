//! A cluster member: all modules that hold state.
//!
//! In reading order: settings ([`config`]), logging ([`telemetry`]) and the admin port ([`admin`]); the path of a
//! request from the gRPC port ([`rpc`]) through [`request`] to its shard and subtree ([`subtree`]), the only module
//! that changes the tree, always through the log; notification delivery ([`delivery`]); work for managed devices
//! (`devices`); members, shards and their placement ([`directory`]); M2M node keys ([`security`]), some of which other
//! systems hand over ([`handover`]); continuous backup (`backup`); the read-only modes (`write_gate`). [`node`] assembles
//! these modules.
//! The rules of the tree are in `banyan-model`, which does not depend on them.
//!
//! This crate is internal: only the paths that `banyan` re-exports are covered by the compatibility promise.

pub mod admin;
mod backup;
mod broker;
pub mod clock;
pub mod config;
pub mod delivery;
mod devices;
pub mod directory;
pub mod handover;
pub mod node;
mod pacer;
mod renamed;
pub mod request;
pub mod rpc;
pub mod security;
pub mod subtree;
pub mod task;
pub mod telemetry;
mod write_gate;
