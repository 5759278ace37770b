//! Finds the containers of a query that covers many of them (docs/decisions/0092).
//!
//! Containers are visited in the order of their slots and paths. A [`Position`] in that order stays valid when shards are
//! split or merged, so no container is visited twice or skipped.

use super::{Position, label_pattern::matches_label};
use crate::{
    Path, ResourceType, Scl, TreeView, Value,
    access::GoverningRight,
    admit,
    index::Term,
    key::{Key, Range},
    path::Slot,
    tombstone::{self, Tombstone},
    tree::Tree,
};
use std::{collections::HashSet, ops::ControlFlow};

/// Maximum number of containers that one step examines.
const STEP_CONTAINERS: usize = 128;

/// Selects containers.
#[derive(Clone, Debug)]
pub struct Scope {
    roots: HashSet<Vec<String>>,
    /// For each slot with a root, in ascending order, the deepest path above all of its roots. Empty for the whole tree.
    prefixes: Vec<(Slot, Path)>,
    pattern: Option<String>,
    search_strings: Vec<String>,
    /// True if the paths of deleted containers are visited too.
    pub visits_tombstones: bool,
}

impl Scope {
    /// Selects the containers at or below the roots whose [`label`] matches the pattern. Each searchString must be on
    /// the container or on a resource above it.
    pub fn new(mut roots: Vec<Path>, pattern: Option<String>, search_strings: Vec<String>) -> Scope {
        roots.sort_by_cached_key(Path::slot);
        let common = |group: &[Path]| {
            let first = group[0].segments();
            let shared = |root: &Path| first.iter().zip(root.segments()).take_while(|(a, b)| a == b).count();
            let length = group.iter().map(shared).min().unwrap_or_default();
            (group[0].slot(), Path::from_segments(first[..length].to_vec()))
        };
        let prefixes = if roots.iter().any(Path::holds_subtrees) {
            Vec::new()
        } else {
            roots.chunk_by(|one, other| one.slot() == other.slot()).map(common).collect()
        };
        Scope {
            roots: roots.into_iter().map(Path::into_segments).collect(),
            prefixes,
            pattern,
            search_strings,
            visits_tombstones: false,
        }
    }

    /// Returns true if the steps probably visit the containers that directly follow a position.
    pub(crate) fn visits_following<V: TreeView>(&self, view: &V, from: &Position) -> Result<bool, V::Error> {
        if self.visits_all_subtrees() {
            return Ok(true);
        }
        // A step ends within a subtree only if that has many containers.
        let Some(after) = &from.after else { return Ok(false) };
        match self.prefixes.binary_search_by_key(&from.slot, |(slot, _)| *slot) {
            Ok(index) => Ok(after.is_below_or_at(&self.prefixes[index].1)),
            Err(_) if !self.prefixes.is_empty() => Ok(false),
            Err(_) => Ok(self.next_slot(view, from.slot)?.is_some_and(|(slot, _)| slot == from.slot)),
        }
    }

    /// Returns true if the steps visit the containers of all subtrees.
    fn visits_all_subtrees(&self) -> bool {
        self.prefixes.is_empty() && self.search_strings.is_empty()
    }

    /// Returns some paths after `from` and up to the slot `last` that may have a selected container. Also returns the
    /// position of the next step, unless these are the last ones.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn step<V: TreeView>(
        &self,
        tree: &Tree<'_, V>,
        from: &Position,
        last: Slot,
    ) -> Result<(Vec<Path>, Option<Position>), V::Error> {
        let Some((slot, prefix)) = self.next_slot(tree.view, from.slot)?.filter(|(slot, _)| *slot <= last)
        else {
            return Ok((Vec::new(), None));
        };
        let end = if self.visits_all_subtrees() { last } else { slot };
        let start = Position::start(slot);
        let from = if slot == from.slot { from } else { &start };
        let terms =
            self.with_tombstones([ResourceType::Container, ResourceType::LocationContainer].map(Term::Type));
        let (mut found, next) = next_paths(tree.view, terms, &prefix, from, end)?;
        found.retain(|container| self.covers(tree.scl, container));
        Ok((found, next.or_else(|| (end < last).then(|| Position::start(Slot(end.0 + 1))))))
    }

    /// Returns true if the container at a path from [`Scope::step`] is selected.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn selects<V: TreeView>(&self, tree: &Tree<'_, V>, container: &Path) -> Result<bool, V::Error> {
        Ok(self.search_strings.is_empty()
            || self.has_search_strings(&tree.inherited_search_strings(container)?))
    }

    /// Returns the tombstone at a path from [`Scope::step`] if it is selected, with the right that governs it.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn tombstone<V: TreeView>(
        &self,
        tree: &Tree<'_, V>,
        path: &Path,
    ) -> Result<Option<(Tombstone, GoverningRight)>, V::Error> {
        let pending = crate::apply::pending_tombstone(tree, path)?;
        let Some(tombstone) = pending.or(Tombstone::at(tree.view, path)?) else { return Ok(None) };
        let governing = admit::governing_of(tree, path, &tombstone.container)?;
        let own = match tombstone.container.representation.get("searchStrings") {
            Some(Value::List(own)) => own.as_slice(),
            _ => &[],
        };
        Ok(self.has_search_strings(own).then_some((tombstone, governing)))
    }

    /// Returns the first slot from `from` on that may have a selected container, with a path above all of them.
    fn next_slot<V: TreeView>(&self, view: &V, from: Slot) -> Result<Option<(Slot, Path)>, V::Error> {
        if !self.prefixes.is_empty() {
            return Ok(self.prefixes.get(self.prefixes.partition_point(|(slot, _)| *slot < from)).cloned());
        }
        let Some(text) = self.search_strings.first() else { return Ok(Some((from, Path::scl_base()))) };
        let mut firsts = Vec::new();
        for term in self.with_tombstones([Term::SearchString(text)]) {
            let range = Range::index(term, &Path::scl_base(), None).within_slots(term, from, Slot(u64::MAX));
            firsts.extend(indexed(view, &range, 1)?);
        }
        Ok(firsts.iter().map(Path::slot).min().map(|slot| (slot, Path::scl_base())))
    }

    fn with_tombstones<'t>(
        &self,
        terms: impl IntoIterator<Item = Term<'t>>,
    ) -> impl Iterator<Item = Term<'t>> {
        terms.into_iter().chain(self.visits_tombstones.then_some(tombstone::TERM))
    }

    fn covers(&self, scl: &Scl, container: &Path) -> bool {
        let segments = container.segments();
        // The sessions of MQTT clients are below a top-level container whose name starts with `$`.
        let top = if segments.first().is_some_and(|first| first == "containers") { 2 } else { 4 };
        let is_reserved = segments.get(top - 1).is_some_and(|name| name.starts_with('$'));
        (if is_reserved { top } else { 0 }..=segments.len())
            .any(|length| self.roots.contains(&segments[..length]))
            && self.pattern.as_ref().is_none_or(|pattern| matches_label(pattern, &label(scl, container)))
    }

    fn has_search_strings(&self, own: &[String]) -> bool {
        self.search_strings.iter().all(|text| own.contains(text))
    }
}

