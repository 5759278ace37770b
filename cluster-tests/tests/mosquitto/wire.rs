//! The data types of MQTT and the properties of version 5, as bytes. This code shares nothing with the product's codec,
//! so that one mistake cannot be made on both sides of a connection.

use std::fmt;

pub(crate) const PAYLOAD_FORMAT: u8 = 0x01;
pub(crate) const MESSAGE_EXPIRY: u8 = 0x02;
pub(crate) const CONTENT_TYPE: u8 = 0x03;
pub(crate) const RESPONSE_TOPIC: u8 = 0x08;
pub(crate) const CORRELATION_DATA: u8 = 0x09;
pub(crate) const SUBSCRIPTION_ID: u8 = 0x0b;
pub(crate) const SESSION_EXPIRY: u8 = 0x11;
pub(crate) const ASSIGNED_CLIENT_ID: u8 = 0x12;
pub(crate) const REQUEST_PROBLEM_INFORMATION: u8 = 0x17;
pub(crate) const WILL_DELAY: u8 = 0x18;
pub(crate) const REQUEST_RESPONSE_INFORMATION: u8 = 0x19;
pub(crate) const REASON_STRING: u8 = 0x1f;
pub(crate) const RECEIVE_MAXIMUM: u8 = 0x21;
pub(crate) const TOPIC_ALIAS_MAXIMUM: u8 = 0x22;
pub(crate) const TOPIC_ALIAS: u8 = 0x23;
pub(crate) const MAXIMUM_QOS: u8 = 0x24;
pub(crate) const RETAIN_AVAILABLE: u8 = 0x25;
pub(crate) const USER_PROPERTY: u8 = 0x26;
pub(crate) const MAXIMUM_PACKET_SIZE: u8 = 0x27;
pub(crate) const WILDCARDS_AVAILABLE: u8 = 0x28;
pub(crate) const SUBSCRIPTION_IDS_AVAILABLE: u8 = 0x29;
pub(crate) const SHARED_AVAILABLE: u8 = 0x2a;

/// The encoding of a property's value.
#[derive(Clone, Copy)]
enum Encoding {
    /// A big-endian integer of this many bytes.
    Integer(usize),
    Varint,
    Text,
    Binary,
    Pair,
}

fn describe(id: u8) -> Option<(&'static str, Encoding)> {
    use Encoding::{Binary, Integer, Pair, Text, Varint};
    Some(match id {
        PAYLOAD_FORMAT => ("payload-format", Integer(1)),
        MESSAGE_EXPIRY => ("message-expiry", Integer(4)),
        CONTENT_TYPE => ("content-type", Text),
        RESPONSE_TOPIC => ("response-topic", Text),
        CORRELATION_DATA => ("correlation-data", Binary),
        SUBSCRIPTION_ID => ("subscription-id", Varint),
        SESSION_EXPIRY => ("session-expiry", Integer(4)),
        ASSIGNED_CLIENT_ID => ("assigned-client-id", Text),
        0x13 => ("server-keep-alive", Integer(2)),
        0x15 => ("authentication-method", Text),
        0x16 => ("authentication-data", Binary),
        REQUEST_PROBLEM_INFORMATION => ("request-problem-information", Integer(1)),
        WILL_DELAY => ("will-delay", Integer(4)),
        REQUEST_RESPONSE_INFORMATION => ("request-response-information", Integer(1)),
        0x1a => ("response-information", Text),
        0x1c => ("server-reference", Text),
        REASON_STRING => ("reason-string", Text),
        RECEIVE_MAXIMUM => ("receive-maximum", Integer(2)),
        TOPIC_ALIAS_MAXIMUM => ("topic-alias-maximum", Integer(2)),
        TOPIC_ALIAS => ("topic-alias", Integer(2)),
        MAXIMUM_QOS => ("maximum-qos", Integer(1)),
        RETAIN_AVAILABLE => ("retain-available", Integer(1)),
        USER_PROPERTY => ("user-property", Pair),
        MAXIMUM_PACKET_SIZE => ("maximum-packet-size", Integer(4)),
        WILDCARDS_AVAILABLE => ("wildcards-available", Integer(1)),
        SUBSCRIPTION_IDS_AVAILABLE => ("subscription-ids-available", Integer(1)),
        SHARED_AVAILABLE => ("shared-available", Integer(1)),
        _ => return None,
    })
}

/// A property of MQTT 5.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Property {
    pub(crate) id: u8,
    value: Value,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Value {
    Number(u32),
    Bytes(Vec<u8>),
    Pair(String, String),
}

impl Property {
    pub(crate) fn number(id: u8, number: impl Into<u32>) -> Property {
        Property { id, value: Value::Number(number.into()) }
    }

    pub(crate) fn bytes(id: u8, bytes: impl Into<Vec<u8>>) -> Property {
        Property { id, value: Value::Bytes(bytes.into()) }
    }

