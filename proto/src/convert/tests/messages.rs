//! Golden encodings of all stored and sent messages, in `messages.txt`: one line with all fields, and one for each
//! oneof variant. A new message or field needs a new line, and a changed number or type fails the test.
//!
//! A field's value is derived from its number and type, so the lines of older releases are self-describing.

use super::files;
use crate::{convert::fields::FIELDS, v1};
use bytes::Bytes;
use prost::{DecodeError, Message};
use prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};
use std::collections::BTreeMap;

// Defines `MESSAGES`: the name and the `again` function of each message.
include!("../../generated/messages.rs");

type Again = fn(Bytes) -> Result<Vec<u8>, DecodeError>;

/// Decodes a message and encodes it again.
fn again<M: Message + Default>(bytes: Bytes) -> Result<Vec<u8>, DecodeError> {
    M::decode(bytes).map(|message| message.encode_to_vec())
}

fn pool() -> DescriptorPool {
    let descriptors = include_bytes!("../../generated/descriptors.bin");
    DescriptorPool::decode(descriptors.as_slice()).expect("`cargo proto` wrote them")
}

/// Returns the value of a field in a golden line.
fn value(field: &FieldDescriptor) -> Value {
    let number = field.number();
    let one = match field.kind() {
        Kind::Bool => Value::Bool(true),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(-(number as i32)),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(-i64::from(number)),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(number),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(number.into()),
        Kind::Float => Value::F32(number as f32),
        Kind::Double => Value::F64(number.into()),
        Kind::String => Value::String(format!("text {number}")),
        Kind::Bytes => Value::Bytes(Bytes::from(vec![0xff, number as u8])),
        // The nested message has its own lines.
        Kind::Message(message) => Value::Message(DynamicMessage::new(message)),
        Kind::Enum(values) => {
            let first = values.values().map(|value| value.number()).find(|number| *number != 0);
            Value::EnumNumber(first.expect("an enum has a value besides its default"))
        }
    };
    if field.is_list() { Value::List(vec![one.clone(), one]) } else { one }
}

/// True if the field is a variant of a oneof.
fn is_alternative(field: &FieldDescriptor) -> bool {
    field.containing_oneof().is_some_and(|oneof| !oneof.is_synthetic())
}

fn lines(message: &MessageDescriptor) -> Vec<(String, Vec<u8>)> {
    let with = |name: String, fields: Vec<FieldDescriptor>| {
        let mut sample = DynamicMessage::new(message.clone());
        fields.iter().for_each(|field| sample.set_field(field, value(field)));
        (name, sample.encode_to_vec())
    };
    let (alternatives, fields): (Vec<_>, Vec<_>) = message.fields().partition(is_alternative);
    let mut lines = Vec::new();
    if !fields.is_empty() || alternatives.is_empty() {
        lines.push(with(message.name().to_owned(), fields));
    }
    for field in alternatives {
        lines.push(with(format!("{}.{}", message.name(), field.name()), vec![field]));
    }
    lines
}

#[test]
fn field_constants_match_the_proto_files() {
    let pool = pool();
    for (message, field, number) in FIELDS {
        let descriptor = pool.get_message_by_name(&format!("banyan.v1.{message}"));
        let descriptor = descriptor.and_then(|message| message.get_field_by_name(&field.to_lowercase()));
        assert_eq!(descriptor.map(|field| field.number()), Some(*number), "{message}::{field}");
    }
}

#[test]
fn every_message_has_its_golden_lines() {
    let mut all: BTreeMap<String, Vec<u8>> = BTreeMap::new();
    for message in pool().all_messages() {
        all.extend(lines(&message));
    }
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let text: String = all.iter().map(|(name, bytes)| format!("{name}: {}\n", hex(bytes))).collect();
    files::check("messages.txt", &text);
}

#[test]
fn messages_from_every_release_keep_their_meaning() {
    let pool = pool();
    let generated = BTreeMap::from_iter(MESSAGES.iter().copied());
    for (release, files) in files::of_all_releases() {
        for line in files["messages.txt"].lines() {
            let (name, hex) = line.split_once(": ").expect("a name and digits");
            let bytes = super::golden::octets(hex);
            let message = name.split('.').next().expect("a message has a name");
            let descriptor = pool.get_message_by_name(&format!("banyan.v1.{message}"));
            let descriptor = descriptor.unwrap_or_else(|| panic!("{release}: {name} is gone"));
            let read = DynamicMessage::decode(descriptor, bytes.clone());
            let read = read.unwrap_or_else(|error| panic!("{release}: {name}: {error}"));
            assert_eq!(read.unknown_fields().count(), 0, "{release}: {name} has lost a field");
            for (field, held) in read.fields() {
                assert_eq!(*held, value(&field), "{release}: {name}: {} has another meaning", field.name());
            }
            let again: &Again = &generated[message];
            assert_eq!(again(bytes.clone()).as_deref(), Ok(bytes.as_ref()), "{release}: {name}");
        }
    }
}
