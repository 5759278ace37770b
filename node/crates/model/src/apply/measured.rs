//! The position of a new instance in measurement order, which determines whether the instance is late (`crate::late`).
//!
//! If no instance in a container has measurement times, measurement order equals arrival order and is not tracked.

use crate::{Timestamp, late_group::LateGroup, readings::MeasuredSpan, record::InstancesState};

/// Updates the container's measurement order for a new instance. If the instance is late, returns the time of the
/// newest on-time reading.
pub(super) fn place(
    state: &mut InstancesState,
    span: Option<MeasuredSpan>,
    created: Timestamp,
) -> Option<Timestamp> {
    let newest = match state.newest_reading {
        // This is the first instance with measurement times. The earlier instances count as measured at their
        // creationTime, which is not later than `last_modified_time`.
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
