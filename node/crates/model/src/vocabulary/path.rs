//! Paths inside one SCL, relative to sclBase, and the subtree that each one belongs to.

use crate::{ResourceType, percent::percent_decode};
use std::{
    cmp::Ordering,
    fmt,
    hash::{Hash, Hasher},
    sync::Arc,
};
use xxhash_rust::xxh3::xxh3_64;

/// A path below sclBase, as non-empty, percent-decoded segments. The empty path is sclBase itself. A segment may
/// contain a slash (`members/%2Fm2m%2Fx` addresses a list entry by its value), but a resource name may not. A path has
/// at most `SEGMENTS_MAX` segments of at most `SEGMENT_BYTES_MAX` bytes each.
#[derive(Clone, Default)]
pub struct Path {
    /// The segments. They are shared because every stored resource and many messages hold a copy of a path. A path also
    /// shares them with its ancestors.
    shared: Arc<Segments>,
    /// Number of the shared segments that belong to this path.
    length: usize,
}

#[derive(Clone, Default)]
struct Segments {
    names: Vec<String>,
    /// The slot of the subtree that the first two segments name, if they name one. Every key needs it.
    slot: Option<Slot>,
}

impl PartialEq for Path {
    fn eq(&self, other: &Path) -> bool {
        self.segments() == other.segments()
    }
}

impl Eq for Path {}

impl PartialOrd for Path {
    fn partial_cmp(&self, other: &Path) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Path {
    fn cmp(&self, other: &Path) -> Ordering {
        self.segments().cmp(other.segments())
    }
}

impl Hash for Path {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.segments().hash(state);
    }
}

impl fmt::Debug for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Path").field("segments", &self.segments()).finish()
    }
}

/// Maximum number of segments of a path.
pub const SEGMENTS_MAX: usize = 64;
/// Maximum length of a segment in bytes.
pub const SEGMENT_BYTES_MAX: usize = 256;

/// The unit of ownership: sclBase with its collections, or a named child of one of its collections.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum SubtreeRoot {
    /// sclBase, its collections, and their subscriptions (`subscriptions/<s>`, `applications/subscriptions/<s>`). A
    /// subscription belongs to the subtree of its subscribed-to resource.
    SclBase,
    /// `<collection>/<name>`, a named child of a root collection.
    Named {
        /// The root collection: scls, applications, containers, groups or accessRights.
        collection: &'static str,
        /// The id of the resource.
        name: String,
    },
}

/// The stable 64-bit hash of a subtree's name. Each shard owns a contiguous range of slots.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Slot(pub u64);

/// The number of a Raft group. Group 0 is the metadata group, and shards are numbered from 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ShardId(pub u64);

/// The collections of sclBase whose named children are separate subtrees.
pub const ROOT_COLLECTIONS: [&str; 5] = ["scls", "applications", "containers", "groups", "accessRights"];

/// The types of the root collections, in the same order.
const ROOT_COLLECTION_TYPES: [ResourceType; 5] = [
    ResourceType::Scls,
    ResourceType::Applications,
    ResourceType::Containers,
    ResourceType::Groups,
    ResourceType::AccessRights,
];

/// Returns true if a segment below a root collection is one of the collection's own children or attributes
/// (`subscriptions`, `accessRightID`). It then belongs to sclBase's subtree, and no member may use the name.
fn is_reserved_by_collection(of: ResourceType, segment: &str) -> bool {
    of.attribute(segment).is_some() || of.def().children.iter().any(|child| child.segment == segment)
}

impl Path {
    /// Returns the path of sclBase.
    pub fn scl_base() -> Path {
        Path::default()
    }

    /// Parses the part of a request target below sclBase: percent-decodes each segment and ignores one trailing slash.
    /// Returns `None` for an empty, `.` or `..` segment, a NUL or control character, an invalid escape, or a path that
    /// exceeds the limits.
    pub fn parse(text: &str) -> Option<Path> {
        let text = text.strip_prefix('/').unwrap_or(text);
        let text = text.strip_suffix('/').unwrap_or(text);
        if text.is_empty() {
            return Some(Path::default());
        }
        let count = 1 + text.bytes().filter(|byte| *byte == b'/').count();
        let mut segments = (count <= SEGMENTS_MAX).then(|| Vec::with_capacity(count))?;
        for segment in text.split('/') {
            segments.push(decode_segment(segment)?);
        }
        Some(Path::from_segments(segments))
    }

    /// Creates a path from decoded segments without validating them. The segments must come from a parsed path.
    pub fn from_segments(segments: Vec<String>) -> Path {
        let slot = root(&segments).map(|root| slot_of(Some(root)));
        Path { length: segments.len(), shared: Arc::new(Segments { names: segments, slot }) }
    }

