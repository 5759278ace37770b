//! The timers that remove the containers of unused topics and of sessions that never started (docs/decisions/0115).
//!
//! A removable container has a mark with the time of its timer. A message changes neither: when the timer is due, it moves
//! to the time at which the container can be empty next.

use super::{Context, path};
use crate::records;
use banyan_model::{
    Path, TreeView,
    internal::{ContainerUse, REMOVABLE, remove_if_unused, retention_end},
    key::Key,
    record::Record,
};
use banyan_proto::v1;
use bytes::Bytes;

/// Interval between the checks of a container whose use has no known end.
const RECHECK_SECONDS: u64 = 7 * 24 * 60 * 60;
const MINUTE_MS: i64 = 60_000;

/// Returns a whole minute that is at least a minute later. The eviction of the last message therefore comes first, and many
/// timers share a log entry.
fn soon_after(at_ms: i64) -> i64 {
    (at_ms / MINUTE_MS + 2).saturating_mul(MINUTE_MS)
}

impl<V: TreeView> Context<'_, V> {
    pub(super) fn mark_removable(&mut self, new: &v1::MqttNewContainer) -> Result<(), V::Error> {
        let container = path(new.path.as_ref());
        if !self.may_change(&container) || !self.tree.view().has(&Key::instances(&container))? {
            return Ok(());
        }
        let due = retention_end(&self.tree, &container)?.map_or(self.after(RECHECK_SECONDS), |end| end.0);
        self.move_mark(&container, None, Some(soon_after(due)));
        if new.member == 0 { Ok(()) } else { self.take_from_reserve(new) }
    }

    pub(super) fn removal_timer(&mut self, container: &Path, timer: &v1::MqttTimer) -> Result<(), V::Error> {
        // The timer outlives a container that a client deletes, and another container may have taken the name.
        if self.removal_due(container)? != Some(timer.at_ms) {
            return Ok(());
        }
        let next = match remove_if_unused(&mut self.tree, container)? {
            Some(ContainerUse::Permanent) => None,
            Some(ContainerUse::Until(end)) => Some(end.0.max(self.now())),
            Some(ContainerUse::Indefinite) => Some(self.after(RECHECK_SECONDS)),
            None => return self.check_parent_soon(container),
        };
        self.move_mark(container, None, next.map(soon_after));
        Ok(())
    }

    /// Changes the time of a container's timer, if the container is removable. With `None`, it no longer is.
    pub(super) fn schedule_removal(
        &mut self,
        container: &Path,
        change: impl FnOnce(i64) -> Option<i64>,
    ) -> Result<(), V::Error> {
        if let Some(due) = self.removal_due(container)? {
            self.move_mark(container, Some(due), change(due));
        }
        Ok(())
    }

    fn check_parent_soon(&mut self, container: &Path) -> Result<(), V::Error> {
        let parent = container.parent().and_then(|collection| collection.parent());
        let Some(parent) = parent.filter(|parent| self.may_change(parent)) else { return Ok(()) };
        let soon = soon_after(self.now());
        self.schedule_removal(&parent, |due| Some(due.min(soon)))
    }

    fn removal_due(&self, container: &Path) -> Result<Option<i64>, V::Error> {
        Ok(records::number(self.tree.view(), &Key::broker(container, REMOVABLE))?.map(u64::cast_signed))
    }

    fn move_mark(&mut self, container: &Path, before: Option<i64>, after: Option<i64>) {
        self.reschedule(container, &Bytes::from_static(REMOVABLE), before, after);
        let key = Key::broker(container, REMOVABLE);
        match after {
            Some(due) => self.tree.put(key, Record::Pointer(due.cast_unsigned())),
            None => self.tree.delete(key),
        }
    }
}
