//! Tests of CoAP through the crate's public interface.

#![allow(clippy::unwrap_used, reason = "test helpers may unwrap too")]

mod protocol;
