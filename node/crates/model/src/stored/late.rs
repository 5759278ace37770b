//! Late instances, which contain readings older than readings that arrived earlier.
//!
//! A container stores instances in arrival order. Nearly all are on time: they start after the newest reading of the
//! earlier on-time instances. For these, arrival order is also measurement order, so a binary search finds the
//! instances of any time range. Only late instances have an index entry.
//!
//! The index is sorted by first reading. An instance that overlaps a time range can start before it, by at most its own
//! length. Entries are therefore grouped by length; otherwise, one import that spans years would make every search read
//! years of entries. The content digest finds a duplicate among many instances with the same start time.

use crate::{
    Path, Timestamp,
    key::{Key, Range},
    late_group::LateGroup,
    readings::MeasuredSpan,
    record::{Instance, Record},
    value::Content,
};
use xxhash_rust::xxh3::xxh3_64;

/// The index entry of a late instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LateInstance {
    /// The time span of the instance's readings.
    pub span: MeasuredSpan,
    /// The instance's sequence.
    pub sequence: u64,
}

/// Returns the index entry of an instance; `None` if it is on time.
pub fn entry(container: &Path, instance: &Instance) -> Option<(Key, Record)> {
    instance.behind?;
    let span = instance.measured();
    let key =
        Key::late(container, LateGroup::of(span), span.first, digest(&instance.content), instance.sequence);
    Some((key, Record::Pointer(span.length())))
}

/// Reads an index entry; `None` if it is invalid.
pub fn read(key: &[u8], record: &Record) -> Option<LateInstance> {
    let Record::Pointer(length) = record else { return None };
    let (first, sequence) = Key::late_place(key)?;
    let last = Timestamp(first.0.saturating_add_unsigned(*length));
    Some(LateInstance { span: MeasuredSpan { first, last }, sequence })
}

/// Returns the index range of the late instances with the same `LateGroup`, start time and content digest. These are
/// only candidate duplicates: the caller must compare their spans and contents.
pub fn similar(container: &Path, span: MeasuredSpan, content: &Content) -> Range {
    Range::late_with(container, LateGroup::of(span), span.first, digest(content))
}

fn digest(content: &Content) -> u64 {
    xxh3_64(&content.bytes)
}
