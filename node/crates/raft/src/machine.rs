//! openraft's state machine on top of a [`Replica`]: decides what goes into one batch, and what is durable.
//!
//! The applied log id, the membership and the features in use are part of the state, under `0x02 | group`. They are in
//! the same batch as the writes of the entries, so that after a crash exactly the missing entries are replayed.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use banyan_proto::{
    release::{Release, has},
    v1,
};
use banyan_storage::{Batch, GroupId, GroupState, ReadView};
use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine, SnapshotMeta};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use prost::Message;

use crate::rejection::panic_text;
use crate::shared::ReplicaContext;
use crate::snapshot::{Content, Source};
use crate::types::{Command, CommittedTerm, LogId, Membership, Reply, StoredMembership, Types};
use crate::{snapshot, task, wire};

pub(crate) type Meta = SnapshotMeta<CommittedTerm, Membership>;
pub(crate) type Snapshot = openraft::Snapshot<CommittedTerm, Membership, Content>;

/// Limits for one batch, so that a long replay neither holds everything in memory nor blocks readers for long.
pub(crate) const BATCH_ENTRIES: usize = 1_024;
const BATCH_BYTES: usize = 4 << 20;

/// Returns the key range for the data that openraft needs after a restart: `0x02 | group, big-endian`.
pub(crate) fn meta_range(group: GroupId) -> (Vec<u8>, Vec<u8>) {
    (meta_key(group, 0), meta_key(group, u8::MAX))
}

fn meta_key(group: GroupId, name: u8) -> Vec<u8> {
    [&[2], group.0.to_be_bytes().as_slice(), &[name]].concat()
}

fn applied_key(group: GroupId) -> Vec<u8> {
    meta_key(group, b'a')
}

fn membership_key(group: GroupId) -> Vec<u8> {
    meta_key(group, b'm')
}

fn features_key(group: GroupId) -> Vec<u8> {
    meta_key(group, b'f')
}

/// The index, in the old cluster's log, of the last entry that a restore has replayed.
pub(crate) fn replayed_key(group: GroupId) -> Vec<u8> {
    meta_key(group, b'r')
}

/// The position and membership stored in the state.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct AppliedState {
    pub(crate) last: Option<LogId>,
    pub(crate) membership: StoredMembership,
    /// The features that the state may use.
    pub(crate) features: Vec<v1::Feature>,
}

impl AppliedState {
    /// Reads the data from a view of the state.
    pub(crate) fn read(group: GroupId, view: &ReadView<'_>) -> io::Result<AppliedState> {
        let get = |key: Vec<u8>| view.get(&key).map_err(io::Error::other);
        let features = match get(features_key(group))? {
            Some(bytes) => v1::Features::decode(bytes).map_err(wire::InvalidMessage::from)?.features,
            None => Vec::new(),
        };
        AppliedState::parse(get(applied_key(group))?, get(membership_key(group))?, features)
    }

    fn parse(
        last: Option<Bytes>,
        membership: Option<Bytes>,
        features: Vec<v1::Feature>,
    ) -> io::Result<AppliedState> {
        let last = match last {
            Some(bytes) => {
                Some(wire::log_id_from(v1::LogId::decode(bytes).map_err(wire::InvalidMessage::from)?))
            }
            None => None,
        };
        let membership = match membership {
            Some(bytes) => wire::stored_membership_from(
                v1::StoredMembership::decode(bytes).map_err(wire::InvalidMessage::from)?,
            )?,
            None => StoredMembership::default(),
        };
        Ok(AppliedState { last, membership, features })
    }

    /// Writes the data into a batch, in the form that [`AppliedState::read`] expects.
    pub(crate) fn write(&self, group: GroupId, batch: &mut Batch) {
        if let Some(last) = self.last {
            batch.put(applied_key(group), wire::log_id_to(last).encode_to_vec().into(), false);
        }
        let membership = wire::stored_membership_to(&self.membership).encode_to_vec();
        batch.put(membership_key(group), membership.into(), false);
        self.write_features(group, batch);
    }

    /// Rejects a state that may use features unknown to `release`, because their data would be lost when a record is
    /// rewritten.
    pub(crate) fn checked(self, release: &Release) -> io::Result<AppliedState> {
        release.check(&self.features).map_err(io::Error::other)?;
        Ok(self)
    }

