#![no_main]

libfuzzer_sys::fuzz_target!(|octets: &[u8]| banyan_fuzz::onem2m::read(octets));
