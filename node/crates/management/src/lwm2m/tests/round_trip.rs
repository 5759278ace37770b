//! Every type in every format, from the user's text through write and read.

use super::{
    fuzz::{self, FORMATS, RESOURCES},
    *,
};
use proptest::{collection::vec, num, prelude::*, sample::Index};

/// The single resources of the registry's test object, in the order of [`DataType::ALL`]. Adding 1,000 gives the
/// multiple resource of the same type.
const IDS: [u16; 9] = [110, 120, 125, 130, 140, 150, 160, 170, 180];
const OBJECT: u16 = 3_442;

fn value(data_type: DataType) -> BoxedStrategy<Value> {
    match data_type {
        DataType::String | DataType::CoreLink => {
            prop_oneof!["[^\0]{0,100}", "[-+ ]?[0-9.e]{0,6}"].prop_map(Value::Text).boxed()
        }
        DataType::Integer | DataType::Time => {
            let bits = prop_oneof![any::<i64>(), Just(i64::MIN), Just(i64::MAX)];
            (bits, prop_oneof![0..1, 0..64]).prop_map(|(bits, shift)| Value::Integer(bits >> shift)).boxed()
        }
        DataType::Unsigned => (prop_oneof![any::<u64>(), Just(u64::MAX)], prop_oneof![0..1, 0..64])
            .prop_map(|(bits, shift): (u64, i32)| Value::integer((bits >> shift).into()))
            .boxed(),
        DataType::Float => prop_oneof![num::f64::ANY, num::f32::ANY.prop_map(f64::from), -1e3..1e3]
            .prop_filter("finite", |number| number.is_finite())
            .prop_map(Value::Float)
            .boxed(),
        DataType::Boolean => any::<bool>().prop_map(Value::Boolean).boxed(),
        DataType::Opaque => vec(any::<u8>(), 0..300).prop_map(Value::Opaque).boxed(),
        DataType::ObjectLink => any::<(u16, u16)>().prop_map(|(object, id)| Value::Link(object, id)).boxed(),
    }
}

/// Generates a resource and two resource instances of each type, in two object instances.
fn object() -> impl Strategy<Value = Vec<Entry>> {
    let mut entries = Vec::new();
    for (id, data_type) in IDS.into_iter().zip(DataType::ALL) {
        for ids in [&[OBJECT, 0, id][..], &[OBJECT, 300, id + 1_000, 0], &[OBJECT, 300, id + 1_000, 256]] {
            let path = ResourcePath::of(ids);
            assert_eq!(RESOURCES.data_type(&path), Some(data_type), "{path}");
            entries.push(value(data_type).prop_map(move |value| Entry::new(path.clone(), value)));
        }
    }
    entries
}

fn check_request(root: &str, path: &ResourcePath, all: &[Entry]) {
    let mut entries = all.to_vec();
    entries.retain(|entry| entry.path.ids().starts_with(path.ids()));
    entries.sort_by(|a, b| a.path.cmp(&b.path));
    let single_type = RESOURCES.data_type(path).filter(|_| entries[0].path == *path);
    for format in FORMATS {
        let is_possible = match format {
            Format::Text | Format::Cbor => single_type.is_some(),
            Format::Opaque => single_type == Some(DataType::Opaque),
            Format::Link => single_type == Some(DataType::CoreLink),
            Format::Tlv => !path.ids().is_empty(),
            _ => true,
        };
        let written = encode(format, root, path, &entries, &RESOURCES).ok();
        let read =
            written.map(|bytes| decode(Some(format.number()), root, path, &bytes, &RESOURCES).unwrap());
        let expected = is_possible.then(|| Decoded { entries: entries.clone(), rejected: Vec::new() });
        assert_eq!(read, expected, "{format} at {path}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn every_type_survives_every_format(entries in object(), root in "(/lwm2m)?") {
        let mut paths = std::collections::BTreeSet::new();
        for Entry { path, value, .. } in &entries {
            assert_eq!(RESOURCES.parse_value(path, &value.to_string()).as_ref(), Ok(value));
            paths.extend((0..=path.ids().len()).map(|length| ResourcePath::of(&path.ids()[..length])));
        }
        paths.iter().for_each(|path| check_request(&root, path, &entries));
    }

    #[test]
    fn a_damaged_payload_is_rejected_or_read_consistently(entries in object(), at: Index, byte: u8) {
        for (parser, format) in (0..).zip(FORMATS) {
            if let Ok(mut bytes) = encode(format, "", &ResourcePath::of(&[OBJECT]), &entries, &RESOURCES) {
                *at.get_mut(&mut bytes) = byte;
                fuzz::check(&[&[parser, 2], &bytes[..]].concat());
            }
        }
    }
}
