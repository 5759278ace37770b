//! Checks that `cargo proto` was run after the last change to a message. The generator records digests of its input and
//! output, so that the test build does not need it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use xxhash_rust::xxh3::xxh3_64;

#[test]
fn generated_code_is_current() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = BTreeMap::new();
    for dir in ["banyan/v1", "src/generated"] {
        for file in fs::read_dir(package.join(dir)).expect("the directory exists") {
            let name = format!("{dir}/{}", file.expect("readable").file_name().to_string_lossy());
            let digest = xxh3_64(&fs::read(package.join(&name)).expect("readable"));
            found.insert(name, format!("{digest:016x}"));
        }
    }
    found.remove("src/generated/digests.txt");
    let found: String = found.iter().map(|(name, digest)| format!("{digest} {name}\n")).collect();
    assert_eq!(
        found,
        include_str!("../../generated/digests.txt"),
        "the .proto files and the code differ: run `cargo proto`"
    );
}
