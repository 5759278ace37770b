//! Queues of a shard, which the tasks of its leader work off: notifies, asynchronous requests, messages in channels, commands for
//! managed devices, and expiry times.

pub(super) mod channel;
pub(super) mod commands;
pub(super) mod expiry;
pub(super) mod observer;
pub(super) mod outbox;
pub(super) mod signals;

mod deferred;
mod shard_time;
mod subscriptions;

pub use subscriptions::SubscriptionBacklog;