    fn write_features(&self, group: GroupId, batch: &mut Batch) {
        let used = v1::Features { features: self.features.clone() };
        batch.put(features_key(group), used.encode_to_vec().into(), false);
    }

    pub(crate) fn meta(&self) -> Meta {
        Meta { last_log_id: self.last, last_membership: self.membership.clone() }
    }
}

/// The state machine of one group.
pub(crate) struct StateMachine {
    source: Source,
    shared: Arc<ReplicaContext>,
    applied: AppliedState,
    /// True if each entry must directly follow the previous one. openraft's own tests omit some.
    pub(crate) expects_all: bool,
}

/// Rejects an entry that does not directly follow the previous one, because the state would lack the skipped entries.
fn follows(last: Option<u64>, index: u64) -> Result<(), String> {
    match last {
        Some(last) if index != last + 1 => {
            Err(format!("gap in the log: found entry {index}, expected entry {}", last + 1))
        }
        _ => Ok(()),
    }
}

/// The entries collected for one batch.
#[derive(Default)]
struct PendingBatch {
    commands: Vec<Bytes>,
    /// For each entry its ID, `true` if it is a command, and the responder if a caller is waiting.
    entries: Vec<(LogId, bool, Option<openraft::storage::ApplyResponder<Types>>)>,
    bytes: usize,
    last: Option<LogId>,
    membership: Option<StoredMembership>,
    features: Vec<v1::Feature>,
}

/// Why a batch cannot be applied.
struct Failure {
    reason: String,
    /// The failed command's position in `PendingBatch::entries`, and its identity.
    command: Option<(usize, v1::LoggedCommand)>,
}

impl PendingBatch {
    /// Drops the entries from a position on.
    fn truncate(&mut self, position: usize) {
        self.entries.truncate(position);
        self.commands.truncate(self.entries.iter().filter(|(_, is_command, _)| *is_command).count());
        self.last = self.entries.last().map(|(id, ..)| *id);
    }
}

impl StateMachine {
    pub(crate) async fn open(source: Source, shared: Arc<ReplicaContext>) -> io::Result<StateMachine> {
        let applied = AppliedState::read(source.group, &source.state.view())?.checked(&shared.release)?;
        // openraft treats the state found here as a snapshot, up to which it may purge the log. After a crash of the
        // process alone, the data may so far only be in the operating system's cache.
        make_durable(&source.state).await?;
        shared.set_applied(applied.last);
        shared.features.lock().clone_from(&applied.features);
        Ok(StateMachine { source, shared, applied, expects_all: true })
    }

    /// Returns the last entry that the state includes.
    pub(crate) fn applied_index(&self) -> Option<u64> {
        self.applied.last.map(|last| last.index)
    }

    /// Applies the collected entries as one batch, then sends their replies.
    fn commit(&mut self, pending: PendingBatch) -> io::Result<()> {
        let Some(last) = pending.last else {
            return Ok(());
        };
        let mut batch = Batch::default();
        let replies = match self.apply_commands(&pending, &mut batch) {
            Ok(replies) => replies,
            Err(failure) => return Err(self.stop_at(pending, failure)),
        };

        batch.put(applied_key(self.source.group), wire::log_id_to(last).encode_to_vec().into(), false);
        if let Some(membership) = pending.membership {
            let bytes = wire::stored_membership_to(&membership).encode_to_vec().into();
            batch.put(membership_key(self.source.group), bytes, false);
            self.applied.membership = membership;
        }
        let feature_count = self.applied.features.len();
        for feature in pending.features {
            if !has(&self.applied.features, &feature.name) {
                self.applied.features.push(feature);
            }
        }
        let more_features = self.applied.features.len() > feature_count;
        if more_features {
            self.applied.write_features(self.source.group, &mut batch);
        }
        if banyan_storage::internal::is_background(&batch) {
            self.shared.background_end.store(last.index + 1, Ordering::Release);
        }
        self.source.state.commit(batch);
        self.shared.log_parts.lock().add(last.index, pending.bytes, self.shared.log_bytes_max);
        self.shared.applied_log.lock().add(last.index, pending.bytes);
        self.applied.last = Some(last);
        if more_features {
            self.shared.features.lock().clone_from(&self.applied.features);
        }
        // Notify the replica before publishing the applied log id. A new leader becomes ready once an entry of its term
        // is applied, and must not then mistake this batch for one of its own.
        self.source.replica.applied();
        self.shared.set_applied(Some(last));

        let mut replies = replies.into_iter();
        for (_, is_command, responder) in pending.entries {
            let reply = if is_command { replies.next().unwrap_or_default() } else { Bytes::new() };
            if let Some(responder) = responder {
                responder.send(Reply(reply));
            }
        }
        Ok(())
    }

