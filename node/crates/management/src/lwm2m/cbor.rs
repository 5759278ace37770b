//! CBOR data items (RFC 8949), on which three formats are built.

use super::{
    CodecError, ENTRIES_MAX, Format, Value,
    data_type::{excerpt, unix_time},
    encode::Scalar,
    plain,
    value::widen,
};
use ciborium_ll::{Decoder, Encoder, Header, simple};

const DEPTH_MAX: usize = 16;
/// Bounds the memory for one payload. A SenML record has at most about ten labels and ten values.
const ITEMS_MAX: usize = 20 * ENTRIES_MAX;
/// The initial byte of a double-precision float.
const DOUBLE: u8 = 0xfb;

// Tags (RFC 8949 3.4).
const TEXT_TIME: u64 = 0;
const UNIX_TIME: u64 = 1;
const BIGNUM: u64 = 2;
const NEGATIVE_BIGNUM: u64 = 3;
const DECIMAL_FRACTION: u64 = 4;

/// A data item, with its tags applied.
pub(super) enum Item {
    Integer(i128),
    Float(f64),
    Boolean(bool),
    Text(String),
    Bytes(Vec<u8>),
    Array(Vec<Item>),
    Map(Vec<(Item, Item)>),
    /// A well-formed item that is not a valid value, with the reason. The other items remain usable.
    Invalid(String),
}

impl Item {
    /// Reads the only item of a payload.
    pub(super) fn read(format: Format, payload: &[u8]) -> Result<Item, CodecError> {
        let mut reader = Reader { format, length: payload.len(), rest: payload, items: 0 };
        let item = reader.item(0)?;
        if reader.rest.is_empty() { Ok(item) } else { Err(reader.error("data follows the last item")) }
    }

    pub(super) fn into_value(self) -> Result<Value, String> {
        match self {
            Item::Integer(number) => Ok(Value::integer(number)),
            Item::Float(number) => Ok(Value::Float(number)),
            Item::Boolean(value) => Ok(Value::Boolean(value)),
            Item::Text(text) => Ok(Value::Text(text)),
            Item::Bytes(bytes) => Ok(Value::Opaque(bytes)),
            Item::Array(_) | Item::Map(_) => Err("an array or a map is not a valid value".to_owned()),
            Item::Invalid(why) => Err(why),
        }
    }

    fn tagged(self, tag: u64) -> Item {
        let item = match (tag, self) {
            (TEXT_TIME, Item::Text(text)) => Some(match unix_time(&text) {
                Some(Value::Integer(seconds)) => Item::Integer(seconds.into()),
                Some(Value::Float(seconds)) => Item::Float(seconds),
                _ => Item::Invalid(format!("{} is not a valid RFC 3339 time", excerpt(&text))),
            }),
            (BIGNUM | NEGATIVE_BIGNUM, Item::Bytes(bytes)) => bytes
                .iter()
                .try_fold(0_i128, |sum, byte| Some(sum.checked_mul(256)? | i128::from(*byte)))
                .map(|number| Item::Integer(if tag == BIGNUM { number } else { !number })),
            (DECIMAL_FRACTION, Item::Array(parts)) => match parts[..] {
                // The parser rounds once, whereas a multiplication by a power of ten would round twice.
                [Item::Integer(exponent), Item::Integer(mantissa)] => {
                    format!("{mantissa}e{exponent}").parse().ok().map(Item::Float)
                }
                _ => None,
            },
            (TEXT_TIME | BIGNUM | NEGATIVE_BIGNUM | DECIMAL_FRACTION, _) => None,
            (_, item) => Some(item),
        };
        item.unwrap_or_else(|| Item::Invalid(format!("the content of CBOR tag {tag} is not valid")))
    }
}

struct Reader<'a> {
    format: Format,
    length: usize,
    rest: &'a [u8],
    items: usize,
}

