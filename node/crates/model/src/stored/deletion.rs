//! The markers of deletions that are too large for one log entry (docs/decisions/0114).
//!
//! A replica's view hides every record at or below the path of a marker ([`hidden_range`]), except from the steps that
//! remove them. The marker of an eviction is at a path without records, so it hides nothing.

use crate::{
    Entity, Path, Refusal, StatusCode, Timestamp, TreeView,
    key::{Key, KeyPath, Range, Space, Term},
    readings::READINGS,
    record::Record,
    tombstone, tree,
};
use std::{ops::ControlFlow, sync::LazyLock};

/// Like tombstones, markers are entries of the discovery index, so they move with their slots.
const TERM: Term<'static> = Term::Governs("\0deletion");

static MARKER_PREFIX: LazyLock<Vec<u8>> = LazyLock::new(|| markers(&Path::scl_base()).from);
static TOMBSTONE_PREFIX: LazyLock<Vec<u8>> =
    LazyLock::new(|| Range::index(tombstone::TERM, &Path::scl_base(), None).from);

/// Returns the key of the marker at a path.
pub fn marker(path: &Path) -> Key {
    Key::index(TERM, path)
}

/// Returns the range of the markers at or below a path.
pub fn markers(below: &Path) -> Range {
    Range::index(TERM, below, None)
}

/// Returns true for the key of a marker.
pub fn is_marker(key: &Key) -> bool {
    key.space == Space::Shard && key.bytes.starts_with(&MARKER_PREFIX)
}

/// Returns the path of the last marker in a range. No marker in the range is below that path.
///
/// # Errors
/// The state cannot be read.
pub fn last_marked<V: TreeView>(view: &V, range: &Range) -> Result<Option<Path>, V::Error> {
    let mut last = None;
    view.scan(range, true, &mut |key, _| {
        last = Some(Key::indexed_path(key).ok_or_else(|| view.corrupt(key)));
        ControlFlow::Break(())
    })?;
    last.transpose()
}

/// Returns the root of the innermost deleted tree that still occupies a resource's path.
///
/// # Errors
/// The state cannot be read.
pub fn deleted_root<V: TreeView>(view: &V, path: &Path) -> Result<Option<Path>, V::Error> {
    for root in
        std::iter::successors(Some(path.clone()), Path::parent).take_while(|root| !root.holds_subtrees())
    {
        if view.has(&marker(&root))? {
            return Ok(Some(root));
        }
    }
    Ok(None)
}

/// The reason why a resource cannot be created yet.
pub const STILL_DELETING: &str = "the deleted resource with this name is still being removed; retry later";

/// Rejects a new resource, whose parent exists, while a deleted tree occupies its path.
pub(crate) fn check_vacant<V: TreeView>(view: &V, path: &Path) -> Result<Result<(), Refusal>, V::Error> {
    let is_occupied = view.has(&marker(path))?;
    Ok(if is_occupied { Err(Refusal::new(StatusCode::ServiceUnavailable, STILL_DELETING)) } else { Ok(()) })
}

/// If a key belongs to a deleted tree, returns the range of that tree's keys around it, which a scan can skip.
///
/// # Errors
/// The error of `has_marker`.
pub fn hidden_range<E>(
    space: Space,
    key: &[u8],
    mut has_marker: impl FnMut(&Key) -> Result<bool, E>,
) -> Result<Option<Range>, E> {
    let Some(KeyPath { slot, head, segments, name }) = KeyPath::of(space, key) else { return Ok(None) };
    if head.starts_with(&MARKER_PREFIX) || head.starts_with(&TOMBSTONE_PREFIX) {
        return Ok(None);
    }
    let mut marker = Key { space: Space::Shard, bytes: [&MARKER_PREFIX[..], &slot.0.to_be_bytes()].concat() };
    marker.bytes.reserve(key.len());
    let mut length = head.len();
    for segment in segments.split_inclusive(|byte| *byte == 0) {
        marker.bytes.extend_from_slice(segment);
        length += segment.len();
        if has_marker(&marker)? {
            return Ok(Some(Range::prefix(space, key[..length].to_vec())));
        }
    }
    let Some(name) = name else { return Ok(None) };
    marker.bytes.extend(name.iter().chain(&[0]));
    Ok(has_marker(&marker)?.then(|| single_key(space, key)))
}

pub(crate) fn single_key(space: Space, key: &[u8]) -> Range {
    Range { space, from: key.to_vec(), to: [key, &[0]].concat() }
}

/// `Record::Pointer`: a container has instances left to evict. Those below this sequence go regardless of its limits.
pub(crate) fn eviction_marker(container: &Path) -> Key {
    marker(&container.child(READINGS))
}

/// Returns the sequence in a container's [`eviction_marker`].
pub(crate) fn pending_eviction<V: TreeView>(view: &V, container: &Path) -> Result<Option<u64>, V::Error> {
    tree::pointer(view, &eviction_marker(container))
}

/// The marker of a deleted tree.
pub(crate) struct DeletedTree {
    /// The time of the deletion.
    pub(crate) at: Timestamp,
    /// Length of the notification chain that led to the deletion.
    pub(crate) hops: u32,
    /// The number of completed passes over the tree's keys.
    pub(crate) pass: u8,
    /// The key at which the current pass continues; empty at its start.
    pub(crate) cursor: Vec<u8>,
    /// The requestingEntity; `None` if the tree has expired.
    pub(crate) entity: Option<Entity>,
}

impl DeletedTree {
    /// The stored form has the fields in order, with the length of the cursor (u32) before it. Numbers are big-endian.
    pub(crate) fn to_record(&self) -> Record {
        let length = u32::try_from(self.cursor.len()).expect("the length of a path is limited");
        let entity = self.entity.as_ref().map_or("", |entity| &entity.0);
        let fields: [&[u8]; 6] = [
            &self.at.0.to_be_bytes(),
            &self.hops.to_be_bytes(),
            &[self.pass],
            &length.to_be_bytes(),
            &self.cursor,
            entity.as_bytes(),
        ];
        Record::Reply(fields.concat().into())
    }

    pub(crate) fn from_record(record: Record) -> Option<DeletedTree> {
        let Record::Reply(bytes) = record else { return None };
        let (at, rest) = bytes.split_first_chunk()?;
        let (hops, rest) = rest.split_first_chunk()?;
        let (pass, rest) = rest.split_first()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (cursor, entity) = rest.split_at_checked(u32::from_be_bytes(*length).try_into().ok()?)?;
        let entity = std::str::from_utf8(entity).ok()?;
        Some(DeletedTree {
            at: Timestamp(i64::from_be_bytes(*at)),
            hops: u32::from_be_bytes(*hops),
            pass: *pass,
            cursor: cursor.to_vec(),
            entity: (!entity.is_empty()).then(|| Entity(entity.to_owned())),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_of_a_marker_stays_the_same() {
        let stored = Record::Reply(b"\0\0\0\0\0\0\x01\0\0\0\0\x02\x03\0\0\0\x03key/m2m".to_vec().into());
        let tree = DeletedTree::from_record(stored.clone()).unwrap();
        assert_eq!((tree.at.0, tree.hops, tree.pass, &tree.cursor[..]), (256, 2, 3, &b"key"[..]));
        assert_eq!(tree.entity, Some(Entity("/m2m".to_owned())));
        assert_eq!(tree.to_record(), stored);
    }
}
