//! Converts SenML from CBOR to JSON (RFC 8428, 6), so that stored readings have only one form of SenML.

use crate::readings::place::ErrorLocation;
use banyan_model::Refusal;
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ciborium_ll::{Decoder, Header, simple};

/// The names of the integer labels, starting at -6.
const LABELS: [&str; 15] =
    ["bs", "bv", "bu", "bt", "bn", "bver", "n", "u", "v", "vs", "vb", "s", "t", "ut", "vd"];
/// The tag of an array with an exponent and a mantissa (RFC 8949, 3.4.4).
const DECIMAL_FRACTION: u64 = 4;

struct Reader<'b> {
    decoder: Decoder<&'b [u8]>,
    json: String,
}

/// Returns the SenML JSON for SenML CBOR.
///
/// # Errors
/// The bytes are not an array of maps with scalar values.
pub fn senml_json(bytes: &[u8]) -> Result<String, Refusal> {
    let mut reader = Reader { decoder: Decoder::from(bytes), json: String::new() };
    if reader.pack().is_none() || reader.decoder.offset() < bytes.len() {
        let offset = reader.decoder.offset();
        let reason =
            format!("invalid SenML CBOR at byte {offset}; expected an array of maps with scalar values");
        return Err(ErrorLocation::Top.reject(reason));
    }
    Ok(reader.json)
}

impl Reader<'_> {
    fn pack(&mut self) -> Option<()> {
        let Header::Array(count) = self.decoder.pull().ok()? else { return None };
        self.sequence(count, ['[', ']'], |reader, header| {
            let Header::Map(count) = header else { return None };
            reader.sequence(count, ['{', '}'], Reader::field)
        })
    }

    /// Converts the items of an array or map, whose length may be indefinite.
    fn sequence(
        &mut self,
        count: Option<usize>,
        [open, close]: [char; 2],
        item: fn(&mut Self, Header) -> Option<()>,
    ) -> Option<()> {
        self.json.push(open);
        for index in 0..count.unwrap_or(usize::MAX) {
            let header = self.decoder.pull().ok()?;
            if header == Header::Break && count.is_none() {
                break;
            }
            self.json.extend((index > 0).then_some(','));
            item(self, header)?;
        }
        self.json.push(close);
        Some(())
    }

    fn field(&mut self, label: Header) -> Option<()> {
        let label = match label {
            Header::Text(length) => self.text(length)?,
            label => {
                let number = integer(label)?;
                usize::try_from(number + 6)
                    .ok()
                    .and_then(|index| LABELS.get(index))
                    .map_or(number.to_string(), |name| (*name).to_owned())
            }
        };
        let value = self.value()?;
        self.json.push_str(&format!("{}:{value}", serde_json::Value::from(label)));
        Some(())
    }

    fn value(&mut self) -> Option<String> {
        let mut start = self.decoder.offset();
        let mut header = self.decoder.pull().ok()?;
        if let Header::Tag(tag) = header {
            start = self.decoder.offset();
            header = self.decoder.pull().ok()?;
            if tag == DECIMAL_FRACTION {
                let exponent =
                    integer(self.decoder.pull().ok().filter(|_| header == Header::Array(Some(2)))?)?;
                return Some(format!("{}e{exponent}", integer(self.decoder.pull().ok()?)?));
            }
        }
        Some(match header {
            Header::Float(number) if !number.is_finite() => return None,
            // Widened to 64 bits, 21.1 would become 21.100000381469727. Large numbers, such as times, need every digit.
            Header::Float(number) if self.decoder.offset() - start <= 5 && number.abs() < 1e7 => {
                (number as f32).to_string()
            }
            Header::Float(number) => number.to_string(),
            Header::Simple(value @ (simple::FALSE | simple::TRUE)) => (value == simple::TRUE).to_string(),
            Header::Text(length) => serde_json::Value::from(self.text(length)?).to_string(),
            Header::Bytes(length) => {
                let mut bytes = Vec::new();
                let mut segments = self.decoder.bytes(length);
                while let Some(mut segment) = segments.pull().ok()? {
                    while let Some(part) = segment.pull(&mut [0; 256]).ok()? {
                        bytes.extend_from_slice(part);
                    }
                }
                format!("\"{}\"", BASE64_URL_SAFE_NO_PAD.encode(bytes))
            }
            header => integer(header)?.to_string(),
        })
    }

    fn text(&mut self, length: Option<usize>) -> Option<String> {
        let mut text = String::new();
        let mut segments = self.decoder.text(length);
        while let Some(mut segment) = segments.pull().ok()? {
            while let Some(part) = segment.pull(&mut [0; 256]).ok()? {
                text.push_str(part);
            }
        }
        Some(text)
    }
}

fn integer(header: Header) -> Option<i128> {
    match header {
        Header::Positive(number) => Some(number.into()),
        Header::Negative(number) => Some(!i128::from(number)),
        _ => None,
    }
}
