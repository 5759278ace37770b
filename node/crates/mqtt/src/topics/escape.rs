//! Converts topic levels to resource names and back. The result is stored, so the conversion must never change.
//!
//! There are two steps. *Escaping* puts a tilde before a level that cannot be a name, and before a level that would be mistaken
//! for an escaped one. *Shortening* replaces a name that is too long, and the names that are nested too deeply, by a prefix, `#`
//! and a hash. No topic contains `#`, so a shortened name never equals an ordinary one. Only shortening loses information.

use banyan_broker::address::{self, ONE, REST, SEPARATOR};
use banyan_model::{ResourceType, holds, path::SEGMENT_BYTES_MAX};
use xxhash_rust::xxh3::xxh3_128;

/// Maximum number of names after the root collection: the subtree and 28 containers. The tree does not nest more deeply.
const NAMES_MAX: usize = 29;
/// Length of the prefix of a shortened name.
const PREFIX_BYTES_MAX: usize = 64;

/// What a level names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Position {
    /// An application, as the first level of the operator's topic.
    Application,
    /// An application, as the level after `$apps`. A leading `$` is not escaped, so that every application can be named.
    NamedApplication,
    /// A container that is not nested. Names that start with `$` are reserved for the edge.
    Container,
    /// A container inside another one.
    Subcontainer,
}

impl Position {
    /// Returns true if a resource at this position cannot have this name, regardless of its length.
    pub(super) fn forbids(self, name: &str) -> bool {
        let (collection, reserves_dollar) = match self {
            Position::Application => (ResourceType::Applications, true),
            Position::NamedApplication => (ResourceType::Applications, false),
            Position::Container => (ResourceType::Containers, true),
            Position::Subcontainer => (ResourceType::Subcontainers, false),
        };
        matches!(name, "" | "." | "..")
            || reserves_dollar && name.starts_with('$')
            || holds::is_reserved(collection, name)
    }

    fn escapes(self, level: &str) -> bool {
        self.forbids(level.trim_start_matches('~'))
    }

    fn next(self) -> Position {
        match self {
            Position::Application | Position::NamedApplication => Position::Container,
            Position::Container | Position::Subcontainer => Position::Subcontainer,
        }
    }
}

/// The address of a topic, or the pattern of a filter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Location {
    pub(super) address: String,
    /// If the address is shortened, its unabridged names after the root collection, separated by slashes.
    pub(super) full_names: Option<String>,
}

impl Location {
    /// Converts the levels of a topic or a filter. They start at `position`, below the names `above`.
    pub(super) fn new(above: &[&str], mut position: Position, levels: &str) -> Location {
        let above_bytes: usize = above.iter().map(|name| name.len() + 1).sum();
        let mut address = String::with_capacity(above_bytes + levels.len() + 1);
        for name in above {
            address.push_str(name);
            address.push(SEPARATOR);
        }
        let mut count = above.len() - 1;
        let mut is_too_long = false;
        for level in levels.split('/') {
            let start = address.len();
            match level {
                "+" => address.push_str(ONE),
                "#" => address.push_str(REST),
                _ if position.escapes(level) => address.extend(["~", level]),
                _ => address.push_str(level),
            }
            is_too_long |= address.len() - start > SEGMENT_BYTES_MAX;
            address.push(SEPARATOR);
            position = position.next();
            count += 1;
        }
        address.pop();
        if !is_too_long && count <= NAMES_MAX {
            return Location { address, full_names: None };
        }
        let full_names = address[above[0].len() + 1..].replace(SEPARATOR, "/");
        Location { address: shorten(above[0], &full_names), full_names: Some(full_names) }
    }
}

/// Returns the address or the pattern for the unabridged names in a root collection.
pub(super) fn shorten(collection: &str, full_names: &str) -> String {
    let mut address = collection.to_owned();
    // If the names are nested too deeply, the last part contains several.
    for part in full_names.splitn(NAMES_MAX, '/') {
        address.push(SEPARATOR);
        if part.len() <= SEGMENT_BYTES_MAX && !part.contains('/') {
            address.push_str(part);
        } else if part.contains(ONE) || part.contains(REST) {
            address.push_str(ONE);
        } else {
            let name = part.split_once('/').map_or(part, |(first, _)| first);
            let prefix = &name[..name.floor_char_boundary(PREFIX_BYTES_MAX)];
            address.push_str(&format!("{prefix}#{:032x}", xxh3_128(part.as_bytes())));
        }
    }
    address
}

/// Appends the levels for unabridged names, which are separated as in an [`address`] and start at `position`. Returns `None` if
/// no topic maps to the names.
pub(super) fn unescape(mut topic: String, mut position: Position, names: &str) -> Option<String> {
    topic.reserve(names.len() + 1);
    for name in address::names(names) {
        if name.bytes().any(|byte| matches!(byte, b'+' | b'#' | b'/')) {
            return None;
        }
        topic.push_str(if position.escapes(name) { name.strip_prefix('~')? } else { name });
        topic.push('/');
        position = position.next();
    }
    topic.pop();
    Some(topic)
}
