//! Measures the work of deletions and evictions, so that a log entry does a bounded amount (docs/decisions/0114).

use crate::{
    TreeView, index,
    key::{Key, Range},
    record::{Instance, Record},
};
use std::ops::ControlFlow;

/// The work, in small records, that a request may spend on a deletion. Replicas must agree on it, as on [`weight`].
pub(super) const INLINE_RECORDS_MAX: usize = 1_024;
/// The size of a content that counts as one more record.
const RECORD_BYTES: usize = 4_096;

/// Visits the records of a range until their weights have used up the budget. Returns the first key that is left.
pub(super) fn scan_within<V: TreeView>(
    view: &V,
    range: &Range,
    budget: &mut usize,
    mut visit: impl FnMut(Key, Record) -> Result<(), V::Error>,
) -> Result<Option<Vec<u8>>, V::Error> {
    let mut next = Ok(None);
    view.scan(range, false, &mut |key, record| {
        next = if *budget == 0 {
            Ok(Some(key.to_vec()))
        } else {
            *budget = budget.saturating_sub(weight(&record));
            visit(Key { space: range.space, bytes: key.to_vec() }, record).map(|()| None)
        };
        if matches!(next, Ok(None)) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    next
}

/// Returns the cost of reading and deleting a record with its index entries, in small records.
fn weight(record: &Record) -> usize {
    match record {
        Record::Resource(resource) => 1 + index::search_strings(&resource.representation).len(),
        Record::Instance(instance) => instance_weight(instance),
        Record::Reply(bytes) => 1 + bytes.len() / RECORD_BYTES,
        // The size of a channel's message is not stored.
        Record::Queued(_) => 16,
        _ => 1,
    }
}

pub(super) fn instance_weight(instance: &Instance) -> usize {
    1 + instance.search_strings.len() + instance.content.bytes.len() / RECORD_BYTES
}
