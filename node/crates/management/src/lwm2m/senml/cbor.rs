//! SenML in CBOR (RFC 8428 6).

use super::{Pack, Resolver};
use crate::lwm2m::{
    CodecError, Format,
    cbor::{Item, Writer},
    decode::Collector,
    encode::Scalar,
};
use ciborium_ll::Header;
use std::borrow::Cow;

/// Returns the labels that are encoded as integers. All others, such as `vlo`, are text.
fn labels() -> impl Iterator<Item = (i64, &'static str)> {
    (-6..).zip(["bs", "bv", "bu", "bt", "bn", "bver", "n", "u", "v", "vs", "vb", "s", "t", "ut", "vd"])
}

pub(in crate::lwm2m) fn read(payload: &[u8], collector: &mut Collector<'_>) -> Result<(), CodecError> {
    let Item::Array(records) = Item::read(Format::SenmlCbor, payload)? else {
        return Err(Format::SenmlCbor.malformed("expected an array of records"));
    };
    let field = |(key, value): (Item, Item)| {
        let label = match key {
            Item::Text(label) => Some(Cow::Owned(label)),
            Item::Integer(key) => {
                labels().find(|(number, _)| i128::from(*number) == key).map(|(_, label)| label.into())
            }
            _ => None,
        };
        (label.unwrap_or_default(), value.into_value())
    };
    let mut resolver = Resolver::default();
    records.into_iter().zip(1..).try_for_each(|(record, number)| match record {
        Item::Map(fields) => resolver.add(fields.into_iter().map(field).collect(), collector),
        _ => Err(Format::SenmlCbor.malformed(format!("record {number} is not a map"))),
    })
}

pub(in crate::lwm2m) fn write(pack: &Pack<'_>) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.header(Header::Array(Some(pack.records.len())));
    for record in pack.labelled() {
        writer.header(Header::Map(Some(record.len())));
        for (label, value) in record {
            let key = labels().find(|(_, name)| *name == label);
            writer.scalar(key.map_or(Scalar::Text(label), |(number, _)| Scalar::Integer(number)));
            // A SenML value is a number without a time tag.
            writer.scalar(if let Scalar::Time(seconds) = value { Scalar::Integer(seconds) } else { value });
        }
    }
    writer.into_bytes()
}