    /// Returns true if `parse` could have returned this path: its segments and their number are within the limits.
    pub fn is_sound(&self) -> bool {
        self.segments().len() <= SEGMENTS_MAX && self.segments().iter().all(|segment| is_sound(segment))
    }

    /// Returns the decoded segments.
    pub fn segments(&self) -> &[String] {
        &self.shared.names[..self.length]
    }

    /// Returns the decoded segments, copying them only if they are shared.
    pub fn into_segments(self) -> Vec<String> {
        let mut segments = Arc::unwrap_or_clone(self.shared).names;
        segments.truncate(self.length);
        segments
    }

    /// Returns the path of a child. The segment must already be decoded.
    pub fn child(&self, segment: impl Into<String>) -> Path {
        let mut segments = Vec::with_capacity(self.segments().len() + 1);
        segments.extend_from_slice(self.segments());
        segments.push(segment.into());
        Path::from_segments(segments)
    }

    /// Like [`Path::child`], but copies the segments only if they are shared.
    pub(crate) fn into_child(mut self, segment: impl Into<String>) -> Path {
        // The slot depends on the first two segments.
        match Arc::get_mut(&mut self.shared).filter(|_| self.length >= 2) {
            Some(segments) => {
                segments.names.truncate(self.length);
                segments.names.push(segment.into());
                self.length += 1;
                self
            }
            None => self.child(segment),
        }
    }

    /// Returns the parent path; `None` for sclBase.
    pub fn parent(&self) -> Option<Path> {
        Some(Path { length: self.length.checked_sub(1)?, shared: Arc::clone(&self.shared) })
    }

    /// Returns the last segment.
    pub fn name(&self) -> Option<&str> {
        self.segments().last().map(String::as_str)
    }

    /// Returns true if `self` is `ancestor` or below it.
    pub fn is_below_or_at(&self, ancestor: &Path) -> bool {
        self.segments().starts_with(ancestor.segments())
    }

    /// Returns the subtree that owns this path.
    pub fn subtree(&self) -> SubtreeRoot {
        match root(self.segments()) {
            Some((collection, name)) => SubtreeRoot::Named { collection, name: name.to_owned() },
            None => SubtreeRoot::SclBase,
        }
    }

    /// Returns the path of [`Path::subtree`] without copying a segment.
    pub(crate) fn subtree_root(&self) -> Path {
        Path { length: if self.named_slot().is_some() { 2 } else { 0 }, shared: Arc::clone(&self.shared) }
    }

    /// Returns the slot of the subtree that owns this path.
    pub fn slot(&self) -> Slot {
        self.named_slot().unwrap_or_else(|| slot_of(None))
    }

    /// Returns `None` for sclBase's own subtree.
    fn named_slot(&self) -> Option<Slot> {
        self.shared.slot.filter(|_| self.length >= 2)
    }

    /// Returns true for sclBase and its root collections, which have subtrees of other slots below them.
    pub fn holds_subtrees(&self) -> bool {
        self.segments().is_empty() || self.root_collection().is_some()
    }

    /// Returns the name of the root collection at this path, if it is one.
    pub fn root_collection(&self) -> Option<&'static str> {
        let [only] = self.segments() else { return None };
        ROOT_COLLECTIONS.into_iter().find(|collection| collection == only)
    }
}

impl fmt::Display for Path {
    /// Writes `/applications/a%20b`, or nothing for sclBase. Prefixing the path of sclBase gives an address.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut encoded = String::new();
        for segment in self.segments().iter() {
            encoded.push('/');
            push_encoded(segment, &mut encoded);
        }
        f.write_str(&encoded)
    }
}

impl SubtreeRoot {
    /// Returns `stable_hash64("<collection>/<name>")`, which is xxh3 with seed 0. For sclBase, returns the hash of the
    /// empty string. The result must never change.
    pub fn slot(&self) -> Slot {
        slot_of(match self {
            SubtreeRoot::SclBase => None,
            SubtreeRoot::Named { collection, name } => Some((*collection, name.as_str())),
        })
    }

    /// Returns the path of the subtree's root resource.
    pub fn path(&self) -> Path {
        match self {
            SubtreeRoot::SclBase => Path::default(),
            SubtreeRoot::Named { collection, name } => {
                Path::from_segments(vec![(*collection).to_owned(), name.clone()])
            }
        }
    }
}