    /// Applies the entries before the failed one, so that all replicas stop in the same state, however they batch their entries.
    fn stop_at(&mut self, mut pending: PendingBatch, Failure { reason, command }: Failure) -> io::Error {
        if let Some((position, command)) = command {
            pending.truncate(position);
            // The failure may have left the replica's caches inconsistent.
            self.source.replica.restored();
            if let Err(earlier) = self.commit(pending) {
                return earlier;
            }
            self.shared.failed.get_or_init(|| command);
        }
        self.stop(reason)
    }

    fn apply_commands(&self, pending: &PendingBatch, batch: &mut Batch) -> Result<Vec<Bytes>, Failure> {
        if pending.commands.is_empty() {
            return Ok(Vec::new());
        }
        let failure =
            match catch_unwind(AssertUnwindSafe(|| self.source.replica.apply(&pending.commands, batch))) {
                Ok(Ok(replies)) if replies.len() == pending.commands.len() => return Ok(replies),
                failure => failure,
            };
        let commands = pending.entries.iter().enumerate().filter(|(_, (_, is_command, _))| *is_command);
        let (positions, indices): (Vec<usize>, Vec<u64>) =
            commands.map(|(position, (id, ..))| (position, id.index)).unzip();
        let failed = match &failure {
            Ok(Err(stop)) => stop.command.filter(|command| *command < indices.len()),
            Err(_) if indices.len() == 1 => Some(0),
            _ => None,
        };
        let range = match indices.as_slice() {
            [] => String::new(),
            [one] => format!("at entry {one}"),
            [first, .., last] => format!("at one of the entries {first} to {last}"),
        };
        let reason = match failure {
            Ok(Ok(replies)) => {
                format!(
                    "apply returned {} replies for {} commands {range}",
                    replies.len(),
                    pending.commands.len()
                )
            }
            Ok(Err(stop)) => match failed {
                Some(failed) => format!("apply stopped at entry {}: {stop}", indices[failed]),
                None => format!("apply stopped {range}: {stop}"),
            },
            Err(panic) => format!("apply panicked {range}: {}", panic_text(&*panic)),
        };
        let identify = |at: usize| (positions[at], self.shared.identify(indices[at], &pending.commands[at]));
        Err(Failure { reason, command: failed.map(identify) })
    }

    fn stop(&self, reason: String) -> io::Error {
        self.shared.stop(reason.clone());
        io::Error::other(reason)
    }
}

