//! Tests of MQTT through the interface of the crate.

#![allow(clippy::unwrap_used, reason = "helpers of tests, too")]

mod protocol;
