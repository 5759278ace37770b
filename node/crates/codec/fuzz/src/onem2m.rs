//! Fuzzes the oneM2M parsers for bodies in all serializations, primitives, remote policies, filters, ids and definitions.

use banyan_codec::onem2m::{Dialect, FLEX_CONTAINER, Primitive, Serialization, Specializations, verbatim};
use banyan_model::{
    Scl, Value,
    onem2m::{
        extra,
        filter::Filter,
        id::{self, CseNames},
        shown::ShownResource,
        types::TYPES,
    },
};

/// Parses the input: the first byte selects the dialect, the rest of the first line is a query, and the remainder is a
/// body. Panics if a parsed resource cannot be serialized, or if an id or a definition does not round-trip.
pub fn read(bytes: &[u8]) {
    let Some((choice, rest)) = bytes.split_first() else { return };
    let (query, body) = rest.split_at(rest.iter().position(|byte| *byte == b'\n').unwrap_or(0));
    let query = String::from_utf8_lossy(query);
    let names = CseNames { name: "cse-in".to_owned(), id: "id-in".to_owned() };
    let scl = Scl { base: "/m2m".to_owned(), id: "nscl".to_owned(), authorities: Vec::new(), founded_at: Default::default() };
    let dialect = Dialect { names: &names, scl: &scl, is_old: choice % 2 == 0 };
    if let Some(path) = id::path_of(&query) {
        assert_eq!(id::resource_id(&path), query);
    }
    let _ = id::entity(&scl, &names, &query);
    let pairs = query.split('&').filter_map(|field| field.split_once('='));
    let filter = Filter::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect());
    let _ = dialect.changes(body);
    let _ = dialect.remote_policy("id-mn", body);
    convert(body.get(1..).unwrap_or_default());
    if let Ok(primitive) = Primitive::parse(body) {
        let _ = (primitive.check_names(), primitive.query(true), primitive.result_targets());
    }
    if let Ok(definitions) = Specializations::read(rest) {
        let stored = definitions.to_csv();
        if stored.len() <= Specializations::BYTES_MAX {
            assert_eq!(Specializations::read(stored.as_bytes()), Ok(definitions));
        }
    }
    let mut numbers: Vec<u32> = TYPES.iter().map(|of| of.number).chain([FLEX_CONTAINER, 29, 30, 10_004, 10_005, 10_028]).collect();
    numbers.dedup();
    for mut resource in numbers.into_iter().filter_map(|number| dialect.new_resource(number, body, None, "Cmyself").ok()) {
        resource.set(extra::ADDRESS, Value::Text("/m2m/containers/c".to_owned()));
        dialect.representation(&resource).expect("a parsed resource can be serialized");
        dialect.copy(&resource, "copy", &["lbl".to_owned()]).expect("a parsed resource has a type");
        if let (Ok(filter), Some(shown)) = (&filter, ShownResource::new(&scl, &names.id, &resource)) {
            filter.matches_alone(&shown);
        }
    }
}

/// Panics if a document converts to invalid JSON, or if a document that was written cannot be read.
fn convert(document: &[u8]) {
    let added = Specializations::default();
    for from in [Serialization::Json, Serialization::Xml, Serialization::Cbor, Serialization::HexCbor] {
        let Ok(json) = from.to_json(document.to_vec().into(), &added) else { continue };
        let Some(text) = verbatim::wrap(&json).map(|json| verbatim::to_text(&json)) else {
            assert!(from == Serialization::Json || document.is_empty(), "{from:?} became invalid JSON");
            continue;
        };
        let _ = Serialization::Xml.from_json(text.clone(), None);
        let (actual, written) = Serialization::Cbor.from_json(text, None);
        if let Err(error) = actual.to_json(written, &added) {
            assert!(error.info.contains("nested deeper"), "{}", error.info);
        }
    }
}
