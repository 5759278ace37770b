//! Addresses and patterns: the form in which edges and nodes exchange containers and topic filters.
//!
//! An *address* lists the names on the way to a container: the root collection, the subtree, and the nested containers.
//! `/applications/home/containers/tele/subcontainers/plug` has the names `applications`, `home`, `tele` and `plug`, and
//! `/containers/power` has `containers` and `power`. A *pattern* is an address in which a name can be [`ONE`], and the last
//! name can be [`REST`]. The separator and the wildcards are control characters, which no name can contain.

use banyan_model::{Path, path::Slot};

/// Separates the names of an address or a pattern.
pub const SEPARATOR: char = '\0';
/// Matches any one name, like `+` in a topic filter.
pub const ONE: &str = "\u{1}";
/// Matches any number of names, including none, like `#` in a topic filter.
pub const REST: &str = "\u{2}";

/// The root collections whose subtrees have topics.
pub(crate) const COLLECTIONS: [&str; 3] = ["applications", "containers", "scls"];

/// Joins names into an address or a pattern.
pub fn join<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let mut joined = String::new();
    for name in names {
        if !joined.is_empty() {
            joined.push(SEPARATOR);
        }
        joined.push_str(name);
    }
    joined
}

/// Returns the names of an address or a pattern.
pub fn names(address: &str) -> std::str::Split<'_, char> {
    address.split(SEPARATOR)
}

/// Returns the path of an address.
pub fn path(address: &str) -> Path {
    let mut segments: Vec<String> = Vec::with_capacity(8);
    for name in names(address) {
        if segments.len() >= 2 {
            segments.push(collection_below(&segments).to_owned());
        }
        segments.push(name.to_owned());
    }
    Path::from_segments(segments)
}

/// Returns the name of the collection that holds the containers below a subtree root or a container.
pub(crate) fn collection_below(segments: &[String]) -> &'static str {
    match segments {
        [collection, _] if collection != "containers" => "containers",
        _ => "subcontainers",
    }
}

/// Returns the address of a container, or `None` if the container has no topic. Top-level containers whose name starts
/// with `$` are reserved for sessions, and have none.
pub fn of(container: &Path) -> Option<String> {
    let segments = container.segments();
    let [collection, root, nested @ ..] = segments else { return None };
    let top = if collection == "containers" { root } else { nested.get(1)? };
    let is_nested = |at: usize| segments[at] == collection_below(&segments[..at]);
    let has_topic = COLLECTIONS.contains(&collection.as_str())
        && !top.starts_with('$')
        && segments.len().is_multiple_of(2)
        && (2..segments.len()).step_by(2).all(is_nested);
    let nested = nested.iter().skip(1).step_by(2);
    has_topic.then(|| join([collection, root].into_iter().chain(nested).map(String::as_str)))
}

/// Returns the slot of the only subtree in which a pattern can match, or `None` if it can match in any subtree.
pub fn slot(pattern: &str) -> Option<Slot> {
    let mut names = names(pattern).map(|name| (name != ONE && name != REST).then(|| name.to_owned()));
    Some(Path::from_segments(vec![names.next()??, names.next()??]).slot())
}

/// Returns true if a pattern matches an address.
pub fn matches(pattern: &str, address: &str) -> bool {
    let mut address = names(address);
    for wanted in names(pattern) {
        if wanted == REST {
            return true;
        }
        if address.next().is_none_or(|name| wanted != ONE && wanted != name) {
            return false;
        }
    }
    address.next().is_none()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Converts the notation of a topic filter.
    pub(crate) fn pattern(text: &str) -> String {
        text.replace('/', "\0").replace('+', ONE).replace('#', REST)
    }

    #[test]
    fn a_container_with_a_topic_has_an_address_that_leads_back_to_it() {
        for (container, expected) in [
            ("applications/a/containers/b", Some("applications/a/b")),
            ("applications/a/containers/b/subcontainers/$c", Some("applications/a/b/$c")),
            ("scls/g/containers/b", Some("scls/g/b")),
            ("containers/b/subcontainers/c", Some("containers/b/c")),
            ("applications/a", None),
            ("applications/a/containers/$mqtt/subcontainers/c", None),
            ("containers/$mqtt", None),
            ("scls/g/applications/a/containers/b", None),
        ] {
            let container = Path::parse(container).unwrap();
            let address = of(&container);
            assert_eq!(address, expected.map(pattern), "{container}");
            assert!(address.is_none_or(|address| path(&address) == container));
        }
    }

    #[test]
    fn only_a_pattern_that_names_its_subtree_has_a_slot() {
        let subtree = Path::parse("applications/a").unwrap().slot();
        let slots = ["applications/a/#", "applications/+/b", "applications/#", "#"];
        assert_eq!(slots.map(|text| slot(&pattern(text))), [Some(subtree), None, None, None]);
    }
}
