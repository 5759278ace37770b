//! The link index: maps each `link` to the SCL that is registered with it, in any shard. A registration, or a request
//! for another SCL's resource, therefore queries one shard instead of all.
//!
//! The links of one host are stored together, because only they can overlap. An entry is added before the SCL registers
//! and remains after it deregisters, so an entry is only a hint at which scl to check.

use crate::{
    Path, TreeView,
    entity::normal,
    key::{Key, Range},
    route::{self, prefixes},
    value::NamedReference,
};
use std::ops::ControlFlow;

/// Returns the path that holds the entries for a link and all overlapping links. No resource can have this name.
pub fn place(link: &str) -> Path {
    let link = normal(link);
    let origin = prefixes(&link).last().unwrap_or_default();
    Path::from_segments(vec!["scls".to_owned(), format!("/{origin}")])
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
    found.retain(|entry| route::is_at_or_below(&entry.uri, &uri) || route::is_at_or_below(&uri, &entry.uri));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{memory::Memory, record::Record, view::Change};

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
