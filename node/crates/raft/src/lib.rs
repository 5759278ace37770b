//! Many Raft groups on one node; the only crate that uses openraft.
//!
//! [`Groups`] holds the node's replicas. Each is a [`Group`], which accepts proposals and reports whether it may serve
//! reads. A [`Replica`] defines the meaning of the entries, and the caller of [`Links::attach`] transports the frames.
//! Commands, replies and frames are opaque to this crate, which is independent of the transport.
//!
//! Data on disk and on the wire uses `banyan.v1` from raft.proto, never an openraft type.
//!
//! Invariants: nothing is acknowledged before it is on disk on a quorum; the log is purged only up to the durable
//! state; every proposal completes exactly once; every queue is bounded.

pub use renamed::*;

mod config;
mod error;
mod replica;

mod group;
mod groups;
mod hibernation;
mod leader;
mod proposal;
mod reads;
mod shared;
mod start;
mod survivor;
mod timers;

mod disk_space;
mod load;
mod log;
mod log_budget;
mod machine;
mod reclaim;
mod rejection;
mod replay;
mod shipping;
mod snapshot;

mod commit_pace;
mod link;
mod network;
mod reversion;
mod serve;
mod spare;

mod runtime;
mod task;

#[cfg(debug_assertions)]
pub mod simulation;

#[doc(hidden)]
pub mod internal;

mod renamed;
#[cfg(test)]
mod suite;
mod types;
mod wire;

pub use config::{Config, ConfigError};
pub use error::{ChangeError, CopyError, NotLeader, ProposeError, StartError};
pub use group::{Group, GroupStatus, Leadership};
pub use groups::Groups;
pub use link::{FrameSink, FrameStream, Link, Links};
pub use load::first_state;
pub use reads::ReadProof;
pub use replay::Replay;
pub use replica::{Replica, Stop};
pub use shipping::LogPosition;
pub use snapshot::Copy;
pub use survivor::{SurvivorError, SurvivorState};
