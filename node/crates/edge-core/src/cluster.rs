//! The way to the cluster: passes requests to the leader of their shard, and the answers back.
//!
//! In reading order: `forward` takes the requests of all bindings, with the rules for registrations (`registration`) and
//! contacts; `poll` answers long polls, `listing` long listings, `readings` merges the readings of a container,
//! `live` streams new ones; `route`
//! finds the way to another SCL, `channel_requests` sends through one that has to poll; `tokens` looks bearer tokens up,
//! `closures` hears what was revoked.

pub(crate) mod channel_requests;
pub(crate) mod route;
pub(crate) mod text_content;

mod closures;
mod contacts;
mod forward;
mod listing;
mod live;
mod poll;
mod readings;
mod registration;
mod tokens;
mod unreached;

pub use closures::{Revocable, follow};
pub use contacts::Contacts;
pub use forward::Forwarder;
pub use listing::Listings;
pub use live::LiveStreams;
pub use poll::Polls;
pub use registration::{IvalPolicy, Registrations};
pub(crate) use tokens::Tokens;
pub(crate) use unreached::UnreachedSubscribers;

use banyan_model::Timestamp;
use banyan_program::clock;
use std::time::Duration;

/// Time limit for a question to the keys' group; a failover takes less than two seconds.
pub const KEYS_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the time by this machine's clock.
pub fn now() -> Timestamp {
    Timestamp(clock::now_ms())
}
