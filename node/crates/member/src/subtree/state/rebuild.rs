//! A shard's state while it is rebuilt from a backup, outside any Raft group.

use super::{
    cache_budget::CacheBudget,
    clock::Clock,
    read_cache::ReadCache,
    replica::{ShardEntry, ShardReplica},
    split_state::{self, BYTES_MAX, RECORDS_MAX},
    territory::{OwnedSlots, Territory},
    view::{self, StagedView, View, ViewError},
};
use crate::subtree::{Rights, queues::signals::Signals};
use banyan_broker::records;
use banyan_model::{
    Scl, Timestamp,
    placement::{Shard, ShardId},
    tree::Tree,
};
use banyan_proto::{
    convert::{self, Entry},
    v1::{self, merge_step::Kind},
};
use banyan_raft::{Replay, Replica, Stop};
use banyan_storage::{Batch, GroupId, GroupState, KeyRange, Store};
use bytes::Bytes;
use std::{io, sync::Arc};

/// All methods block.
pub(crate) struct RebuiltShard {
    shard: ShardId,
    scl: Arc<Scl>,
    state: GroupState,
    owned_slots: Arc<OwnedSlots>,
    read_cache: Arc<ReadCache>,
    signals: Arc<Signals>,
}

impl RebuiltShard {
    pub(crate) fn new(store: &Store, shard: &Shard, scl: Arc<Scl>, rights: Arc<dyn Rights>) -> RebuiltShard {
        RebuiltShard {
            shard: shard.id,
            scl,
            state: store.state(GroupId(shard.id.0)),
            owned_slots: Arc::new(OwnedSlots::new(Territory::founded(shard), Arc::default())),
            read_cache: Arc::new(CacheBudget::default()).new_cache(),
            signals: Arc::new(Signals::new(rights)),
        }
    }

    /// Starts or resumes the replay of the log after the snapshot.
    pub(crate) fn replay(&self, snapshot_index: u64) -> io::Result<Replay> {
        let replica = ShardReplica::new(
            self.shard,
            self.owned_slots.clone(),
            self.scl.clone(),
            self.state.clone(),
            self.read_cache.clone(),
            self.signals.clone(),
        );
        Replay::new(GroupId(self.shard.0), self.state.clone(), Box::new(Isolated(replica)), snapshot_index)
    }

    /// Returns the time of a command; `None` for the steps of splits and merges, and for a command that `apply` will reject.
    pub(crate) fn time_of(command: &Bytes) -> Option<Timestamp> {
        ShardEntry::decode(command.clone()).ok().map(|(entry, _)| entry.at())
    }

    /// Ends the splits and merges of the old cluster, whose plans and epochs the new one does not have. Idempotent.
    pub(crate) fn detach(&self) -> Result<(), ViewError> {
        let Some(stored) = Territory::read(self.shard, &self.state.view())? else { return Ok(()) };
        let mut territory = Territory { closed_since: None, taken_since: 0, ..stored };
        let clean_up =
            v1::Part { born: true, records_max: RECORDS_MAX, bytes_max: BYTES_MAX, ..Default::default() };
        loop {
            let mut batch = Batch::default();
            batch.put(view::territory_key(self.shard), territory.to_bytes().into(), false);
            let next = split_state::apply(self.shard, &territory, &self.state, &clean_up, &mut batch)?;
            self.state.commit(batch);
            let Some(next) = next else { break };
            territory = next;
        }
        self.owned_slots.set(territory);
        Ok(())
    }

    /// Makes the shard generate instance names that the old cluster has not used. Idempotent.
    pub(crate) fn renew_names(&self) -> Result<(), ViewError> {
        let clock = Clock::read(self.shard, &self.state.view())?;
        let mut batch = Batch::default();
        Clock { names: clock.names.expired(), ..clock }.write(self.shard, &mut batch);
        self.state.commit(batch);
        Ok(())
    }

    /// Forgets the QoS 2 exchanges of publishers, which have released and reused their packet IDs since. Idempotent.
    pub(crate) fn forget_packet_ids(&self) -> Result<(), ViewError> {
        let clock = Clock::read(self.shard, &self.state.view())?;
        let mut batch = Batch::default();
        let view = View::new(&self.state, self.shard, &self.owned_slots, &self.read_cache);
        let mut staged = StagedView::new(&view);
        for (key, record) in records::without_packet_ids(&view)? {
            staged.put(&key, record, false);
        }
        staged.write(clock, &mut batch);
        drop(view);
        self.state.commit(batch);
        self.read_cache.open();
        Ok(())
    }

    /// Reads the tree.
    pub(crate) fn read<T>(
        &self,
        work: impl FnOnce(&Tree<'_, View<'_>>) -> Result<T, ViewError>,
    ) -> Result<T, ViewError> {
        work(&Tree::new(&View::new(&self.state, self.shard, &self.owned_slots, &self.read_cache), &self.scl))
    }
}

/// Skips the steps of splits and merges that read or write another shard. An archived log ends before the slots change, so
/// these steps affect none of its commands.
struct Isolated(ShardReplica);

impl Replica for Isolated {
    fn apply(&self, commands: &[Bytes], batch: &mut Batch) -> Result<Vec<Bytes>, Stop> {
        if let [only] = commands
            && convert::is_part(only)
            && let Ok(Entry::Part(part)) = convert::entry_from_bytes(only.clone())
            && !matches!(part.merge.and_then(|step| step.kind), Some(Kind::Close(_) | Kind::Reopen(_)))
        {
            return Ok(vec![Bytes::new()]);
        }
        self.0.apply(commands, batch)
    }

    fn is_alone(&self, command: &Bytes) -> bool {
        self.0.is_alone(command)
    }

    fn applied(&self) {
        self.0.applied();
    }

    fn ranges(&self) -> Vec<KeyRange> {
        self.0.ranges()
    }

    fn restored(&self) {
        self.0.restored();
    }
}
