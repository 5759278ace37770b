//! The load generator: its requests, their pace, and the measurements.
//!
//! It runs on one thread, because it shares the machine with the measured programs. A worker is a connection with one
//! request in flight. A run drives many workers at once, either as fast as responses arrive ([`pace::Pace::Closed`]) or
//! on a fixed schedule ([`pace::Pace::Fixed`]). With a schedule, latencies count from the time when a request was due,
//! not from when it could be sent, so that a server cannot hide a stall (no coordinated omission).

pub mod attack;
pub mod command;
pub mod compare;
pub mod devices;
pub mod discovery;
pub mod etcd;
pub mod failover;
pub mod gateways;
pub mod handshakes;
pub mod idle;
pub mod idle_server;
pub mod members;
pub mod nodes;
pub mod observe;
pub mod onem2m;
pub mod overload;
pub mod pace;
mod rates;
pub mod report;
pub mod soak;
pub mod space;
pub mod throttle;
pub mod tracing;
mod turns;
pub mod work;
