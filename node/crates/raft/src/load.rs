//! Creates replicas with an initial state, for a group that is restored from a backup or split off from another group.
//!
//! Every initial member loads the same file before its group starts, or uses the state that the other group's replica
//! has left for it on the same node ([`first_state`], [`Groups::adopt`]). The replica is then equivalent to one that
//! was initialized normally, has applied the initial entry (term 0, index 0: the membership) and has purged it, except
//! that its state is not empty. openraft treats it like any other replica. It has a membership, so the group is not
//! initialized again; the first leader writes at index 1; and the log starts after an entry that can no longer be sent,
//! so a node that joins later with an empty state gets a snapshot, never only the log.
//!
//! The purged id is written last and is on disk when [`Groups::load`] returns. After a crash before that point, the log
//! is empty and the load starts over; after that point, calling again changes nothing.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use banyan_model::placement::NodeId;
use banyan_proto::{release::Release, v1};
use banyan_storage::{Batch, GroupId, GroupState, KeyRange, ReadView, SnapshotError};
use futures_util::future::BoxFuture;
use openraft::storage::RaftLogStorage;
use tokio::sync::mpsc;

use crate::log::Log;
use crate::machine::{AppliedState, meta_range, replayed_key};
use crate::renamed::node_ids;
use crate::types::{LogId, Membership, StoredMembership};
use crate::{Groups, StartError, task};

impl Groups {
    /// Loads the state in `file` into this node's initial replica of `group`. The file is a [`crate::Copy`] of the same
    /// group of any cluster. `ranges` are the replica's key ranges; `voters` are the initial members, which must all
    /// load the same file. Call before [`Groups::start`]. Does nothing if the replica is not new, because it has then
    /// already been loaded.
    ///
    /// # Errors
    /// [`StartError`]; unless storage has failed, the replica is unchanged.
    pub fn load(
        &self,
        group: impl Into<GroupId>,
        ranges: Vec<KeyRange>,
        file: PathBuf,
        voters: BTreeSet<impl Into<NodeId>>,
    ) -> BoxFuture<'_, Result<(), StartError>> {
        self.load_group(group.into(), ranges, file, node_ids(voters))
    }

    fn load_group(
        &self,
        group: GroupId,
        ranges: Vec<KeyRange>,
        file: PathBuf,
        voters: BTreeSet<NodeId>,
    ) -> BoxFuture<'_, Result<(), StartError>> {
        Box::pin(async move {
            let storage = |reason: String| StartError::Storage { group, reason };
            if self.get(group).is_some() {
                return Err(StartError::AlreadyStarted(group));
            }
            let store = self.store();
            // Nothing waits for this handle: it is dropped before the group starts.
            let (store_guard, _handles) = mpsc::channel(1);
            let mut log =
                Log::open(store.log(group), store_guard).map_err(|error| storage(error.to_string()))?;
            if !log.is_new() {
                return Ok(());
            }
            let applied = initial_applied_state(voters, Vec::new());
            let state = store.state(group);
            let release = self.release().clone();
            let loaded =
                task::blocking(move || install(group, &state, ranges, &file, applied, &release)).await;
            loaded.map_err(|panic| storage(panic.to_string()))?.map_err(|error| storage(chain(&error)))?;
            log.purge(initial_log_id()).await.map_err(|error| storage(error.to_string()))
        })
    }

    /// Returns true if this node has state for `group`, whether initialized, loaded or received.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn has_state(&self, group: impl Into<GroupId>) -> Result<bool, StartError> {
        let group = group.into();
        let applied = AppliedState::read(group, &self.store().state(group).view());
        let applied = applied.map_err(|error| StartError::Storage { group, reason: chain(&error) })?;
        Ok(applied.last.is_some())
    }

    /// Uses the records that another group's replica has left on this node as the initial state of `group`. Call it
    /// before [`Groups::start`]; after a crash it may be repeated. Returns false if there are no such records, and the
    /// replica starts empty.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn adopt(&self, group: impl Into<GroupId>) -> BoxFuture<'_, Result<bool, StartError>> {
        self.adopt_group(group.into())
    }

    fn adopt_group(&self, group: GroupId) -> BoxFuture<'_, Result<bool, StartError>> {
        Box::pin(async move {
            let storage = |reason: String| StartError::Storage { group, reason };
            if self.get(group).is_some() {
                return Err(StartError::AlreadyStarted(group));
            }
            let (store_guard, _handles) = mpsc::channel(1);
            let mut log = Log::open(self.store().log(group), store_guard)
                .map_err(|error| storage(error.to_string()))?;
            if !log.is_new() {
                return Ok(true);
            }
            // The records were written as changes of the other group, and may not be on disk yet.
            let state = self.store().state(group);
            let read = task::blocking(move || {
                state.make_durable().map_err(io::Error::other)?;
                AppliedState::read(group, &state.view())
            });
            let applied = read.await.map_err(|panic| storage(panic.to_string()))?;
            let applied = applied.map_err(|error| storage(chain(&error)))?;
            if applied.last != Some(initial_log_id()) {
                return Ok(false);
            }
            log.purge(initial_log_id()).await.map_err(|error| storage(error.to_string()))?;
            Ok(true)
        })
    }
}

/// Adds the initial log position of `group` to a batch of the group `of` that contains the initial records of `group`.
/// The records may use the same features as the state that they come from; `state` is a view of that state before the
/// batch. The batch must be the same on all nodes in `voters`.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn first_state(
    (of, state): (impl Into<GroupId>, &ReadView<'_>),
    group: impl Into<GroupId>,
    voters: BTreeSet<impl Into<NodeId>>,
    batch: &mut Batch,
) -> io::Result<()> {
    initial_applied_state(node_ids(voters), AppliedState::read(of.into(), state)?.features)
        .write(group.into(), batch);
    Ok(())
}

/// Returns the id of a group's initial entry.
fn initial_log_id() -> LogId {
    LogId::new_term_index(0, 0)
}

fn initial_applied_state(voters: BTreeSet<NodeId>, features: Vec<v1::Feature>) -> AppliedState {
    let members = Membership::new_with_defaults(vec![voters], []);
    AppliedState {
        last: Some(initial_log_id()),
        membership: StoredMembership::new(Some(initial_log_id()), members),
        features,
    }
}

/// Installs the file, and replaces the log position and membership that it has from the source cluster. The enabled
/// features are kept.
pub(crate) fn install(
    group: GroupId,
    state: &GroupState,
    mut ranges: Vec<KeyRange>,
    file: &std::path::Path,
    applied: AppliedState,
    release: &Release,
) -> Result<(), SnapshotError> {
    ranges.push(meta_range(group));
    state.import(ranges, file)?;
    let malformed =
        |error: io::Error| SnapshotError::Malformed { path: file.to_owned(), reason: error.to_string() };
    let of_file = AppliedState::read(group, &state.view()).and_then(|applied| applied.checked(release));
    let applied = AppliedState { features: of_file.map_err(malformed)?.features, ..applied };
    let mut batch = Batch::default();
    applied.write(group, &mut batch);
    // The source cluster may itself have been restored.
    batch.delete(replayed_key(group));
    state.commit(batch);
    Ok(state.make_durable()?)
}

/// Formats an error with its causes.
fn chain(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {}", chain(source)),
        None => error.to_string(),
    }
}
