//! The asynchronous requests of this shard, as known to its leader.

use super::outbox::queues;
use crate::subtree::{ShardError, ShardHandle};
use banyan_model::{
    Path, Representation,
    deferred::{self, DeferredRequest, RequestTotals, StoredBacklog, StoredBacklogKey},
    key::Key,
    saf::{Rcat, policy},
};
use std::collections::BTreeMap;

impl ShardHandle {
    /// Returns the record of the request at `place`.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn deferred(&self, place: &Path) -> Result<Option<DeferredRequest>, ShardError> {
        self.inner.read_at(place, |view| deferred::find(view, place))
    }

    /// Returns the first pending request of a store-and-forward queue.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn first_in_lane(&self, place: &Path, target: &str) -> Result<Option<Path>, ShardError> {
        self.inner.read_at(place, |view| deferred::first_in_lane(view, place, target))
    }

    /// Returns the totals of the requests stored for other SCLs, by category. Does not wake the shard.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn stored(&self) -> Result<Vec<(Rcat, RequestTotals)>, ShardError> {
        self.inner.report(|view| deferred::stored(view))
    }

    /// Adds the requests stored for other SCLs to `all`, by target SCL and requestingEntity.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn waiting(&self, all: &mut BTreeMap<StoredBacklogKey, StoredBacklog>) -> Result<(), ShardError> {
        if self.stored()?.iter().all(|(_, kept)| kept.entries == 0) {
            return Ok(());
        }
        self.inner.report(|view| {
            for place in queues(view)?.into_iter().filter(deferred::is_place) {
                let request = deferred::find(view, &place)?;
                let Some((key, one)) = request.as_ref().and_then(StoredBacklog::of) else { continue };
                all.entry(key).and_modify(|known| known.add(&one)).or_insert(one);
            }
            Ok(())
        })
    }

    /// Returns the resources with store-and-forward policies below a collection of management objects.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn policies(&self, mgmt_objs: &Path) -> Result<Vec<(Path, Representation)>, ShardError> {
        self.inner.read_at(mgmt_objs, |view| policy::resources(view, &self.inner.scl, mgmt_objs))
    }

    /// Returns the totals of the requests stored for the entity that owns `place`.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn kept(&self, place: &Path) -> Result<RequestTotals, ShardError> {
        let totals = self.inner.read_at(place, |view| deferred::kept(view, &Key::kept_of_entity(place)))?;
        Ok(totals.unwrap_or_default())
    }
}
