#![no_main]

use banyan_management::lwm2m::{self, ResourcePath, Resources};
use std::sync::LazyLock;

/// The Content-Formats of JSON and CBOR.
const FORMATS: [u32; 2] = [110, 112];

static RESOURCES: LazyLock<Resources> = LazyLock::new(Resources::default);

libfuzzer_sys::fuzz_target!(|octets: &[u8]| {
    for format in FORMATS {
        let entries = lwm2m::read(Some(format), &ResourcePath::of(&[3, 0]), octets, &RESOURCES);
        for entry in entries.unwrap_or_default() {
            assert_eq!(ResourcePath::parse(&entry.path.to_string()), Some(entry.path));
        }
    }
});
