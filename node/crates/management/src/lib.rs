//! Protocols for the management of devices, without sockets and clocks (docs/device-management.md).
//!
//! In reading order: [`login`] challenges a device and checks its answer, [`challenge`] answers that of a device;
//! [`text`] and [`document`] read XML as devices write it; [`common`] has the types that all protocols share;
//! [`cwmp`] has the messages and the session of TR-069, [`dm`] those of OMA DM, and [`lwm2m`] those of LwM2M;
//! [`edit`] has what applications change in either; [`mapping`] translates what a device says of itself into management objects of the tree, and [`location`] has its position.
//!
//! A session takes a message and returns the answer. The edge carries both, and writes what the session has learnt into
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

mod renamed;
