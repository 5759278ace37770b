#![no_main]

use banyan_management::lwm2m::{
    Format, ObjectDefinition, ResourcePath, Resources, decode, encode, stored_definitions,
};

#[path = "../../../management/src/lwm2m/tests/fuzz.rs"]
mod fuzz;

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::check(input));
