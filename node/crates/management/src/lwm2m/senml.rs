//! SenML in JSON and CBOR (RFC 8428), and the related JSON format of LwM2M 1.0.

use super::{ENTRIES_MAX, Entry, PayloadError, ResourcePath, Value, value::widen};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ciborium_ll::{Decoder, Header, simple};
use serde_json::Value as Json;

/// The names of the CBOR labels, starting at -6.
const LABELS: [&str; 15] =
    ["bs", "bv", "bu", "bt", "bn", "bver", "n", "u", "v", "vs", "vb", "s", "t", "ut", "vd"];
const INVALID_JSON: PayloadError = PayloadError::Malformed("SenML in JSON");
const INVALID_CBOR: PayloadError = PayloadError::Malformed("SenML in CBOR");

/// The tag of a decimal fraction, which is an array of an exponent and a mantissa (RFC 8949 3.4.4).
const DECIMAL_FRACTION: u64 = 4;

type Record = Vec<(String, Value)>;

pub(super) fn read_json(path: &ResourcePath, payload: &[u8]) -> Result<Vec<Entry>, PayloadError> {
    let record = |json: &Json, is_old: bool| {
        let field = |(label, value): (&String, &Json)| {
            let label = match label.as_str() {
                "sv" => "vs",
                "bv" if is_old => "vb",
                "ov" => "vlo",
                label => label,
            };
            let value = match value {
                Json::Number(number) => {
                    number.as_i64().map(Value::Integer).or_else(|| number.as_f64().map(Value::Float))?
                }
                Json::Bool(value) => Value::Boolean(*value),
                Json::String(text) if label == "vd" => {
                    Value::Opaque(BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()?)
                }
                Json::String(text) => Value::Text(text.clone()),
                _ => return None,
            };
            Some((label.to_owned(), value))
        };
        json.as_object().map(|fields| fields.iter().filter_map(field).collect()).ok_or(INVALID_JSON)
    };
    let json: Json = serde_json::from_slice(payload).map_err(|_| INVALID_JSON)?;
    let records: Result<Vec<Record>, _> = match (&json, &json["e"]) {
        (Json::Array(records), _) => records.iter().map(|one| record(one, false)).collect(),
        // In the LwM2M 1.0 format, the base values are siblings of the list.
        (_, Json::Array(records)) => {
            [&json].into_iter().chain(records).map(|one| record(one, true)).collect()
        }
        _ => Err(INVALID_JSON),
    };
    resolve(path, records?)
}

pub(super) fn read_cbor(path: &ResourcePath, payload: &[u8]) -> Result<Vec<Entry>, PayloadError> {
    let mut decoder = Decoder::from(payload);
    let Ok(Header::Array(count)) = decoder.pull() else { return Err(INVALID_CBOR) };
    let mut records = Vec::new();
    while let Some(header) = next(&mut decoder, count, records.len())? {
        let Header::Map(count) = header else { return Err(INVALID_CBOR) };
        let mut record = Record::new();
        while let Some(header) = next(&mut decoder, count, record.len())? {
            let label = match scalar(&mut decoder, header)? {
                Value::Integer(number) => {
                    let label =
                        usize::try_from(number.saturating_add(6)).ok().and_then(|index| LABELS.get(index));
                    label.map_or_else(String::new, |label| (*label).to_owned())
                }
                label => label.to_string(),
            };
            record.push((label, field_value(&mut decoder)?));
        }
        records.push(record);
    }
    resolve(path, records)
}

/// Returns the header of the next item of an array or map, of which `done` were read; `None` at its end.
fn next(
    decoder: &mut Decoder<&[u8]>,
    count: Option<usize>,
    done: usize,
) -> Result<Option<Header>, PayloadError> {
    if count == Some(done) {
        return Ok(None);
    }
    match decoder.pull().map_err(|_| INVALID_CBOR)? {
        Header::Break if count.is_none() => Ok(None),
        _ if done == ENTRIES_MAX => Err(PayloadError::TooLong),
        header => Ok(Some(header)),
    }
}

/// Reads the value of a field.
fn field_value(decoder: &mut Decoder<&[u8]>) -> Result<Value, PayloadError> {
    let mut start = decoder.offset();
    let mut header = decoder.pull().map_err(|_| INVALID_CBOR)?;
    match header {
        Header::Tag(DECIMAL_FRACTION) => return decimal_fraction(decoder),
        // Times may be tagged as such.
        Header::Tag(_) => {
            start = decoder.offset();
            header = decoder.pull().map_err(|_| INVALID_CBOR)?;
        }
        _ => {}
    }
    match header {
        Header::Float(number) if decoder.offset() - start == 1 + size_of::<f32>() => {
            Ok(Value::Float(widen(number as f32)))
        }
        header => scalar(decoder, header),
    }
}