    pub(crate) fn user(name: &str, value: &str) -> Property {
        Property { id: USER_PROPERTY, value: Value::Pair(name.to_owned(), value.to_owned()) }
    }

    pub(crate) fn as_number(&self) -> Option<u32> {
        if let Value::Number(number) = self.value { Some(number) } else { None }
    }

    fn encode(&self) -> Vec<u8> {
        let value = match (&self.value, describe(self.id)) {
            (Value::Number(number), Some((_, Encoding::Integer(size)))) => {
                number.to_be_bytes()[4 - size..].to_vec()
            }
            (Value::Number(number), _) => varint(*number as usize),
            (Value::Bytes(bytes), _) => prefixed(bytes),
            (Value::Pair(name, value), _) => [prefixed(name), prefixed(value)].concat(),
        };
        [vec![self.id], value].concat()
    }
}

impl fmt::Display for Property {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = describe(self.id).map_or("unknown", |(name, _)| name);
        match &self.value {
            Value::Number(number) => write!(f, "{name}={number}"),
            Value::Bytes(bytes) => write!(f, "{name}={}", quoted(bytes)),
            Value::Pair(key, value) => write!(f, "{name}={key:?}:{value:?}"),
        }
    }
}

/// Returns the value of a numeric property.
pub(crate) fn number_of(properties: &[Property], id: u8) -> Option<u32> {
    properties.iter().find(|property| property.id == id).and_then(Property::as_number)
}

/// Returns bytes in quotes for a report. The middle of a long value is replaced with its length.
pub(crate) fn quoted(bytes: impl AsRef<[u8]>) -> String {
    let bytes = bytes.as_ref();
    if bytes.len() <= 60 {
        return format!("'{}'", bytes.escape_ascii());
    }
    let start = bytes[..24].escape_ascii();
    format!("'{start}<{} bytes>{}'", bytes.len() - 32, bytes[bytes.len() - 8..].escape_ascii())
}

/// Encodes a Variable Byte Integer.
pub(crate) fn varint(mut number: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

/// Encodes a string or binary data, which follow their length.
pub(crate) fn prefixed(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    let bytes = bytes.as_ref();
    [&(bytes.len() as u16).to_be_bytes(), bytes].concat()
}

/// Encodes a list of properties with its length.
pub(crate) fn properties(properties: &[Property]) -> Vec<u8> {
    let bytes: Vec<u8> = properties.iter().flat_map(Property::encode).collect();
    [varint(bytes.len()), bytes].concat()
}

/// A strict decoder. Its errors describe what is wrong with the input.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8], String> {
        self.0.split_off(..count).ok_or_else(|| "a field is truncated".to_owned())
    }

    pub(crate) fn byte(&mut self) -> Result<u8, String> {
        Ok(self.take(1)?[0])
    }

    pub(crate) fn short(&mut self) -> Result<u16, String> {
        Ok(u16::from_be_bytes([self.byte()?, self.byte()?]))
    }

    pub(crate) fn varint(&mut self) -> Result<u32, String> {
        let mut number = 0;
        for shift in [0, 7, 14, 21] {
            let byte = self.byte()?;
            number |= u32::from(byte & 0x7f) << shift;
            if byte == 0 && shift > 0 {
                return Err("a Variable Byte Integer is longer than necessary".to_owned());
            }
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err("a Variable Byte Integer has more than four bytes".to_owned())
    }

    fn binary(&mut self) -> Result<Vec<u8>, String> {
        let length = self.short()?;
        Ok(self.take(length.into())?.to_vec())
    }

    pub(crate) fn text(&mut self) -> Result<String, String> {
        let text = String::from_utf8(self.binary()?).map_err(|error| error.to_string())?;
        if text.contains('\0') { Err("a string contains U+0000".to_owned()) } else { Ok(text) }
    }

    pub(crate) fn properties(&mut self) -> Result<Vec<Property>, String> {
        let length = self.varint()?;
        let mut reader = Reader(self.take(length as usize)?);
        let mut properties: Vec<Property> = Vec::new();
        while !reader.0.is_empty() {
            let id = reader.byte()?;
            let (name, encoding) = describe(id).ok_or_else(|| format!("property {id:#04x} is unknown"))?;
            if ![USER_PROPERTY, SUBSCRIPTION_ID].contains(&id)
                && properties.iter().any(|other| other.id == id)
            {
                return Err(format!("{name} is repeated"));
            }
            let value = match encoding {
                Encoding::Integer(size) => {
                    Value::Number(reader.take(size)?.iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte)))
                }
                Encoding::Varint => Value::Number(reader.varint()?),
                Encoding::Text => Value::Bytes(reader.text()?.into_bytes()),
                Encoding::Binary => Value::Bytes(reader.binary()?),
                Encoding::Pair => Value::Pair(reader.text()?, reader.text()?),
            };
            properties.push(Property { id, value });
        }
        Ok(properties)
    }
}
