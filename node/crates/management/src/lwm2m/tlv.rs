//! The TLV format (LwM2M 1.1 Core 7.4.3).

use super::{ENTRIES_MAX, Entry, Kind, PayloadError, ResourcePath, Resources, Value, value::widen};

const OBJECT_INSTANCE: u8 = 0;
const RESOURCE_INSTANCE: u8 = 1;
const MULTIPLE_RESOURCE: u8 = 2;
const RESOURCE: u8 = 3;
const MALFORMED: PayloadError = PayloadError::Malformed("TLV");

pub(super) fn read(
    path: &ResourcePath,
    payload: &[u8],
    resources: &Resources,
) -> Result<Vec<Entry>, PayloadError> {
    let mut entries = Vec::new();
    read_level(path.ids(), 0, payload, resources, &mut entries)?;
    Ok(entries)
}

/// Parses the elements nested in a parent. `parent_level` is the index of the parent's id in a path, or 0 at the top
/// level.
fn read_level(
    above: &[u16],
    parent_level: usize,
    mut rest: &[u8],
    resources: &Resources,
    entries: &mut Vec<Entry>,
) -> Result<(), PayloadError> {
    while let Some(&first) = rest.split_off_first() {
        let mut number = |length: u8| {
            let bytes = rest.split_off(..usize::from(length)).ok_or(MALFORMED)?;
            Ok(bytes.iter().fold(0_usize, |sum, octet| sum << 8 | usize::from(*octet)))
        };
        let id = u16::try_from(number(1 + (first >> 5 & 1))?).map_err(|_| MALFORMED)?;
        let length = match first >> 3 & 3 {
            0 => usize::from(first & 7),
            bytes => number(bytes)?,
        };
        let content = rest.split_off(..length).ok_or(MALFORMED)?;
        let level = match first >> 6 {
            OBJECT_INSTANCE => 1,
            RESOURCE_INSTANCE => 3,
            _ => 2,
        };
        // Some devices omit the only instance of an object.
        let parent = if above.len() == 1 && level == 2 { &[above[0], 0] } else { above };
        let path = ResourcePath::of(parent.get(..level).filter(|_| level > parent_level).ok_or(MALFORMED)?)
            .child(id);
        if matches!(first >> 6, OBJECT_INSTANCE | MULTIPLE_RESOURCE) {
            read_level(path.ids(), level, content, resources, entries)?;
        } else if entries.len() == ENTRIES_MAX {
            return Err(PayloadError::TooLong);
        } else {
            let value = value(content, resources.kind(&path));
            entries.push(Entry::new(path, value));
        }
    }
    Ok(())
}

/// Parses a value of the given type. If the type is unknown or does not match, it is inferred from the bytes.
fn value(bytes: &[u8], kind: Option<Kind>) -> Value {
    let integer = || {
        let first = i64::from(bytes.first()?.cast_signed());
        let number = bytes[1..].iter().fold(first, |sum, octet| sum << 8 | i64::from(*octet));
        matches!(bytes.len(), 1 | 2 | 4 | 8).then_some(Value::Integer(number))
    };
    let float = || match *bytes {
        [a, b, c, d] => Some(widen(f32::from_be_bytes([a, b, c, d]))),
        _ => Some(f64::from_be_bytes(bytes.try_into().ok()?)),
    };
    let text = || std::str::from_utf8(bytes).ok().map(|text| text.trim_end_matches('\0').to_owned());
    let typed = match (kind, bytes) {
        (Some(Kind::Integer), _) => integer(),
        (Some(Kind::Float), _) => float().filter(|number| number.is_finite()).map(Value::Float),
        (Some(Kind::Boolean), [octet]) => Some(Value::Boolean(*octet != 0)),
        (Some(Kind::Text), _) => text().map(Value::Text),
        (Some(Kind::Opaque), _) => Some(Value::Opaque(bytes.to_vec())),
        (Some(Kind::Link), &[a, b, c, d]) => {
            Some(Value::Link(u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d])))
        }
        _ => None,
    };
    let printable = || {
        text()
            .filter(|text| text.len() == bytes.len() && !text.chars().any(char::is_control))
            .map(Value::Text)
    };
    typed.or_else(printable).or_else(integer).unwrap_or_else(|| Value::Opaque(bytes.to_vec()))
}

/// Writes the resources of one object instance.
pub fn write(resources: &[(u16, Value)]) -> Vec<u8> {
    let mut out = Vec::new();
    for (id, value) in resources {
        let content = match value {
            Value::Integer(number) => {
                let fits = |length: &usize| matches!(number >> (8 * length - 1), 0 | -1);
                number.to_be_bytes()[8 - [1, 2, 4].into_iter().find(fits).unwrap_or(8)..].to_vec()
            }
            Value::Float(number) => number.to_be_bytes().to_vec(),
            Value::Boolean(value) => vec![u8::from(*value)],
            Value::Text(text) => text.clone().into_bytes(),
            Value::Opaque(bytes) => bytes.clone(),
            Value::Link(object, instance) => [object.to_be_bytes(), instance.to_be_bytes()].concat(),
        };
        let length = (content.len() as u64).to_be_bytes();
        let (length_bits, length_octets) = match content.len() {
            ..8 => (length[7], 0),
            8..256 => (1 << 3, 1),
            256..65_536 => (2 << 3, 2),
            _ => (3 << 3, 3),
        };
        let is_long_id = *id > 255;
        out.push(RESOURCE << 6 | u8::from(is_long_id) << 5 | length_bits);
        out.extend(&id.to_be_bytes()[usize::from(!is_long_id)..]);
        out.extend(&length[8 - length_octets..]);
        out.extend(content);
    }
    out
}