async fn make_durable(state: &GroupState) -> io::Result<()> {
    let state = state.clone();
    let result = task::blocking(move || state.make_durable()).await.map_err(io::Error::other)?;
    result.map_err(io::Error::other)
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = Content;
    type SnapshotBuilder = PurgeFence;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied.last, self.applied.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut pending = PendingBatch::default();
        while let Some(next) = entries.next().await {
            let (mut entry, responder) =
                next.map_err(|error| self.stop(format!("cannot read the log: {error}")))?;
            let index = entry.log_id.index;
            let last = pending.last.or(self.applied.last).map(|last| last.index);
            if self.expects_all
                && let Err(hole) = follows(last, index)
            {
                self.commit(std::mem::take(&mut pending))?;
                return Err(self.stop(hole));
            }
            if let EntryPayload::Normal(Command::Features(used)) = &entry.payload
                && let Err(outdated) = self.shared.release.check(&used.features)
            {
                self.commit(std::mem::take(&mut pending))?;
                return Err(self.stop(format!("apply stopped at entry {index}: {outdated}")));
            }
            if self.shared.is_rejected(&entry) {
                tracing::warn!(group = self.source.group.0, index, "skipped a rejected log entry");
                entry.payload = EntryPayload::Blank;
            }
            let is_alone = match &entry.payload {
                EntryPayload::Normal(Command::Given(command)) => self.source.replica.is_alone(command),
                // Every replica must see a feature from the same command on (`internal::uses`).
                EntryPayload::Normal(Command::Features(_)) => true,
                // A batch that is cut before a failed command must not keep a later membership.
                EntryPayload::Membership(_) => true,
                _ => false,
            };
            if is_alone {
                self.commit(std::mem::take(&mut pending))?;
            }
            pending.bytes += entry.encoded.len();
            pending.last = Some(entry.log_id);
            let is_command = match entry.payload {
                EntryPayload::Blank => false,
                EntryPayload::Normal(Command::Given(command)) => {
                    #[cfg(debug_assertions)]
                    let command = banyan_proto::release::next::read(command);
                    pending.commands.push(command);
                    true
                }
                EntryPayload::Normal(Command::Features(used)) => {
                    pending.features.extend(used.features);
                    false
                }
                EntryPayload::Membership(membership) => {
                    pending.membership = Some(StoredMembership::new(Some(entry.log_id), membership));
                    false
                }
            };
            pending.entries.push((entry.log_id, is_command, responder));
            if is_alone || pending.entries.len() >= BATCH_ENTRIES || pending.bytes >= BATCH_BYTES {
                self.commit(std::mem::take(&mut pending))?;
            }
        }
        self.commit(pending)
    }

    async fn get_snapshot_builder(&mut self) -> PurgeFence {
        PurgeFence { applied: self.applied.clone(), source: self.source.clone() }
    }

    /// Replaces the state with the snapshot and checks that its position matches `meta`. The state is durable on
    /// return.
    async fn install_snapshot(&mut self, meta: &Meta, content: Content) -> io::Result<()> {
        let source = self.source.clone();
        let dir = self.shared.snapshot_dir.clone();
        let installed = task::blocking(move || content.install(&source, &dir))
            .await
            .map_err(io::Error::other)?
            .and_then(|()| AppliedState::read(self.source.group, &self.source.state.view()))
            .and_then(|applied| applied.checked(&self.shared.release));
        let applied = installed.map_err(|error| self.stop(format!("cannot install a snapshot: {error}")))?;
        if applied.meta() != *meta {
            return Err(self.stop(format!(
                "snapshot metadata mismatch: found {:?}, expected {:?}",
                applied.meta(),
                meta
            )));
        }
        self.applied = applied;
        self.shared.applied_log.lock().installed = self.applied_index().unwrap_or_default();
        self.shared.set_applied(self.applied.last);
        self.shared.features.lock().clone_from(&self.applied.features);
        self.source.replica.restored();
        self.shared.snapshots_installed.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        Ok(())
    }

    /// Describes the snapshot that a follower would get; the file is written only when a follower needs it. This method
    /// never allows the log to be purged further; only [`PurgeFence`] does.
    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.applied.last.is_some().then(|| Snapshot {
            meta: snapshot::offered(&self.shared, &self.source, self.applied.meta()),
            snapshot: Content::Live(self.source.clone()),
        }))
    }
}

/// The purge fence. openraft purges its log up to the position reported here. State that is not on disk yet can only be
/// recovered from the log, so the state is written to disk first.
pub(crate) struct PurgeFence {
    applied: AppliedState,
    source: Source,
}

impl RaftSnapshotBuilder<Types> for PurgeFence {
    type SnapshotData = Content;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        make_durable(&self.source.state).await?;
        Ok(Snapshot { meta: self.applied.meta(), snapshot: Content::Live(self.source.clone()) })
    }
}

#[cfg(test)]
mod tests {
    use super::follows;

    #[test]
    fn an_entry_follows_the_last_one_or_stops_the_replica() {
        assert_eq!((follows(None, 0), follows(Some(7), 8)), (Ok(()), Ok(())));
        for index in [7, 9] {
            assert!(follows(Some(7), index).is_err(), "{index}");
        }
    }
}
