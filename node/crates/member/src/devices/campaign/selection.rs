//! The devices of a campaign that has a selector, but is not decided at each contact, for example because release 0.4.0 has started it.
//!
//! The campaign walks through the registry once, in the order of the hashes of the names, so no device gets two turns
//! and each stage is a random sample. Only the cursor and the names of the next and the running devices are stored,
//! whatever the size of the fleet.

use super::plan;
use banyan_client::registry::{Registry, RegistryError, Search};
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Selection {
    /// The position in the registry; `None` at its end.
    pub(super) cursor: Option<String>,
    /// The names of the devices that have or will have a turn, by their numbers.
    pub(super) names: BTreeMap<usize, String>,
}

impl Selection {
    /// Starts at the beginning of the registry, and returns the number of devices that match now.
    pub(super) async fn start(
        &mut self,
        registry: &Registry,
        conditions: &[String],
    ) -> Result<usize, RegistryError> {
        let total = registry.total(&Search::for_campaign(conditions), None).await?;
        self.cursor = Some(String::new());
        Ok(usize::try_from(total).unwrap_or(usize::MAX))
    }

    /// Makes sure that the next `wanted` devices have names, and corrects the number of devices in the plan.
    pub(super) async fn refill(
        &mut self,
        registry: &Registry,
        conditions: &[String],
        plan: &mut plan::Progress,
        wanted: usize,
    ) -> Result<(), RegistryError> {
        let is_needed = |device: usize| {
            device >= plan.begun
                || plan.running.iter().any(|run| run.device == device)
                || plan.retries.iter().any(|(retried, _)| *retried == device)
        };
        self.names.retain(|device, _| is_needed(*device));
        let mut known = plan.begun + self.names.range(plan.begun..).count();
        if let Some(cursor) = self.cursor.as_deref().filter(|_| known < plan.begun + wanted) {
            let list = registry
                .list(&Search::for_campaign(conditions), Some(cursor), plan.begun + wanted - known)
                .await?;
            for record in list.devices.into_iter().filter_map(|device| device.record) {
                self.names.insert(known, record.name);
                known += 1;
            }
            self.cursor = list.next;
        }
        // Devices may have started or stopped matching since they were counted.
        plan.devices = if self.cursor.is_some() { plan.devices.max(known) } else { known };
        Ok(())
    }
}
