//! The cluster client: finds the shard that owns a path and the shard's leader, and retries the request until it gets a
//! response or the deadline passes.
//!
//! Use one [`Client`] per process. The client follows the cluster map on any responsive node, keeps one multiplexed
//! stream to each node, and learns the leaders from responses. All attempts of a mutating request use the same
//! [`RequestId`], so a retry after a leader change, a broken stream or a busy node never writes twice.
//!
//! [`observe`] returns new instances of containers as they arrive.
//!
//! Invariants:
//!
//! - At most [`Config::in_flight_max`] requests and [`Config::in_flight_bytes_max`] bytes are in flight. Further
//!   requests are rejected immediately.
//! - Requests to one subtree leave capacity for the others.
//! - Every call returns by its deadline.
//! - A write with an unknown result is reported as [`RequestError::OutcomeUnknown`], never as a failure after which a
//!   new request would be safe.
//!
//! [`RequestId`]: banyan_model::RequestId

pub use renamed::*;

pub mod cluster;
mod config;
pub mod edges;
mod error;
mod target;
mod timeouts;

mod actor;
mod admission;
mod client;
mod failover;
pub mod keys;
mod known_scls;
mod live;
pub mod observe;
mod one_request;
mod operator;
pub mod registry;
mod request;
mod route;
mod session;
pub mod stored;
mod usage;

#[doc(hidden)]
pub mod internal;
mod link;
mod map;
mod remote_clock;
mod renamed;
mod transport;

pub use actor::Actor;
pub use admission::{AdmissionLimiter, Capacity, Permit};
pub use client::{AdmissionRefusals, Client, ShardPlace};
pub use config::{Config, ConfigError};
pub use error::RequestError;
pub use map::{Map, Member};
pub use one_request::{as_one_request, number_for_name};
pub use operator::admin;
pub use request::OVERLOADED_RETRY_AFTER;
pub use transport::{EDGE_NAME, NODE_NAME, Tls, TransportError, connect, endpoint};
