//! Applies archived log entries to a state that was loaded from a snapshot, before its group starts.
//!
//! The index of the last replayed entry is in the same batch as its changes, so a replay resumes after a crash.

use std::io;
use std::mem;
use std::path::Path;

use banyan_proto::release::{Release, has};
use banyan_storage::{Batch, GroupId, GroupState};
use bytes::Bytes;
use openraft::EntryPayload;

use crate::machine::{AppliedState, BATCH_ENTRIES, replayed_key};
use crate::replica::Replica;
use crate::types::Command;
use crate::{load, wire};

/// A replay in progress. All methods block.
pub struct Replay {
    group: GroupId,
    state: GroupState,
    replica: Box<dyn Replica>,
    index: u64,
}

impl Replay {
    /// Starts or resumes the replay onto a snapshot that ends with the entry `snapshot_index`.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn new(
        group: GroupId,
        state: GroupState,
        replica: Box<dyn Replica>,
        snapshot_index: u64,
    ) -> io::Result<Replay> {
        let stored = state.view().get(&replayed_key(group)).map_err(io::Error::other)?;
        let index = match stored {
            Some(bytes) => u64::from_be_bytes(bytes[..].try_into().map_err(io::Error::other)?),
            None => snapshot_index,
        };
        replica.restored();
        Ok(Replay { group, state, replica, index })
    }

    /// Installs the snapshot into an empty state that will never belong to a group.
    ///
    /// # Errors
    /// The file cannot be installed.
    pub fn install(&self, file: &Path) -> io::Result<()> {
        let ranges = self.replica.ranges();
        load::install(self.group, &self.state, ranges, file, AppliedState::default(), &Release::this())
            .map_err(io::Error::other)?;
        self.replica.restored();
        Ok(())
    }

    /// Returns the index of the last entry that the state includes.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Applies the encoded entries that the state lacks, up to the first command for which `is_too_late` returns true. Returns
    /// false if there is such a command.
    ///
    /// # Errors
    /// An entry is missing, or this release cannot apply it.
    pub fn apply(&mut self, entries: Vec<Bytes>, is_too_late: impl Fn(&Bytes) -> bool) -> io::Result<bool> {
        let mut commands = Vec::new();
        for entry in entries {
            let entry = wire::entry_from(entry)?;
            let index = entry.log_id.index;
            if index <= self.index {
                continue;
            }
            if index != self.index + 1 {
                return Err(io::Error::other(format!("entry {index} follows entry {}", self.index)));
            }
            let mut is_alone = false;
            match entry.payload {
                EntryPayload::Normal(Command::Given(command)) => {
                    if is_too_late(&command) {
                        self.commit(commands)?;
                        return Ok(false);
                    }
                    is_alone = self.replica.is_alone(&command);
                    if is_alone {
                        self.commit(mem::take(&mut commands))?;
                    }
                    commands.push(command);
                }
                EntryPayload::Normal(Command::Features(mut enabled)) => {
                    // The earlier commands were applied without these features.
                    self.commit(mem::take(&mut commands))?;
                    let mut applied = AppliedState::read(self.group, &self.state.view())?;
                    enabled.features.retain(|feature| !has(&applied.features, &feature.name));
                    applied.features.extend(enabled.features);
                    let mut batch = Batch::default();
                    applied.checked(&Release::this())?.write(self.group, &mut batch);
                    self.state.commit(batch);
                    self.replica.applied();
                }
                // The members of the old cluster are irrelevant.
                EntryPayload::Blank | EntryPayload::Membership(_) => {}
            }
            self.index = index;
            if is_alone || commands.len() >= BATCH_ENTRIES {
                self.commit(mem::take(&mut commands))?;
            }
        }
        self.commit(commands)?;
        Ok(true)
    }

    fn commit(&self, commands: Vec<Bytes>) -> io::Result<()> {
        if commands.is_empty() {
            return Ok(());
        }
        let mut batch = Batch::default();
        self.replica.apply(&commands, &mut batch).map_err(io::Error::other)?;
        batch.put(replayed_key(self.group), self.index.to_be_bytes().to_vec().into(), false);
        self.state.commit(batch);
        self.replica.applied();
        Ok(())
    }
}
