//! Counts what each member of a space takes from the [reserve](crate::Reserve), until the subtree no longer uses the reserve.

use super::Context;
use crate::records;
use banyan_model::{TreeView, key::Key};
use banyan_proto::v1;
use bytes::Bytes;

/// Interval between the checks whether the subtree still uses the reserve.
const CHECK_SECONDS: u64 = 24 * 60 * 60;

impl<V: TreeView> Context<'_, V> {
    pub(super) fn take_from_reserve(&mut self, new: &v1::MqttNewContainer) -> Result<(), V::Error> {
        let suffix = records::reserve_suffix(new.member);
        let key = Key::broker(&self.subtree, &suffix);
        let mut record: v1::MqttReserveRecord = records::get(self.tree.view(), &key)?.unwrap_or_default();
        if record.containers == 0 {
            record.due_ms = self.schedule_reserve_check(&suffix);
        }
        record.containers += 1;
        record.reserve_start = new.reserve_start;
        self.tree.put(key, records::encode(&record));
        Ok(())
    }

    pub(super) fn reserve_timer(&mut self, timer: &v1::MqttTimer) -> Result<(), V::Error> {
        let key = Key::broker(&self.subtree, &timer.suffix);
        let record: Option<v1::MqttReserveRecord> = records::get(self.tree.view(), &key)?;
        let Some(mut record) = record.filter(|record| record.due_ms == timer.at_ms) else { return Ok(()) };
        if records::resources(self.tree.view(), &self.subtree)? <= record.reserve_start {
            self.tree.delete(key);
        } else {
            record.due_ms = self.schedule_reserve_check(&timer.suffix);
            self.tree.put(key, records::encode(&record));
        }
        Ok(())
    }

    fn schedule_reserve_check(&mut self, suffix: &Bytes) -> i64 {
        let due = self.after(CHECK_SECONDS);
        let subtree = self.subtree.clone();
        self.reschedule(&subtree, suffix, None, Some(due));
        due
    }
}
