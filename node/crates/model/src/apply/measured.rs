//! The position of a new instance in measurement order (`late`).
//!
//! If no instance in a container has measurement times, measurement order equals arrival order and is not tracked.

use crate::{Timestamp, late_group::LateGroup, readings::MeasuredSpan, record::InstancesState};

/// Adds an instance to the order. If the instance is late, returns the time of the newest reading that arrived in
/// order.
pub(super) fn place(
    state: &mut InstancesState,
    span: Option<MeasuredSpan>,
    created: Timestamp,
) -> Option<Timestamp> {
    let newest = match state.newest_reading {
        // The first instance with measurement times. All others count at their creationTime, which is not later than
        // `last_modified_time`.
        None if span.is_some() && state.count > 0 => Some(state.last_modified_time),
        newest => newest,
    };
    let measured = span.unwrap_or(MeasuredSpan::at(created));
    let behind = newest.filter(|newest| measured.first <= *newest);
    if behind.is_some() {
        state.newest_reading = behind;
        state.late.insert(LateGroup::of(measured));
    } else if span.is_some() || newest.is_some() {
        state.newest_reading = Some(measured.last);
    }
    behind
}
