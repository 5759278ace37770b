//! Client of the cluster: finds the shard that owns a path and the node that leads it, and repeats the request until
//! there is an answer or the deadline passes.
//!
//! Use one [`Client`] for each process. It follows the directory's map on any node that answers, keeps one multiplexed
//! stream to each node, learns leaders from the answers, and uses one [`RequestId`] for all attempts of a mutating
//! request: a retry after a leader change, a broken stream or a busy node is never a second write.
//!
//! [`observe`] returns new instances of containers as they arrive.
//!
//! Invariants: at most [`Config::in_flight_max`] requests and [`Config::in_flight_bytes_max`] octets are in flight, and
//! further ones are refused at once; requests to one subtree leave capacity for the others; every call ends by its
//! deadline; a write with an unknown result is reported as [`RequestError::OutcomeUnknown`], never as a failure after
//! which a different request would be safe.
//!
//! [`RequestId`]: banyan_model::RequestId

pub use renamed::*;

pub mod cluster;
mod config;
pub mod edges;
mod error;
mod target;
mod timeouts;

mod admission;
mod client;
pub mod keys;
mod known_scls;
pub mod observe;
mod one_request;
mod operator;
mod request;
mod route;
mod session;
pub mod stored;

mod link;
mod map;
mod renamed;
mod transport;

pub use admission::{AdmissionLimiter, Capacity, Permit};
pub use client::{AdmissionRefusals, Client, ShardPlace};
pub use config::{Config, ConfigError};
pub use error::RequestError;
pub use map::{Map, Member};
pub use one_request::{as_one_request, number_for_name};
pub use operator::admin;
pub use request::OVERLOADED_RETRY_AFTER;
pub use transport::{EDGE_NAME, NODE_NAME, Tls, TransportError, connect, endpoint};
