//! Properties that hold for any input. The fuzz target `lwm2m` includes this file.

use super::{Format, ObjectDefinition, ResourcePath, Resources, decode, encode, stored_definitions};
use std::sync::LazyLock;

pub(crate) const FORMATS: [Format; 9] = [
    Format::Text,
    Format::Opaque,
    Format::Link,
    Format::Cbor,
    Format::Tlv,
    Format::Json,
    Format::SenmlJson,
    Format::SenmlCbor,
    Format::Lwm2mCbor,
];
/// Object 3442 has a resource of every type, and 33000 has no definition.
const PATHS: [&[u16]; 8] =
    [&[], &[3], &[3442], &[3442, 0], &[3442, 0, 150], &[3442, 0, 160], &[3442, 0, 1130, 1], &[33_000, 0, 1]];

pub(crate) static RESOURCES: LazyLock<Resources> = LazyLock::new(Resources::default);

/// Checks that parsing does not panic, and that its result survives a round trip. The first byte selects the parser,
/// and the second the requested path.
pub(crate) fn check(input: &[u8]) {
    let [parser, path, bytes @ ..] = input else { return };
    match FORMATS.get(usize::from(*parser)) {
        Some(format) => payload(*format, &ResourcePath::of(PATHS[usize::from(*path) % PATHS.len()]), bytes),
        None => definitions(bytes),
    }
}

fn payload(format: Format, path: &ResourcePath, bytes: &[u8]) {
    let read = |bytes: &[u8]| decode(Some(format.number()), "/lw", path, bytes, &RESOURCES);
    let Ok(mut decoded) = read(bytes) else { return };
    assert!(decoded.rejected.iter().all(|why| why.len() < 2_000 && !why.contains(char::is_control)));
    for entry in &mut decoded.entries {
        assert!(entry.path.ids().starts_with(path.ids()) && entry.path.parameter().is_some());
        (entry.time, entry.unit) = (None, None);
    }
    // Without a definition, text formats do not preserve the type.
    decoded.entries.retain(|entry| RESOURCES.kind(&entry.path).is_some());
    decoded.entries.sort_by(|a, b| a.path.cmp(&b.path));
    if let Ok(written) = encode(format, "/lw", path, &decoded.entries, &RESOURCES) {
        assert_eq!(read(&written).map(|again| again.entries), Ok(decoded.entries));
    }
}

fn definitions(bytes: &[u8]) {
    if let Ok(objects) = ObjectDefinition::read_xml(bytes)
        && let Ok(document) = stored_definitions::write(&objects)
    {
        assert_eq!(ObjectDefinition::read_xml(document.as_bytes()), Ok(objects));
    }
}
