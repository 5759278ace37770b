//! The readers of oneM2M: bodies, filters and ids.

use banyan_codec::onem2m::Dialect;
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

/// The first octet chooses the dialect, and the first line after it is a query. The rest is a body. Panics if a resource that was
/// read cannot be shown, or if a text is the id of a resource that has another one.
pub fn read(octets: &[u8]) {
    let Some((choice, rest)) = octets.split_first() else { return };
    let (query, body) = rest.split_at(rest.iter().position(|octet| *octet == b'\n').unwrap_or(0));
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
    let mut numbers: Vec<u32> = TYPES.iter().map(|of| of.number).collect();
    numbers.dedup();
    for mut resource in numbers.into_iter().filter_map(|number| dialect.new_resource(number, body, None, "Cmyself").ok()) {
        resource.set(extra::ADDRESS, Value::Text("/m2m/containers/c".to_owned()));
        dialect.representation(&resource).expect("what was read can be shown");
        if let (Ok(filter), Some(shown)) = (&filter, ShownResource::new(&scl, &names.id, &resource)) {
            filter.matches_alone(&shown);
        }
    }
}
