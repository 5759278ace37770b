#![no_main]

#[allow(dead_code, reason = "used by the other target")]
#[path = "../../../coap/tests/it/protocol/readers.rs"]
mod readers;

libfuzzer_sys::fuzz_target!(|octets: &[u8]| readers::blocks(octets));
