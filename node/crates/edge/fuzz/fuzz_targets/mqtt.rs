#![no_main]

#[path = "../../../mqtt/tests/it/protocol/pieces.rs"]
mod pieces;

libfuzzer_sys::fuzz_target!(|octets: &[u8]| pieces::check(octets));