/// Returns collection and name of the subtree's root; `None` for sclBase's own subtree.
fn root(segments: &[String]) -> Option<(&'static str, &str)> {
    let [collection, name, ..] = segments else { return None };
    let at = ROOT_COLLECTIONS.iter().position(|known| known == collection)?;
    let is_name = !is_reserved_by_collection(ROOT_COLLECTION_TYPES[at], name);
    is_name.then_some((ROOT_COLLECTIONS[at], name.as_str()))
}

/// Percent-decodes a segment; `None` if an escape is invalid or the segment is not allowed.
pub(crate) fn decode_segment(text: &str) -> Option<String> {
    if !text.contains('%') {
        return is_sound(text).then(|| text.to_owned());
    }
    percent_decode(text, false).filter(|segment| is_sound(segment))
}

pub(crate) fn is_sound(segment: &str) -> bool {
    !segment.is_empty()
        && segment.len() <= SEGMENT_BYTES_MAX
        && segment != "."
        && segment != ".."
        && !segment.chars().any(char::is_control)
}

/// Computes a slot. The name is assembled on the stack, because every new path needs the slot.
fn slot_of(root: Option<(&str, &str)>) -> Slot {
    const BUFFER: usize = 32 + SEGMENT_BYTES_MAX;
    let Some((collection, name)) = root else { return Slot(xxh3_64(b"")) };
    let parts = [collection.as_bytes(), b"/", name.as_bytes()];
    let length: usize = parts.iter().map(|part| part.len()).sum();
    if length > BUFFER {
        return Slot(xxh3_64(&parts.concat()));
    }
    let mut buffer = [0; BUFFER];
    let mut at = 0;
    for part in parts {
        buffer[at..at + part.len()].copy_from_slice(part);
        at += part.len();
    }
    Slot(xxh3_64(&buffer[..at]))
}

/// Appends a percent-encoded segment. Runs of unescaped characters are copied in one step, because every response
/// contains addresses.
pub(crate) fn push_encoded(segment: &str, out: &mut String) {
    let mut rest = segment;
    while let Some(at) = rest.bytes().position(|byte| !is_plain(byte)) {
        out.push_str(&rest[..at]);
        let escaped = rest[at..].chars().next().map_or(0, char::len_utf8);
        for byte in rest[at..at + escaped].bytes() {
            out.push('%');
            for half in [byte >> 4, byte & 15] {
                out.push(char::from(b"0123456789ABCDEF"[usize::from(half)]));
            }
        }
        rest = &rest[at + escaped..];
    }
    out.push_str(rest);
}

/// Returns true if a path below sclBase is in canonical form: parsing and formatting it would change nothing.
pub(crate) fn is_canonical(below: &str) -> bool {
    let is_segment = |segment: &str| is_sound(segment) && segment.bytes().all(is_plain);
    match below.strip_prefix('/') {
        Some(path) => path.split('/').all(is_segment) && path.split('/').count() <= SEGMENTS_MAX,
        None => below.is_empty(),
    }
}

/// Returns true for characters that need no escape in a path segment (RFC 3986, pchar).
fn is_plain(byte: u8) -> bool {
    matches!(byte, b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' | b'!' | b'$' | b'&' | b'\''
        | b'(' | b')' | b'*' | b'+' | b',' | b';' | b'=' | b':' | b'@')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(path: &str, owner: &str) {
        assert_eq!(Path::parse(path).expect("a valid path").subtree().path().to_string(), owner, "{path}");
    }

    #[test]
    fn an_address_percent_encodes_reserved_characters() {
        let path = Path::from_segments(vec!["containers".to_owned(), "a b\u{e9}%/c".to_owned()]);
        assert_eq!(path.to_string(), "/containers/a%20b%C3%A9%25%2Fc");
    }

    #[test]
    fn a_slot_is_the_same_by_path_and_by_root_and_never_changes() {
        let path = Path::parse("/applications/meter/containers/data").expect("a valid path");
        assert_eq!(path.slot(), path.subtree().slot());
        assert_eq!(path.slot(), Slot(xxh3_64(b"applications/meter")));
        assert_eq!(Path::scl_base().slot(), Slot(0x2d06_8005_38d3_94c2), "xxh3 of the empty string");
    }

    #[test]
    fn a_named_child_of_a_root_collection_is_a_subtree_and_the_rest_belongs_to_scl_base() {
        check("/applications/meter/containers/data", "/applications/meter");
        check("/applications/meter", "/applications/meter");
        check("/containers/subscriptions/s1", "");
        check("/applications/accessRightID", "");
        check("/applications/mgmtObjs/o", "");
        check("/subscriptions/s1", "");
        check("/applications", "");
        check("/searchStrings", "");
        check("", "");
    }
}