impl Reader<'_> {
    fn item(&mut self, depth: usize) -> Result<Item, CodecError> {
        self.items += 1;
        if self.items > ITEMS_MAX {
            return Err(CodecError::TooLong);
        }
        if depth == DEPTH_MAX {
            return Err(self.error("the nesting is too deep"));
        }
        let before = self.rest.len();
        Ok(match self.header()? {
            Header::Positive(number) => Item::Integer(number.into()),
            Header::Negative(number) => Item::Integer(!i128::from(number)),
            Header::Float(number) if before - self.rest.len() == 1 + size_of::<f32>() => {
                Item::Float(widen(number as f32))
            }
            Header::Float(number) => Item::Float(number),
            Header::Simple(value @ (simple::FALSE | simple::TRUE)) => Item::Boolean(value == simple::TRUE),
            Header::Simple(_) => Item::Invalid("the value is null or undefined".to_owned()),
            Header::Tag(tag) => self.item(depth + 1)?.tagged(tag),
            Header::Break => return Err(self.error("a break code replaces an item")),
            Header::Bytes(length) => Item::Bytes(self.string(length, false)?),
            Header::Text(length) => String::from_utf8(self.string(length, true)?)
                .map_or_else(|_| Item::Invalid("the text is not valid UTF-8".to_owned()), Item::Text),
            Header::Array(count) => Item::Array(self.sequence(count, |reader| reader.item(depth + 1))?),
            Header::Map(count) => Item::Map(
                self.sequence(count, |reader| Ok((reader.item(depth + 1)?, reader.item(depth + 1)?)))?,
            ),
        })
    }

    fn header(&mut self) -> Result<Header, CodecError> {
        let mut decoder = Decoder::from(self.rest);
        let header = decoder.pull().map_err(|error| match error {
            ciborium_ll::Error::Io(_) => self.error("the payload is truncated"),
            ciborium_ll::Error::Syntax(_) => self.error("an item has an invalid initial byte"),
        })?;
        self.rest = &self.rest[decoder.offset()..];
        Ok(header)
    }

    /// Reads `count` elements, or all elements before the break code.
    fn sequence<T>(
        &mut self,
        count: Option<usize>,
        mut element: impl FnMut(&mut Self) -> Result<T, CodecError>,
    ) -> Result<Vec<T>, CodecError> {
        let mut elements = Vec::new();
        while count != Some(elements.len()) {
            if let (None, [0xff, rest @ ..]) = (count, self.rest) {
                self.rest = rest;
                break;
            }
            elements.push(element(self)?);
        }
        Ok(elements)
    }

    fn string(&mut self, length: Option<usize>, is_text: bool) -> Result<Vec<u8>, CodecError> {
        if let Some(length) = length {
            let bytes = self.rest.split_off(..length).map(<[u8]>::to_vec);
            return bytes.ok_or_else(|| self.error("a string is longer than the payload"));
        }
        let chunks = self.sequence(None, |reader| match (reader.header()?, is_text) {
            (Header::Text(length @ Some(_)), true) | (Header::Bytes(length @ Some(_)), false) => {
                reader.string(length, is_text)
            }
            _ => Err(reader.error("a string has a chunk of another type")),
        });
        Ok(chunks?.concat())
    }

    fn error(&self, cause: &str) -> CodecError {
        self.format.malformed(format!("{cause} at byte {}", self.length - self.rest.len()))
    }
}

/// Writes items with definite lengths.
#[derive(Default)]
pub(super) struct Writer(Vec<u8>);

impl Writer {
    pub(super) fn header(&mut self, header: Header) {
        let mut buffer = [0; 9];
        let mut unused = &mut buffer[..];
        Encoder::from(&mut unused).push(header).expect("a header has at most nine bytes");
        let unused = unused.len();
        self.0.extend(&buffer[..buffer.len() - unused]);
    }

    pub(super) fn scalar(&mut self, value: Scalar<'_>) {
        match value {
            Scalar::Integer(number @ ..0) => self.header(Header::Negative(!number.cast_unsigned())),
            Scalar::Integer(number) => self.header(Header::Positive(number.cast_unsigned())),
            Scalar::Unsigned(number) => self.header(Header::Positive(number)),
            Scalar::Time(seconds) => {
                self.header(Header::Tag(UNIX_TIME));
                self.scalar(Scalar::Integer(seconds));
            }
            // `Header::Float` would choose half precision where possible, which is optional in devices.
            Scalar::Float(number) => self.0.extend([DOUBLE].into_iter().chain(number.to_be_bytes())),
            Scalar::Boolean(value) => {
                self.header(Header::Simple(if value { simple::TRUE } else { simple::FALSE }))
            }
            Scalar::Text(text) => {
                self.header(Header::Text(Some(text.len())));
                self.0.extend(text.as_bytes());
            }
            Scalar::Opaque(bytes) => {
                self.header(Header::Bytes(Some(bytes.len())));
                self.0.extend(bytes);
            }
            Scalar::Link(..) => self.scalar(Scalar::Text(&plain::write(value))),
        }
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}
