//! Connections and their limits, for every protocol.
//!
//! In reading order: an [`Acceptor`] accepts TCP connections within the limits for each [`Source`]. A [`Channel`] turns
//! a connection into a [`Stream`] and a [`Peer`]: [`Plain`], behind a load balancer ([`Proxied`]), over [`tls`], or
//! with the pre-shared keys of [`mid`], which yield a [`session`]. [`websocket`] carries a stream over HTTP.
//! [`RequestRates`], [`Budget`] and [`FairPool`] limit requests, memory and long-lived resources. [`TenantMemory`] and
//! [`ConnectionSlot`] give each tenant a share of the memory and of the connections, and [`FairQueue`] of work that waits.
//! A [`Drain`] closes the connections gradually when the edge stops.
//!
//! This crate is internal: only the paths that `banyan-binding` re-exports are covered by the compatibility promise.

mod acceptor;
mod budget;
pub mod channel;
mod drain;
mod peer;
mod pool;
mod proxied;
mod queue;
mod rates;
mod refusals;
mod slots;
mod source;
mod tenant_id;

pub mod mid;
pub mod percent;
pub mod plain_answer;
pub mod session;
pub mod tls;
pub mod websocket;

pub use acceptor::{Acceptor, HalfOpen, ListenerControl, NewConnection};
pub use budget::{Budget, Share, TenantMemory, budget_output, fair_budget, resize_budget};
pub use channel::{AcceptFuture, Channel, Plain, Stream};
pub use drain::Drain;
pub use peer::Peer;
pub use pool::{FairPermit, FairPool};
pub use proxied::Proxied;
pub use queue::{FairQueue, QueuePermit};
pub use rates::{PerSecond, Rates, RequestRates, Unmetered, tenant};
pub use refusals::RefusalCounters;
pub use slots::{ConnectionSlot, SlotDismissal};
pub use source::Source;
pub use tenant_id::TenantId;