/// Returns the next paths below a prefix that have one of the terms, up to the slot `last`. Also returns the position of the
/// rest, if there may be any.
pub(super) fn next_paths<'t, V: TreeView>(
    view: &V,
    terms: impl Iterator<Item = Term<'t>>,
    prefix: &Path,
    from: &Position,
    last: Slot,
) -> Result<(Vec<Path>, Option<Position>), V::Error> {
    let mut found = Vec::new();
    for term in terms {
        let after = from.after.as_ref().map(|after| Key::index(term, after).bytes);
        let range = Range::index(term, prefix, after.as_deref()).within_slots(term, from.slot, last);
        found.extend(indexed(view, &range, STEP_CONTAINERS)?);
    }
    found.sort_by(|one, other| (one.slot(), one.segments()).cmp(&(other.slot(), other.segments())));
    found.dedup();
    found.truncate(STEP_CONTAINERS);
    let next = found.get(STEP_CONTAINERS - 1).map(|path| Position::after(path.clone(), 0));
    Ok((found, next))
}

/// Returns the paths of the first `count` entries in a range of the index.
pub(super) fn indexed<V: TreeView>(view: &V, range: &Range, count: usize) -> Result<Vec<Path>, V::Error> {
    let mut paths = Vec::new();
    let mut corrupt = None;
    if range.from < range.to {
        view.scan(range, false, &mut |key, _| {
            match Key::indexed_path(key) {
                Some(path) => paths.push(path),
                None => corrupt = Some(view.corrupt(key)),
            }
            if corrupt.is_none() && paths.len() < count {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
    }
    corrupt.map_or(Ok(paths), Err)
}

/// Returns the name of a container in a response: `meter/power` if it belongs to an application, and otherwise its address,
/// such as `/m2m/containers/power`.
pub fn label(scl: &Scl, container: &Path) -> String {
    let (pairs, _) = container.segments().as_chunks::<2>();
    let is_plain = |([collection, name], expected): (&[String; 2], &str)| {
        collection == expected && !name.contains(['/', '+', '#'])
    };
    if pairs.iter().zip(collections()).all(is_plain) {
        pairs.iter().map(|[_, name]| name.as_str()).collect::<Vec<_>>().join("/")
    } else {
        scl.address(container)
    }
}

/// Returns the deepest resource above all containers that a pattern can match.
pub fn root_of(pattern: &str) -> Path {
    let names = pattern.split('/').take_while(|name| !matches!(*name, "" | "+" | "#"));
    let segments = collections().zip(names).flat_map(|(collection, name)| [collection, name]);
    Path::from_segments(segments.map(str::to_owned).collect())
}

/// Returns true if the wildcards of a pattern are whole levels, and `#` is the last one.
pub fn is_pattern(pattern: &str) -> bool {
    let levels = pattern.strip_suffix("/#").unwrap_or(pattern).split('/');
    pattern == "#"
        || !pattern.is_empty() && levels.into_iter().all(|level| level == "+" || !level.contains(['+', '#']))
}

/// Returns the collections on the way to an application's nested containers.
fn collections<'a>() -> impl Iterator<Item = &'a str> {
    ["applications", "containers"].into_iter().chain(std::iter::repeat("subcontainers"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_like_topic_filters() {
        for (pattern, label, expected) in [
            ("+/energy", "meter/energy", true),
            ("+/energy", "meter/energy/l1", false),
            ("+/energy", "/m2m/containers/energy", false),
            ("meter/energy/#", "meter/energy", true),
            ("/m2m/containers/+", "/m2m/containers/energy", true),
            ("#", "/m2m/containers/energy", true),
        ] {
            assert!(is_pattern(pattern));
            assert_eq!(matches_label(pattern, label), expected, "{pattern} {label}");
        }
        for pattern in ["", "meter+/energy", "#/energy", "meter/#/#", "meter#"] {
            assert!(!is_pattern(pattern), "{pattern}");
        }
        assert_eq!(root_of("m/tele/+/x").to_string(), "/applications/m/containers/tele");
        assert_eq!([root_of("+/energy"), root_of("/m2m/containers/#")], [Path::scl_base(), Path::scl_base()]);
    }
}
