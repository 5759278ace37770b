//! Device management protocols, without sockets or clocks (docs/device-management.md).
//!
//! In reading order: [`login`] challenges a device and verifies its response, and [`challenge`] responds to a device's
//! challenge. [`text`] and [`document`] parse the XML that devices send. [`common`] has the types that all protocols
//! share. [`cwmp`], [`dm`] and [`lwm2m`] implement TR-069, OMA DM and LwM2M. [`edit`] describes the changes that
//! applications request. [`mapping`] translates a device's parameters into management objects, and [`location`] parses
//! its position.
//!
//! A session consumes a message and returns the response. The edge transports both, and writes the session's results to
//! the tree.

pub mod challenge;
pub mod login;

pub mod document;
pub mod text;

pub mod common;

pub mod cwmp;

pub mod dm;
pub mod edit;
pub mod lwm2m;

pub mod location;
pub mod mapping;

#[doc(hidden)]
pub mod internal;
mod renamed;
