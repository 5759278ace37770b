//! The order of a shard's instances, which MQTT subscribers follow (docs/decisions/0090).

use crate::{
    Path, Timestamp, envelope,
    record::{Instance, InstancesState},
    restored::NameEpoch,
};

/// A shard's counter of orders, and the instances that were stored since the caller last took them.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Journal {
    /// The last order. `None` until the first [`Transaction`](super::Transaction) in the shard, because only a release
    /// that knows such entries can read the order of an instance.
    pub order: Option<u64>,
    /// The new instances with their containers, in order. With `None`, they are not recorded.
    pub instances: Option<Vec<(Path, Instance)>>,
    /// The range from which the shard generates instance names.
    pub names: NameEpoch,
    /// True once the shard's log uses the feature `stepped-deletion`.
    pub(super) deletes_in_steps: bool,
    /// True once the shard's log uses the feature `merging-restore`.
    renews_versions: bool,
}

/// Makes later versions include the name epoch, so that no eTag from before a restore is issued again.
pub fn renew_versions(journal: &mut Journal) {
    journal.renews_versions = true;
}

impl Journal {
    /// Returns an empty journal that continues this one.
    pub(super) fn next_part(&self) -> Journal {
        Journal {
            order: self.order,
            instances: self.instances.as_ref().map(|_| Vec::new()),
            names: self.names,
            deletes_in_steps: self.deletes_in_steps,
            renews_versions: self.renews_versions,
        }
    }

    /// Returns the version of a resource after a change.
    pub(super) fn next_version(&self, version: u64) -> u64 {
        if self.renews_versions { self.names.sequence(version + 1) } else { version + 1 }
    }

    /// Records a change of a container's instances. lastModifiedTime never decreases, so it is never earlier than an instance,
    /// even if the newest instance is ahead of the clock.
    pub(super) fn change(&self, state: &mut InstancesState, at: Timestamp) {
        state.last_modified_time = state.last_modified_time.max(at);
        state.version = self.next_version(state.version);
    }

    /// Appends a journal from [`Journal::next_part`].
    pub(super) fn extend(&mut self, part: Journal) {
        self.order = part.order;
        if let (Some(all), Some(new)) = (&mut self.instances, part.instances) {
            all.extend(new);
        }
    }

    /// Returns an order that is higher than all earlier ones, if the shard records orders.
    pub(super) fn next_order(&mut self, at: Timestamp) -> Option<u64> {
        let order = self.order.as_mut()?;
        *order = envelope::order_at(at).max(*order) + 1;
        if !envelope::is_exact(*order) {
            *order += 1;
        }
        Some(*order)
    }

    pub(super) fn record(&mut self, container: &Path, instance: &Instance) {
        if let Some(instances) = &mut self.instances {
            instances.push((container.clone(), instance.clone()));
        }
    }
}
