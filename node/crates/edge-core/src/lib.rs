//! The parts of an edge that all protocols share.
//!
//! In reading order: a protocol implements [`inbound::Inbound`] and gets the [`config`] that all listeners share. It checks its
//! clients with the [`guard`], passes their requests to the [`cluster`], or to the [`web`] service if it translates them to HTTP,
//! and registers its [`metrics`]. [`outbound`] runs the jobs of nodes, such as notifications. [`presence`] reports the
//! devices that are online. With [`topics`], one protocol serves an API on the MQTT listeners.
//!
//! This crate is internal: only the paths that `banyan-edge` re-exports are covered by the compatibility promise.

pub mod cluster;
pub mod config;
pub mod guard;
pub mod inbound;
pub mod metrics;
pub mod outbound;
pub mod presence;
pub mod topics;
pub mod web;
