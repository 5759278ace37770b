//! The subtrees on this node: replicas that apply the log, and actors through which all writes to a subtree pass.
//!
//! [`Shards`] holds this node's replicas. A shard leader has an actor for every subtree in use. The actor authorizes
//! and orders the writes to its subtree, and proposes each without waiting for the previous one. The response callback
//! travels with the log entry. Reads bypass the actors: they check the lease and use a short-lived view of the local
//! state on the caller's thread.
//!
//! ```text
//! supervisor            one per node: restarts the actor of a shard
//!   shard               one per replica: follows the leadership, restarts the actor of a subtree
//!     subtree           one per subtree in use, only on the leader; stops when idle
//! ```
//!
//! Invariants: an actor holds no durable state; every request gets exactly one response, even if its actor panics; no
//! mailbox holds more than its permits; a replica that cannot read its state stops and never guesses.

pub use crate::renamed::subtree::*;

mod config;
mod error;
mod handle;
mod limit_usage;
mod metrics;
mod remote_rights;
mod rights;
mod shards;

mod shard;
mod supervisor;

mod requests;
mod storage;

mod state;

mod queues;

#[cfg(any(debug_assertions, test))]
pub mod simulation;

pub use config::{Config, ConfigError};
pub use error::{ShardError, StartError};
pub use handle::ShardHandle;
pub use metrics::Metrics;
pub(crate) use queues::feeds::{Attachment, EventQueue, Match, ShardEvent};
pub use queues::{
    SubscriptionBacklog,
    channel::{PollResult, WaitingPoll},
    commands::PendingCommands,
    observer::{Arrived, FirstInstance, Observer},
    outbox::Backlog,
    signals::Due,
};
pub use requests::{
    Explanation,
    write::{Answer, Write},
};
pub(crate) use requests::{
    audit::record as audit_record,
    broker::{MissingContainer, creation},
    read::ReadResponse,
    topics::TopicFilter,
};
pub use rights::{Lease, LeaseFuture, Rights, RightsError, Source};
pub use shards::{Shards, WeakShards};
pub(crate) use state::{rebuild::RebuiltShard, restore_entry::encode_renumbering};
