//! Support for the tests of all crates. A failure in any helper panics, which fails the test.
//!
//! [`skip`] reports a check that this machine cannot run, [`form`] selects the size of a test, [`schema`] validates XML against the
//! official schemas, and [`mqtt`] encodes packets. With their features, `wait` polls for a condition and steps the `clock`,
//! `certificates` issues certificates, and `clients` adds an HTTP/1.1 client (`http`) and an MQTT client (in [`mqtt`]).
//!
//! This crate is internal. It depends on no other crate of the project, and no shipped binary links it.

#[cfg(feature = "certificates")]
pub mod certificates;
#[cfg(feature = "wait")]
pub mod clock;
pub mod form;
#[cfg(feature = "clients")]
pub mod http;
pub mod mqtt;
pub mod schema;
pub mod skip;
#[cfg(feature = "wait")]
pub mod wait;
