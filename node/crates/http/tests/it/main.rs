//! Tests of the HTTP binding over a loopback port: raw requests as data, and a fake tree behind it.

#![allow(clippy::unwrap_used, reason = "test helpers may unwrap")]

mod bench;

mod calling;
mod clients;
mod credentials;
mod half_closed;
mod hostile;
mod listing;
mod live;
mod mapping;
mod outwards;
mod psk;
mod readings;
mod relay;
mod secure;
