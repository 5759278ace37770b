//! The creationTime of a new contentInstance.
//!
//! Clients fetch instances that are newer than the last one that they know (createdAfter). Each instance is therefore
//! later than all previous instances in its container, including deleted ones: by one millisecond if the clock has not
//! advanced, or if instances from another container arrive late. As a result, a container that keeps receiving more
//! than 1,000 instances per second runs ahead of the clock.
//!
//! Log entries that [`Operation::order_instances`](crate::Operation::order_instances) has not marked follow the rule of
//! the releases that wrote them, under which several instances may have the same time.

use super::writer::CommandContext;
use crate::{Path, Representation, Timestamp, TreeView, command::is_ordered, record::InstancesState};

/// Returns the creationTime. `sent_time` is the instance's time in its source container; it is capped at the current
/// time, and otherwise kept where possible.
pub(super) fn creation_time<V: TreeView>(
    writer: &CommandContext<'_, V>,
    container: &Path,
    state: &InstancesState,
    instance: &Representation,
    sent_time: Option<Timestamp>,
) -> Result<Timestamp, V::Error> {
    let time = sent_time.map_or(writer.at, |sent_time| sent_time.min(writer.at));
    let after = |newest: Timestamp| Timestamp(newest.0.saturating_add(1));
    match (sent_time, is_ordered(instance)) {
        (None, false) => Ok(time),
        // `last_modified_time` is not earlier than any instance, so no instance has to be read.
        (None, true) => Ok(time.max(after(state.last_modified_time))),
        (Some(_), false) => {
            let latest = match state.count {
                0 => None,
                _ => writer.tree().instance(container, state.latest)?,
            };
            Ok(latest.map_or(time, |latest| time.max(latest.creation_time).min(writer.at)))
        }
        (Some(_), true) => {
            let newest = if state.latest.saturating_add(1) == state.next {
                writer.tree().instance(container, state.latest)?.map(|newest| newest.creation_time)
            } else {
                // The newest instance was deleted.
                Some(state.last_modified_time)
            };
            Ok(newest.map_or(time, |newest| time.max(after(newest))))
        }
    }
}

/// Returns the time at which a forwarded instance arrives: the creationTime that a new instance would get here. Watches
/// resume by this time, because a forwarded instance can have a creationTime that a watch has already passed.
pub(super) fn arrival_time(now: Timestamp, state: &InstancesState, created: Timestamp) -> Timestamp {
    now.max(created).max(Timestamp(state.last_modified_time.0.saturating_add(1)))
}
