//! Access to the cluster: forwards requests to their shard leader and returns the responses.
//!
//! In reading order: `forward` receives the requests of all bindings and applies the rules for registrations
//! (`registration`) and contacts; `poll` serves long polls and `listing` long listings; `readings` merges a container's
//! readings and `live` streams new ones; `route` finds the route to another SCL; `channel_requests` sends to an SCL
//! that has to poll; `closures` receives revocations; `definitions` caches the
//! types that an operator has added; `desired` gives a device its secret values.

pub(crate) mod channel_requests;
pub mod definitions;
pub mod desired;
pub(crate) mod route;
pub mod subscriber;
pub(crate) mod text_content;

mod closures;
mod contacts;
mod forward;
mod listing;
mod live;
mod poll;
mod readings;
mod registration;
mod unreached;

pub use closures::{Revocable, follow};
pub use contacts::Contacts;
pub use forward::Forwarder;
pub use listing::Listings;
pub use live::LiveStreams;
pub use poll::Polls;
pub use registration::{IvalPolicy, Registrations};
pub use unreached::UnreachedSubscribers;

use banyan_model::Timestamp;
use banyan_program::clock;
use std::time::Duration;

/// Timeout for a query to the key group; a failover takes less than two seconds.
pub const KEYS_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the current time of the local clock.
pub fn now() -> Timestamp {
    Timestamp(clock::now_ms())
}
