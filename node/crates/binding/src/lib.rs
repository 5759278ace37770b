//! The protocol bindings of TS 102 921: they turn requests into `RequestPrimitive`s and `ResponsePrimitive`s into
//! answers, and make no decisions in between.
//!
//! In reading order: [`handler`] is the interface to the component that answers. `request` has what no protocol owns,
//! among it [`identity`], which determines the requestingEntity. [`session`] describes a proved channel of mId and
//! [`mid`] sets such channels up, [`tls`] reads key files. [`Acceptor`] takes connections for every protocol: [`http`] is
//! Annex C (server and client), [`coap`] Annex D, [`mqtt`] takes values, [`websocket`] brings them from browsers. The limits in each `Config` bound the cost of a peer's input; no
//! input can make a connection's task panic, let alone the process.

mod acceptor;
mod peer;
mod percent;
mod proxied;
mod request;

pub mod handler;
pub mod mid;
pub mod session;
pub mod tls;

pub mod coap;
pub mod http;
pub mod mqtt;
mod renamed;
pub mod websocket;

pub use acceptor::{Acceptor, HalfOpen, NewConnection};
pub use handler::Handler;
pub use proxied::Proxied;
pub use request::{
    budget::{Budget, Share},
    identity,
    pool::{FairPermit, FairPool},
    rates::{RequestRates, tenant},
};
