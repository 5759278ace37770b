//! The TLV format (LwM2M 1.1 Core 7.4.3). It does not encode types, so a value without a definition remains bytes.

use super::{
    CodecError, DataType, Format, ResourcePath, Value,
    decode::Collector,
    encode::{Field, Scalar},
    plain,
    value::widen,
};

const OBJECT_INSTANCE: u8 = 0;
const RESOURCE_INSTANCE: u8 = 1;
const MULTIPLE_RESOURCE: u8 = 2;
const RESOURCE: u8 = 3;
/// A length field has at most 24 bits.
const LENGTH_MAX: usize = (1 << 24) - 1;
const NO_OBJECT_IDS: &str = "it carries no object ids";

pub(super) fn read(payload: &[u8], collector: &mut Collector<'_>) -> Result<(), CodecError> {
    match collector.path.ids() {
        [] => Err(Format::Tlv.unsuitable(NO_OBJECT_IDS)),
        ids => read_level(ids, 0, payload, collector),
    }
}

/// Parses the elements nested in a parent. `parent_level` is the index of the parent's id in a path, or 0 at the top
/// level.
fn read_level(
    above: &[u16],
    parent_level: usize,
    mut rest: &[u8],
    collector: &mut Collector<'_>,
) -> Result<(), CodecError> {
    let malformed = |cause: &str| Format::Tlv.malformed(format!("in {}, {cause}", ResourcePath::of(above)));
    while let Some(&first) = rest.split_off_first() {
        let mut number = |length: u8| {
            let bytes = rest.split_off(..usize::from(length));
            bytes.map(unsigned).ok_or_else(|| malformed("the header of an element is truncated"))
        };
        let id = number(1 + (first >> 5 & 1))? as u16;
        let length = match first >> 3 & 3 {
            0 => usize::from(first & 7),
            bytes => number(bytes)? as usize,
        };
        let content = rest.split_off(..length);
        let content = content
            .ok_or_else(|| malformed(&format!("element {id} has only {} of {length} bytes", rest.len())))?;
        let level = match first >> 6 {
            OBJECT_INSTANCE => 1,
            RESOURCE_INSTANCE => 3,
            _ => 2,
        };
        // Some devices omit the only instance of an object.
        let parent = if above.len() == 1 && level == 2 { &[above[0], 0] } else { above };
        let parent = parent.get(..level).filter(|_| level > parent_level);
        let parent = parent.ok_or_else(|| malformed(&format!("element {id} is at the wrong level")))?;
        let path = ResourcePath::of(parent).child(id);
        if matches!(first >> 6, OBJECT_INSTANCE | MULTIPLE_RESOURCE) {
            read_level(path.ids(), level, content, collector)?;
        } else {
            let value = value(content, collector.resources.data_type(&path).unwrap_or(DataType::Opaque));
            collector.add_value(path, value)?;
        }
    }
    Ok(())
}

fn value(bytes: &[u8], data_type: DataType) -> Result<Value, String> {
    let bits = || unsigned(bytes);
    match (data_type, bytes.len()) {
        (DataType::Opaque, _) => Ok(Value::Opaque(bytes.to_vec())),
        (DataType::String | DataType::CoreLink, _) => plain::read(bytes, Some(data_type)),
        (DataType::Integer | DataType::Time, length @ (1 | 2 | 4 | 8)) => {
            let unused = 64 - 8 * length;
            Ok(Value::Integer((bits() << unused).cast_signed() >> unused))
        }
        (DataType::Unsigned, 1 | 2 | 4 | 8) => Ok(Value::integer(bits().into())),
        (DataType::Float, 4) => Ok(Value::Float(widen(f32::from_bits(bits() as u32)))),
        (DataType::Float, 8) => Ok(Value::Float(f64::from_bits(bits()))),
        (DataType::Boolean, 1) => data_type.parse(&bits().to_string()),
        (DataType::ObjectLink, 4) => Ok(Value::Link((bits() >> 16) as u16, bits() as u16)),
        (_, length) => Err(format!("{length} is not a valid length for the type {}", data_type.name())),
    }
}

fn unsigned(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

/// Writes the resources of one object instance.
pub fn write(resources: &[(u16, Value)]) -> Vec<u8> {
    resources.iter().flat_map(|(id, value)| element(RESOURCE, *id, &content(Scalar::of(value)))).collect()
}

pub(super) fn write_fields(path: &ResourcePath, fields: &[Field<'_>]) -> Result<Vec<u8>, CodecError> {
    let bytes = match *path.ids() {
        [] => return Err(Format::Tlv.unsuitable(NO_OBJECT_IDS)),
        [_] => write_level(fields, 1),
        [_, _, resource] if fields.is_empty() => element(MULTIPLE_RESOURCE, resource, &[]),
        [_, _] | [_, _, _] => write_level(fields, 2),
        _ => write_level(fields, 3),
    };
    if bytes.len() > LENGTH_MAX { Err(Format::Tlv.unsuitable("the values exceed 16 MiB")) } else { Ok(bytes) }
}

/// Writes one element for each id at index `level` of the paths.
fn write_level(fields: &[Field<'_>], level: usize) -> Vec<u8> {
    let write_group = |group: &[Field<'_>]| {
        let Field { ids, value } = group[0];
        match (level, ids.len()) {
            (1, _) => element(OBJECT_INSTANCE, ids[1], &write_level(group, 2)),
            (2, 3) => element(RESOURCE, ids[2], &content(value)),
            (2, _) => element(MULTIPLE_RESOURCE, ids[2], &write_level(group, 3)),
            _ => element(RESOURCE_INSTANCE, ids[3], &content(value)),
        }
    };
    fields.chunk_by(|a, b| a.ids[level] == b.ids[level]).flat_map(write_group).collect()
}

fn content(value: Scalar<'_>) -> Vec<u8> {
    let shortest = |bytes: [u8; 8], fits: &dyn Fn(&usize) -> bool| {
        bytes[8 - [1, 2, 4].into_iter().find(fits).unwrap_or(8)..].to_vec()
    };
    match value {
        Scalar::Integer(number) | Scalar::Time(number) => {
            shortest(number.to_be_bytes(), &|length| matches!(number >> (8 * length - 1), 0 | -1))
        }
        Scalar::Unsigned(number) => shortest(number.to_be_bytes(), &|length| number >> (8 * length) == 0),
        Scalar::Float(number) => number.to_be_bytes().to_vec(),
        Scalar::Boolean(value) => vec![u8::from(value)],
        Scalar::Text(text) => text.into(),
        Scalar::Opaque(bytes) => bytes.to_vec(),
        Scalar::Link(object, instance) => [object.to_be_bytes(), instance.to_be_bytes()].concat(),
    }
}

fn element(kind: u8, id: u16, content: &[u8]) -> Vec<u8> {
    let length = (content.len() as u64).to_be_bytes();
    let (length_bits, length_bytes) = match content.len() {
        ..8 => (length[7], 0),
        8..256 => (1 << 3, 1),
        256..65_536 => (2 << 3, 2),
        _ => (3 << 3, 3),
    };
    let is_long_id = id > 255;
    let first = kind << 6 | u8::from(is_long_id) << 5 | length_bits;
    [&[first], &id.to_be_bytes()[usize::from(!is_long_id)..], &length[8 - length_bytes..], content].concat()
}
