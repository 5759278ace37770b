//! Stores the [copies of remote accessRights](crate::remote_copies), until their container and its tombstone are gone.

use super::Context;
use crate::{records, remote_copies};
use banyan_model::{Path, TreeView, internal::deletion, key::Key, tombstone::Tombstone};
use banyan_proto::v1;
use bytes::Bytes;

/// Interval between the checks whether the copies are still needed.
const CHECK_SECONDS: u64 = 7 * 24 * 60 * 60;

impl<V: TreeView> Context<'_, V> {
    pub(super) fn store_copies(&mut self, update: v1::RemoteCopiesUpdate) -> Result<(), V::Error> {
        let container = super::path(update.container.as_ref());
        if !self.may_change(&container) {
            return Ok(());
        }
        let stored = remote_copies::stored(self.tree.view(), &container)?;
        if stored.is_empty() {
            self.schedule_copies_check(&container);
        }
        let copies = remote_copies::fitting(update.copies.into_iter().chain(stored));
        self.tree.put(remote_copies::key(&container), records::encode(&v1::RemoteCopiesRecord { copies }));
        Ok(())
    }

    pub(super) fn copies_timer(&mut self, container: &Path) -> Result<(), V::Error> {
        let view = self.tree.view();
        // The containers of a deleted tree may not have their tombstones yet.
        let is_needed = view.has(&Key::instances(container))?
            || deletion::deleted_root(view, container)?.is_some()
            || Tombstone::at(view, container)?.is_some();
        if is_needed {
            self.schedule_copies_check(container);
        } else {
            self.tree.delete(remote_copies::key(container));
        }
        Ok(())
    }

    fn schedule_copies_check(&mut self, container: &Path) {
        let due = self.after(CHECK_SECONDS);
        self.reschedule(container, &Bytes::from_static(records::COPIES), None, Some(due));
    }
}
