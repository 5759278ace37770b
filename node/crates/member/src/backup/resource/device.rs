//! Restores the record of a device whose application or scl was deleted (docs/decisions/0135).

use super::{Job, ResourceError, TIMEOUT, failed};
use crate::subtree::RebuiltShard;
use banyan_client::{internal::restore_device, registry::Registry};
use banyan_model::Timestamp;
use banyan_proto::{
    release::LaterFeature,
    v1::{self, RegistryStatus},
};
use banyan_registry::{apply::is_change, device, records};

impl Job<'_> {
    /// Returns the name of the device at the path, unless its record has existed since `time`.
    pub(super) async fn deleted_device(
        &self,
        time: Option<Timestamp>,
    ) -> Result<Option<&str>, ResourceError> {
        let registry = self.registry();
        let can_restore = registry.is_in_use() && self.shard.group().uses_later(LaterFeature::MergingRestore);
        let Some(name) = device::name_at(&self.path).filter(|_| can_restore) else { return Ok(None) };
        let record = registry.device(name).await.map_err(failed)?.and_then(|view| view.record);
        let is_intact =
            record.is_some_and(|record| Some(Timestamp(record.created_ms.max(record.deleted_ms))) <= time);
        Ok((!is_intact).then_some(name))
    }

    /// Restores the record that `earlier` has for a device, and adds the result to the report.
    pub(super) async fn restore_device(
        &self,
        earlier: &RebuiltShard,
        name: &str,
        audit: v1::AuditRecord,
        report: &mut v1::RestoreReport,
    ) -> Result<(), ResourceError> {
        let record = earlier.read(|tree| records::device(tree.view, name)).map_err(failed)?;
        let Some(record) = record.filter(|record| !record.is_deleted && device::path(record) == self.path)
        else {
            return Ok(());
        };
        let audit = v1::AuditRecord { action: "device restore".to_owned(), id: rand::random(), ..audit };
        let template =
            v1::RegistryBatch { audit: Some(audit), is_dry_run: self.request.dry_run, ..Default::default() };
        let result = restore_device(&self.registry(), record, &template).await.map_err(failed)?;
        report.device = is_change(&result);
        report.device_note = match result.status() {
            RegistryStatus::Taken => "another device is being added with this name as its user".to_owned(),
            _ => result.reason,
        };
        Ok(())
    }

    fn registry(&self) -> Registry {
        Registry::new(self.backups.node.client.clone(), TIMEOUT)
    }
}
