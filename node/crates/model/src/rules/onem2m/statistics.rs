//! The statistics of a subscription (`nse` and `nsi`). The log entries that queue and acknowledge a notification count it.

use super::{event, extra};
use crate::{Representation, Value};

/// True while statistics are collected.
pub const IS_ENABLED: &str = "nse";
/// For each target: the number of events, the number of delivered notifications, and the target.
pub(crate) const COUNTERS: &str = "statistics";

/// Returns each target that has counters as the client wrote it, with its events and its delivered notifications.
pub fn by_target(subscription: &Representation) -> impl Iterator<Item = (&str, [u64; 2])> {
    let targets = extra::references(subscription, extra::TARGETS).iter();
    targets.filter_map(|target| Some((target.id.as_str(), counters(subscription, &target.uri)?)))
}

/// Counts an event for all targets, or a delivery to one. Returns false if no statistics are collected.
pub(crate) fn count(subscription: &mut Representation, delivered_to: Option<&str>) -> bool {
    if !extra::is_set(subscription, IS_ENABLED) {
        return false;
    }
    let entry = |target: &str| {
        let [events, deliveries] = counters(subscription, target).unwrap_or_default();
        let (event, delivery) = (delivered_to.is_none(), delivered_to == Some(target));
        format!("{} {} {target}", events + u64::from(event), deliveries + u64::from(delivery))
    };
    let entries = event::targets(subscription, extra::TARGETS).map(entry).collect();
    subscription.set(COUNTERS, Value::List(entries));
    true
}

/// Clears the counters if an UPDATE enables or removes `nse`. Disabling it keeps them.
pub(crate) fn prepare(subscription: &mut Representation, changes: &Representation) {
    if changes.get(IS_ENABLED).is_some_and(|value| *value != Value::Bool(false)) {
        subscription.remove(COUNTERS);
    }
}

fn counters(subscription: &Representation, target: &str) -> Option<[u64; 2]> {
    extra::texts(subscription, COUNTERS).iter().find_map(|entry| {
        let (events, deliveries) = entry.strip_suffix(target)?.strip_suffix(' ')?.split_once(' ')?;
        Some([events.parse().ok()?, deliveries.parse().ok()?])
    })
}