fn decimal_fraction(decoder: &mut Decoder<&[u8]>) -> Result<Value, PayloadError> {
    let Ok(Header::Array(count @ (None | Some(2)))) = decoder.pull() else { return Err(INVALID_CBOR) };
    let mut integer = || match decoder.pull() {
        Ok(Header::Positive(number)) => Ok(i128::from(number)),
        Ok(Header::Negative(number)) => Ok(!i128::from(number)),
        _ => Err(INVALID_CBOR),
    };
    let exponent = integer()?;
    let mantissa = integer()?;
    // The parser rounds once, whereas a multiplication by a power of ten would round twice.
    let number = format!("{mantissa}e{exponent}").parse().ok().filter(|number: &f64| number.is_finite());
    let is_complete = next(decoder, count, 2)?.is_none();
    number.filter(|_| is_complete).map(Value::Float).ok_or(INVALID_CBOR)
}

fn scalar(decoder: &mut Decoder<&[u8]>, header: Header) -> Result<Value, PayloadError> {
    let mut buffer = [0; 256];
    match header {
        Header::Positive(number) => {
            Ok(i64::try_from(number).map_or(Value::Float(number as f64), Value::Integer))
        }
        Header::Negative(number) => {
            i64::try_from(number).map(|number| Value::Integer(!number)).map_err(|_| INVALID_CBOR)
        }
        Header::Float(number) => Ok(Value::Float(number)),
        Header::Simple(value @ (simple::FALSE | simple::TRUE)) => Ok(Value::Boolean(value == simple::TRUE)),
        Header::Text(length) => {
            let mut text = String::new();
            let mut segments = decoder.text(length);
            while let Some(mut segment) = segments.pull().map_err(|_| INVALID_CBOR)? {
                while let Some(part) = segment.pull(&mut buffer).map_err(|_| INVALID_CBOR)? {
                    text.push_str(part);
                }
            }
            Ok(Value::Text(text))
        }
        Header::Bytes(length) => {
            let mut bytes = Vec::new();
            let mut segments = decoder.bytes(length);
            while let Some(mut segment) = segments.pull().map_err(|_| INVALID_CBOR)? {
                while let Some(part) = segment.pull(&mut buffer).map_err(|_| INVALID_CBOR)? {
                    bytes.extend_from_slice(part);
                }
            }
            Ok(Value::Opaque(bytes))
        }
        _ => Err(INVALID_CBOR),
    }
}

/// Resolves each record against the preceding base values.
fn resolve(path: &ResourcePath, records: Vec<Record>) -> Result<Vec<Entry>, PayloadError> {
    if records.len() > ENTRIES_MAX {
        return Err(PayloadError::TooLong);
    }
    let mut base = Record::new();
    let mut entries = Vec::new();
    for record in records {
        for field in record.iter().filter(|(label, _)| ["bn", "bt", "bu", "bv"].contains(&label.as_str())) {
            base.retain(|(label, _)| *label != field.0);
            // Drop an oversized base value: every record would repeat it, and no valid name or unit is that long.
            base.extend((field.1.to_string().len() <= 64).then(|| field.clone()));
        }
        let get = |wanted: &str| {
            record.iter().chain(&base).find(|(label, _)| label == wanted).map(|(_, value)| value)
        };
        let text = |label| get(label).map(Value::to_string);
        let number =
            |label| text(label).and_then(|text| text.parse::<f64>().ok()).filter(|number| number.is_finite());
        let name = text("bn").unwrap_or_default() + &text("n").unwrap_or_default();
        // A name without a leading slash is relative to the requested path.
        let name = if name.starts_with('/') { name } else { format!("{path}/{name}") };
        let value = match (number("bv"), number("v")) {
            (Some(base), Some(value)) => Some(Value::Float(base + value)),
            _ => ["v", "vs", "vb", "vd", "vlo"].into_iter().find_map(get).cloned(),
        };
        let value = value.filter(|value| !matches!(value, Value::Float(number) if !number.is_finite()));
        let Some((path, value)) = ResourcePath::parse(&name).filter(|path| path.ids().len() >= 3).zip(value)
        else {
            continue;
        };
        let time = [number("bt"), number("t")].into_iter().flatten().reduce(|base, time| base + time);
        entries.push(Entry { path, value, time, unit: text("u").or_else(|| text("bu")) });
    }
    Ok(entries)
}
