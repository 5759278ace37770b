//! Tests of MQTT and CoAP.

#![allow(clippy::unwrap_used, reason = "helpers of tests, too")]

mod coap;
mod mqtt;
