//! The link index: maps each `link` to the SCL that is registered with it, in any shard. A registration, or a request
//! for another SCL's resource, therefore queries one shard instead of all.
//!
//! The links of one host are stored together, because only they can overlap. An entry is added before the SCL registers
//! and remains after it deregisters, so an entry is only a hint at which scl to check.
//!
//! The link of an imported device encodes the name of its scl, which therefore needs no entry. The entries of other SCLs with that host
//! are in the slot of that scl (docs/decisions/0147).

use crate::{
    Path, TreeView,
    device_link::named_scl,
    entity::normal,
    key::{Key, Range},
    record::Record,
    route::{self, prefixes},
    value::NamedReference,
};
use std::ops::ControlFlow;

/// Returns the path that holds the entries for a link and all overlapping links. No resource can have this name, unless the link
/// is that of an imported device.
pub fn place(link: &str) -> Path {
    let link = normal(link);
    named_scl(&link).unwrap_or_else(|| {
        let origin = prefixes(&link).last().unwrap_or_default();
        Path::from_segments(vec!["scls".to_owned(), format!("/{origin}")])
    })
}

/// Returns the entries whose link is equal to, above or below this URI, at most `max`, each with the id of the SCL.
pub fn overlapping<V: TreeView>(view: &V, uri: &str, max: usize) -> Result<Vec<NamedReference>, V::Error> {
    let place = place(uri);
    let uri = normal(uri);
    let mut found = Vec::new();
    let equal_or_above = prefixes(&uri).map(|prefix| Range::links(&place, prefix));
    for range in equal_or_above.chain([Range::links_below(&place, &uri)]) {
        let mut corrupt = None;
        view.scan(&range, false, &mut |key, _| {
            match Key::link_entry(key) {
                Some((link, scl)) => found.push(NamedReference { id: scl, uri: link }),
                None => corrupt = Some(view.corrupt(key)),
            }
            if corrupt.is_some() || found.len() >= max {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        if let Some(corrupt) = corrupt {
            return Err(corrupt);
        }
        if found.len() >= max {
            break;
        }
    }
    if let Some(named) = implied_entry(view, &uri)?.filter(|named| !found.contains(named)) {
        found.insert(0, named);
    }
    found.retain(|entry| route::is_at_or_below(&entry.uri, &uri) || route::is_at_or_below(&uri, &entry.uri));
    found.truncate(max);
    Ok(found)
}

/// Returns the entry for the scl that the host of a URI encodes, if that scl exists.
fn implied_entry<V: TreeView>(view: &V, uri: &str) -> Result<Option<NamedReference>, V::Error> {
    let Some(path) = named_scl(uri) else { return Ok(None) };
    let Some(Record::Resource(scl)) = view.get(&Key::resource(&path))? else { return Ok(None) };
    let entry = path.name().zip(scl.representation.text("link"));
    Ok(entry.map(|(id, link)| NamedReference { id: id.to_owned(), uri: normal(link).into_owned() }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{device_link::of_device, memory::Memory, view::Change};

    #[test]
    fn the_link_of_a_device_is_a_valid_host_and_is_stored_with_its_scl() {
        for name in ["a", "A", "Zähler 7", &"x".repeat(128)] {
            let link = of_device(name);
            let host = link.split('/').nth(2).unwrap();
            assert!(
                host.len() <= 253 && host.split('.').all(|label| (1..=63).contains(&label.len())),
                "{host}"
            );
            for overlapping in
                [link.clone(), format!("{link}/deep"), format!("HTTP://{}:80", host.to_uppercase())]
            {
                assert_eq!(place(&overlapping).segments(), ["scls", name]);
            }
        }
        for other in ["http://box.banyan-scl.invalid", "http://00.banyan-scl.invalid", "http://c4.invalid"] {
            assert_eq!(place(other).name(), Some(&*format!("/{other}")));
        }
    }

    #[test]
    fn links_of_one_host_are_together_and_found_from_above_and_below() {
        let mut memory = Memory::default();
        for (link, scl) in [
            ("http://gw.example/m2m", "gw"),
            ("http://gw.example/m2m/deep", "deep"),
            ("http://gw.example/m2monitor", "monitor"),
            ("http://gw.example:81/m2m", "port"),
        ] {
            memory.write(vec![Change::Put {
                key: Key::link(&place(link), link, scl),
                record: Record::Pointer(1),
                new: true,
            }]);
        }
        assert_eq!(place("http://GW.example:80/m2m/"), place("http://gw.example"));
        assert_ne!(place("http://gw.example"), place("http://gw.example:81"));
        let found = |uri: &str, max: usize| -> Vec<String> {
            let mut entries = overlapping(&memory, uri, max).unwrap();
            entries.sort_by(|one, other| one.id.cmp(&other.id));
            entries.into_iter().map(|entry| entry.id).collect()
        };
        assert_eq!(found("http://GW.example:80/m2m/", 9), ["deep", "gw"]);
        assert_eq!(found("http://gw.example/m2m/deep/er", 9), ["deep", "gw"]);
        assert_eq!(found("http://gw.example", 9), ["deep", "gw", "monitor"]);
        assert_eq!(found("http://gw.example", 2).len(), 2);
        assert!(found("http://gw.example/m2", 9).is_empty());
    }
}
