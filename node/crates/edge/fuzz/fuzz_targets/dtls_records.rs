//! The record layer is private to its crate, so this target includes its files.

#![no_main]
#![allow(dead_code, reason = "only the listener uses the handshake's parts")]

#[path = "../../../coap/src/protocol/dtls"]
mod dtls {
    mod channel;
    mod cipher;
    mod datagrams;
    mod hello;
    mod record_checks;

    libfuzzer_sys::fuzz_target!(|bytes: &[u8]| record_checks::check(bytes));
}
