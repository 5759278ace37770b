//! The data key in backups and restores (docs/decisions/0133).

use super::{Keys, KeysError, storage_keys};
use banyan_proto::v1;
use banyan_storage::Batch;

impl Keys {
    /// Returns the wrapped data key from this node's replica, without waking the group.
    pub(crate) fn stored_data_key(&self) -> Result<Option<v1::DataKey>, KeysError> {
        self.inner.find(&storage_keys::data_key())
    }

    /// Returns true if this node has the key-encryption key of a data key.
    pub(crate) fn can_unwrap(&self, key: &v1::DataKey) -> bool {
        self.inner.config.kek.as_ref().is_some_and(|kek| kek.unwrap(&key.kek, &key.wrapped).is_ok())
    }

    /// Returns true if `keys.kek` is set.
    pub(crate) fn has_kek(&self) -> bool {
        self.inner.config.kek.is_some()
    }

    /// Removes the data key from a restored replica that does not run yet, so that the leader creates a new one.
    pub(crate) fn remove_data_key(&self) {
        let mut batch = Batch::default();
        batch.delete(storage_keys::data_key());
        self.inner.state.commit(batch);
    }
}
