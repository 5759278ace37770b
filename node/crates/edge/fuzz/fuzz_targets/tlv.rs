#![no_main]

use banyan_management::lwm2m::{self, ResourcePath, Resources};
use std::sync::LazyLock;

static RESOURCES: LazyLock<Resources> = LazyLock::new(Resources::default);

libfuzzer_sys::fuzz_target!(|octets: &[u8]| {
    for ids in [&[3][..], &[3, 0], &[3303, 0, 5700]] {
        let entries = lwm2m::read(Some(lwm2m::TLV), &ResourcePath::of(ids), octets, &RESOURCES);
        for entry in entries.unwrap_or_default() {
            assert_eq!(ResourcePath::parse(&entry.path.to_string()), Some(entry.path));
        }
    }
});
