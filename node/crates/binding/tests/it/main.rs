//! Tests of the released interfaces that this crate implements itself.

#![allow(clippy::unwrap_used, reason = "test helpers may unwrap too")]

mod mqtt;
