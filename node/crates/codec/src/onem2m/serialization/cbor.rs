//! CBOR documents that have the structure of JSON (RFC 8949, section 6).

use super::{DEPTH_MAX, Node};
use banyan_model::Refusal;
use ciborium_ll::{Decoder, Encoder, Header, simple, tag};

/// Maximum number of values in a document. A value of one byte takes 32 in memory.
const VALUES_MAX: usize = 200_000;
/// The tag that only marks a document as CBOR.
const SELF_DESCRIBED: u64 = 55_799;
const HEADER_BYTES_MAX: usize = 9;
const MALFORMED: &str = "is truncated or malformed CBOR";

struct Reader<'a> {
    decoder: Decoder<&'a [u8]>,
    values_left: usize,
}

pub(super) fn read(document: &[u8]) -> Result<Node, Refusal> {
    let mut reader = Reader { decoder: Decoder::from(document), values_left: VALUES_MAX };
    let node = reader.header().and_then(|header| reader.value(header, DEPTH_MAX));
    let node = node.and_then(|node| {
        (reader.decoder.offset() == document.len()).then_some(node).ok_or("has bytes after its CBOR value")
    });
    node.map_err(|why| Refusal::attribute("body", why))
}

impl Reader<'_> {
    fn header(&mut self) -> Result<Header, &'static str> {
        self.values_left = self.values_left.checked_sub(1).ok_or("has more than 200000 CBOR values")?;
        self.decoder.pull().map_err(|_| MALFORMED)
    }

    fn value(&mut self, header: Header, depth: usize) -> Result<Node, &'static str> {
        let depth = depth.checked_sub(1).ok_or("has CBOR that is nested deeper than 64 levels")?;
        Ok(match header {
            Header::Simple(simple::NULL) => Node::Null,
            Header::Simple(truth @ (simple::FALSE | simple::TRUE)) => Node::Bool(truth == simple::TRUE),
            Header::Positive(number) => Node::Number(number.to_string()),
            Header::Negative(number) => Node::Number((-1 - i128::from(number)).to_string()),
            Header::Float(number) => Node::Number(
                serde_json::Number::from_f64(number).ok_or("has a number that is not finite")?.to_string(),
            ),
            Header::Text(length) => Node::Text(self.text(length)?),
            Header::Array(length) => {
                Node::List(self.items(length, |reader, header| reader.value(header, depth))?)
            }
            Header::Map(length) => Node::Map(self.items(length, |reader, key| {
                let Header::Text(length) = key else { return Err("has a CBOR map whose key is not a text") };
                let name = reader.text(length)?;
                let header = reader.header()?;
                Ok((name, reader.value(header, depth)?))
            })?),
            Header::Tag(SELF_DESCRIBED) => self.header().and_then(|header| self.value(header, depth))?,
            Header::Tag(sign @ (tag::BIGPOS | tag::BIGNEG)) => {
                let magnitude = self.magnitude()?;
                Node::Number(if sign == tag::BIGPOS { magnitude } else { -1 - magnitude }.to_string())
            }
            Header::Bytes(_) => {
                return Err(
                    "has a CBOR byte string; send binary content as Base64 text, with a cnf that ends in :2",
                );
            }
            Header::Tag(_) | Header::Simple(_) => {
                return Err("has a CBOR tag or simple value that JSON lacks; send times as text");
            }
            Header::Break => return Err(MALFORMED),
        })
    }

    fn items<T>(
        &mut self,
        length: Option<usize>,
        read: impl Fn(&mut Self, Header) -> Result<T, &'static str>,
    ) -> Result<Vec<T>, &'static str> {
        let mut items = Vec::new();
        while length != Some(items.len()) {
            match self.header()? {
                Header::Break if length.is_none() => break,
                header => items.push(read(self, header)?),
            }
        }
        Ok(items)
    }

    fn text(&mut self, length: Option<usize>) -> Result<String, &'static str> {
        let mut text = String::new();
        let mut segments = self.decoder.text(length);
        while let Some(mut segment) = segments.pull().map_err(|_| MALFORMED)? {
            while let Some(part) = segment.pull(&mut [0; 256]).map_err(|_| MALFORMED)? {
                text.push_str(part);
            }
        }
        Ok(text)
    }

    /// Reads the bytes of a bignum.
    fn magnitude(&mut self) -> Result<i128, &'static str> {
        const TOO_LARGE: &str = "has an integer of more than 127 bits; send it as text";
        let Header::Bytes(length) = self.header()? else { return Err(MALFORMED) };
        let mut magnitude = 0_i128;
        let mut segments = self.decoder.bytes(length);
        while let Some(mut segment) = segments.pull().map_err(|_| MALFORMED)? {
            while let Some(part) = segment.pull(&mut [0; 16]).map_err(|_| MALFORMED)? {
                for byte in part {
                    magnitude = magnitude.checked_mul(256).ok_or(TOO_LARGE)? + i128::from(*byte);
                }
            }
        }
        Ok(magnitude)
    }
}

/// Returns `None` for a number that is too large for CBOR.
pub(super) fn write(node: &Node) -> Option<Vec<u8>> {
    let mut document = Vec::new();
    push(&mut document, node)?;
    Some(document)
}

fn push(document: &mut Vec<u8>, node: &Node) -> Option<()> {
    match node {
        Node::Null => push_header(document, Header::Simple(simple::NULL)),
        Node::Bool(truth) => {
            push_header(document, Header::Simple(if *truth { simple::TRUE } else { simple::FALSE }))
        }
        Node::Number(digits) if digits.contains(['.', 'e', 'E']) => {
            let number = digits.parse().ok().filter(|number: &f64| number.is_finite())?;
            push_header(document, Header::Float(number))
        }
        Node::Number(digits) => push_integer(document, digits.parse().ok()?),
        Node::Text(text) => push_text(document, text),
        Node::List(items) => {
            push_header(document, Header::Array(Some(items.len())))?;
            items.iter().try_for_each(|item| push(document, item))
        }
        Node::Map(members) => {
            push_header(document, Header::Map(Some(members.len())))?;
            members.iter().try_for_each(|(name, value)| {
                push_text(document, name)?;
                push(document, value)
            })
        }
    }
}

fn push_header(document: &mut Vec<u8>, header: Header) -> Option<()> {
    let mut buffer = [0; HEADER_BYTES_MAX];
    let mut unused = buffer.as_mut_slice();
    Encoder::from(&mut unused).push(header).ok()?;
    let length = HEADER_BYTES_MAX - unused.len();
    document.extend_from_slice(&buffer[..length]);
    Some(())
}

fn push_text(document: &mut Vec<u8>, text: &str) -> Option<()> {
    push_header(document, Header::Text(Some(text.len())))?;
    document.extend_from_slice(text.as_bytes());
    Some(())
}

fn push_integer(document: &mut Vec<u8>, number: i128) -> Option<()> {
    let is_negative = number < 0;
    let magnitude = if is_negative { -1 - number } else { number };
    if let Ok(small) = u64::try_from(magnitude) {
        let header = if is_negative { Header::Negative(small) } else { Header::Positive(small) };
        return push_header(document, header);
    }
    let digits = &magnitude.to_be_bytes()[magnitude.leading_zeros() as usize / 8..];
    push_header(document, Header::Tag(if is_negative { tag::BIGNEG } else { tag::BIGPOS }))?;
    push_header(document, Header::Bytes(Some(digits.len())))?;
    document.extend_from_slice(digits);
    Some(())
}
