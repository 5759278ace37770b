//! SenML in JSON (RFC 8428 5), and the legacy JSON format of LwM2M 1.0. Devices confuse their Content-Formats, so the
//! outermost value selects the format.

use super::{Pack, Record, Resolver};
use crate::lwm2m::{
    CodecError, ENTRIES_MAX, Value, data_type::excerpt, decode::Collector, encode::Scalar, plain,
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::{Value as Json, value::RawValue};
use std::collections::BTreeMap;

/// Numbers stay text, because serde_json's own parser may change the last digit of a float.
type Fields<'a> = BTreeMap<String, &'a RawValue>;

pub(in crate::lwm2m) fn read(payload: &[u8], collector: &mut Collector<'_>) -> Result<(), CodecError> {
    let format = collector.format;
    let mut list: &RawValue = serde_json::from_slice(payload).map_err(|error| format.malformed(error))?;
    let mut resolver = Resolver::default();
    let is_legacy = list.get().starts_with('{');
    if is_legacy {
        let mut base: Fields<'_> =
            serde_json::from_str(list.get()).map_err(|error| format.malformed(error))?;
        // An empty object, instance or multiple resource may have no list.
        if base.keys().all(|label| label == "bn" || label == "bt") {
            return Ok(());
        }
        list = base.remove("e").unwrap_or(list);
        resolver.fields = record(base, true);
    }
    let records: Vec<&RawValue> =
        serde_json::from_str(list.get()).map_err(|_| format.malformed("expected an array of records"))?;
    if records.len() > ENTRIES_MAX {
        return Err(CodecError::TooLong);
    }
    records.into_iter().zip(1..).try_for_each(|(text, number)| match serde_json::from_str(text.get()) {
        Ok(fields) => resolver.add(record(fields, is_legacy), collector),
        Err(_) => Err(format.malformed(format!("record {number} is not an object"))),
    })
}

fn record(fields: Fields<'_>, is_legacy: bool) -> Record {
    let field = |(label, text): (String, &RawValue)| {
        let label = match label.as_str() {
            "bv" if is_legacy => "vb".into(),
            "ov" => "vlo".into(),
            _ => label.into(),
        };
        (label, value(text.get()).ok_or_else(|| format!("{} is not a valid value", excerpt(text.get()))))
    };
    fields.into_iter().map(field).collect()
}

fn value(json: &str) -> Option<Value> {
    match json.as_bytes().first()? {
        b'"' => serde_json::from_str(json).ok().map(Value::Text),
        b't' | b'f' => json.parse().ok().map(Value::Boolean),
        _ => json.parse().map(Value::integer).or_else(|_| json.parse().map(Value::Float)).ok(),
    }
}

pub(in crate::lwm2m) fn write(pack: &Pack<'_>) -> Vec<u8> {
    let field = |(label, value)| match value {
        Scalar::Opaque(bytes) => (label, BASE64_URL_SAFE_NO_PAD.encode(bytes).into()),
        _ => (label, json(value)),
    };
    let records = pack.labelled().map(|record| record.into_iter().map(field).collect::<Json>());
    records.collect::<Json>().to_string().into_bytes()
}

pub(in crate::lwm2m) fn write_legacy(pack: &Pack<'_>) -> Vec<u8> {
    let field = |(label, value)| {
        let label = match label {
            "bn" => return None,
            "vs" | "vd" => "sv",
            "vb" => "bv",
            "vlo" => "ov",
            label => label,
        };
        Some((label, json(value)))
    };
    let records = pack.labelled().map(|record| record.into_iter().filter_map(field).collect::<Json>());
    serde_json::json!({ "bn": pack.base_name, "e": records.collect::<Json>() }).to_string().into_bytes()
}

fn json(value: Scalar<'_>) -> Json {
    match value {
        Scalar::Integer(number) | Scalar::Time(number) => number.into(),
        Scalar::Unsigned(number) => number.into(),
        Scalar::Float(number) => number.into(),
        Scalar::Boolean(value) => value.into(),
        Scalar::Text(_) | Scalar::Opaque(_) | Scalar::Link(..) => plain::write(value).into(),
    }
}
