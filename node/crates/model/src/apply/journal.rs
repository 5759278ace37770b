//! The order of a shard's instances, which MQTT subscribers follow (docs/decisions/0090).

use crate::{Path, Timestamp, envelope, record::Instance, restored::NameEpoch};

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
}

impl Journal {
    /// Returns an empty journal that continues this one.
    pub(super) fn next_part(&self) -> Journal {
        Journal {
            order: self.order,
            instances: self.instances.as_ref().map(|_| Vec::new()),
            names: self.names,
            deletes_in_steps: self.deletes_in_steps,
        }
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
