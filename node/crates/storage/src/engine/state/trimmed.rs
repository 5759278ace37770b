//! Trimmed records: resources and instances without the fields that follow from their keys or from other fields.
//!
//! A record is trimmed only if expanding it restores every byte, so a change of `record.proto` can cost space but no data.

use super::{block, varint};

/// The protobuf tags of a `Record`, of a `Resource` and its `Path`, and of an `Instance` and its `MeasuredSpan`.
const RESOURCE: u8 = 0x0a;
const INSTANCE: u8 = 0x1a;
const PATH: u8 = 0x0a;
const SEGMENT: u8 = 0x0a;
const ID: u8 = 0x0a;
const SEQUENCE: u8 = 0x10;
const CREATED: u8 = 0x18;
const MODIFIED: u8 = 0x20;
const SPAN: u8 = 0x52;
const ORDER: u8 = 0x68;
const FIRST: u8 = 0x08;
const LAST: u8 = 0x10;

/// Markers that replace fields of an instance. No tag is below 8. A number follows the last two.
const GENERATED_ID: u8 = 0;
const SEQUENCE_OF_KEY: u8 = 1;
const UNMODIFIED: u8 = 2;
const INSTANT: u8 = 3;
const RELATIVE_ORDER: u8 = 4;

/// An order is a time followed by a counter of 16 bits. The stored time is already doubled by its zigzag encoding.
const ORDER_SHIFT: u32 = 15;

/// Appends the trimmed form of a record to `output`. Returns `None` if it has none.
pub(crate) fn trim(key: &[u8], record: &[u8], mut output: Vec<u8>) -> Option<Vec<u8>> {
    let start = output.len();
    let mut fields = next_field(&mut &*record)?.payload;
    if let Some(sequence) = sequence_of(key) {
        output.reserve(fields.len());
        trim_instance(sequence, fields, &mut output)?;
    } else {
        path_of(key)?;
        next_field(&mut fields)?;
        output.extend_from_slice(fields);
    }
    (expand(key, &output[start..])? == record).then_some(output)
}

/// Reverses [`trim`].
pub(crate) fn expand(key: &[u8], trimmed: &[u8]) -> Option<Vec<u8>> {
    let mut record = Vec::with_capacity(trimmed.len() + key.len() + 32);
    if let Some(sequence) = sequence_of(key) {
        expand_instance(sequence, trimmed, &mut record)?;
        enclose(INSTANCE, &mut record, 0);
    } else {
        for segment in path_of(key)?.split(|byte| *byte <= 1).filter(|segment| !segment.is_empty()) {
            record.push(SEGMENT);
            varint::put_bytes(&mut record, segment);
        }
        enclose(PATH, &mut record, 0);
        record.extend_from_slice(trimmed);
        enclose(RESOURCE, &mut record, 0);
    }
    Some(record)
}

fn sequence_of(key: &[u8]) -> Option<u64> {
    block::instance_key(key)?.last_chunk().copied().map(u64::from_be_bytes)
}

/// Returns the path in the key of a resource, whose segments are separated by the bytes 0 and 1.
fn path_of(key: &[u8]) -> Option<&[u8]> {
    if let [1, _, _, _, _, _, _, _, _, b'r', path @ ..] = key { Some(path) } else { None }
}

fn trim_instance(sequence: u64, mut fields: &[u8], output: &mut Vec<u8>) -> Option<()> {
    let mut created = 0;
    while let Some(&tag) = fields.first() {
        let Field { bytes, number, payload } = next_field(&mut fields)?;
        let instant = if tag == SPAN { instant_of(payload) } else { None };
        match (tag, instant) {
            (ID, _) if payload == generated_id(sequence) => output.push(GENERATED_ID),
            (SEQUENCE, _) if number == sequence => output.push(SEQUENCE_OF_KEY),
            (MODIFIED, _) if number == created => output.push(UNMODIFIED),
            (ORDER, _) => put_number(output, RELATIVE_ORDER, number ^ (created << ORDER_SHIFT)),
            (_, Some(time)) => put_number(output, INSTANT, time),
            _ => output.extend_from_slice(bytes),
        }
        if tag == CREATED {
            created = number;
        }
    }
    Some(())
}

fn expand_instance(sequence: u64, mut trimmed: &[u8], output: &mut Vec<u8>) -> Option<()> {
    let mut created = 0;
    while let Some(&tag) = trimmed.first() {
        if tag <= RELATIVE_ORDER {
            trimmed = &trimmed[1..];
        }
        match tag {
            GENERATED_ID => {
                output.push(ID);
                varint::put_bytes(output, &generated_id(sequence));
            }
            SEQUENCE_OF_KEY => put_number(output, SEQUENCE, sequence),
            UNMODIFIED => put_number(output, MODIFIED, created),
            INSTANT => {
                let start = output.len();
                let time = varint::take(&mut trimmed)?;
                put_number(output, FIRST, time);
                put_number(output, LAST, time);
                enclose(SPAN, output, start);
            }
            RELATIVE_ORDER => {
                put_number(output, ORDER, varint::take(&mut trimmed)? ^ (created << ORDER_SHIFT))
            }
            _ => {
                let field = next_field(&mut trimmed)?;
                output.extend_from_slice(field.bytes);
                if tag == CREATED {
                    created = field.number;
                }
            }
        }
    }
    Some(())
}

/// Returns the time of a span without a length.
fn instant_of(mut span: &[u8]) -> Option<u64> {
    let first = next_field(&mut span)?.number;
    (next_field(&mut span)?.number == first).then_some(first)
}

fn generated_id(sequence: u64) -> [u8; 19] {
    let mut id = *b"ci-0000000000000000";
    for (place, digit) in id[3..].iter_mut().rev().enumerate() {
        *digit = b"0123456789abcdef"[(sequence >> (4 * place) & 15) as usize];
    }
    id
}

fn put_number(output: &mut Vec<u8>, tag: u8, number: u64) {
    output.push(tag);
    varint::put(output, number);
}

/// Makes the bytes from `start` the payload of a field.
fn enclose(tag: u8, output: &mut Vec<u8>, start: usize) {
    let length = output.len() - start;
    put_number(output, tag, length as u64);
    output[start..].rotate_left(length);
}

/// A field that is a number, or has a length and a payload.
struct Field<'a> {
    bytes: &'a [u8],
    number: u64,
    payload: &'a [u8],
}

fn next_field<'a>(input: &mut &'a [u8]) -> Option<Field<'a>> {
    let start = *input;
    let (number, payload) = match varint::take(input)? & 7 {
        0 => (varint::take(input)?, &[][..]),
        2 => (0, varint::take_bytes(input)?),
        _ => return None,
    };
    Some(Field { bytes: &start[..start.len() - input.len()], number, payload })
}
