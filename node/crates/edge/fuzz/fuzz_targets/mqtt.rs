#![no_main]

#[path = "../../../mqtt/tests/it/protocol/pieces.rs"]
mod pieces;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    pieces::check(bytes);
});
