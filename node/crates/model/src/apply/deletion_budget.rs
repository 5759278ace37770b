//! Measures the work of deletions and evictions, so that a log entry does a bounded amount (docs/decisions/0114).

use crate::{
    TreeView, index,
    key::{Key, Range},
    record::{Instance, Record},
    tables::Category,
};
use std::ops::ControlFlow;

/// The work, in small records, that a request may spend on a deletion. Replicas must agree on it, as on [`weight`].
pub(super) const INLINE_RECORDS_MAX: usize = 1_024;
/// The size of a content that counts as one more record.
const RECORD_BYTES: usize = 4_096;
/// The time that a step needs for a resource, relative to a small instance. It looks up the resource's subscriptions,
/// announcements and state, and deletes its index entries.
const RESOURCE_RECORDS: usize = 8;
/// The same for a collection, which has no state.
const COLLECTION_RECORDS: usize = 2;

/// Visits the records of a range until their weights have used up the budget. Returns the first key that is left.
pub(super) fn scan_within<V: TreeView>(
    view: &V,
    range: &Range,
    budget: &mut usize,
    weight: fn(&Record) -> usize,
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
pub(super) fn weight(record: &Record) -> usize {
    match record {
        Record::Resource(resource) => 1 + index::search_strings(&resource.representation).len(),
        Record::Instance(instance) => instance_weight(instance),
        Record::Reply(bytes) => 1 + bytes.len() / RECORD_BYTES,
        // The size of a channel's message is not stored.
        Record::Queued(_) => 16,
        _ => 1,
    }
}

/// Returns the weight of a record in a step. Steps repeat for minutes, so a slow one would delay many requests.
pub(super) fn step_weight(record: &Record) -> usize {
    let Record::Resource(resource) = record else { return weight(record) };
    let is_collection = resource.representation.resource_type.def().category == Category::Collection;
    let own = if is_collection { COLLECTION_RECORDS } else { RESOURCE_RECORDS };
    own + index::search_strings(&resource.representation).len()
}

pub(super) fn instance_weight(instance: &Instance) -> usize {
    1 + instance.search_strings.len() + instance.content.bytes.len() / RECORD_BYTES
}
