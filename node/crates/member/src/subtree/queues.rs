//! The queues of a shard, which its leader's tasks process: notifications, asynchronous requests, channel messages,
//! commands for managed devices, and expiry times.

pub(super) mod channel;
pub(super) mod commands;
pub(super) mod deletions;
pub(super) mod expiry;
pub(super) mod feeds;
pub(super) mod observer;
pub(super) mod outbox;
pub(super) mod signals;

mod deferred;
mod shard_time;
mod subscriptions;

pub use subscriptions::SubscriptionBacklog;
