//! Sets back the time of a shard that a wrong clock has moved into the future (docs/decisions/0113).

use crate::{
    clock,
    subtree::{ShardError, ShardHandle},
};
use banyan_model::{
    Path, Timestamp,
    internal::{is_being_redated, needs_redating},
    query::{Position, fleet::Scope},
    tree::Tree,
};
use banyan_proto::{release::LaterFeature, v1};
use futures_util::future::try_join_all;

/// Times that are ahead by no more than this are left alone; leaders' clocks may differ that much.
const TOLERANCE_MS: u64 = 2_000;
/// Number of containers that are repaired concurrently.
const CONCURRENCY: usize = 8;
/// While orders are ahead, they advance by a millisecond for every 65,535 instances. No shard stores enough for a day.
const ORDER_DRIFT_MS_MAX: i64 = 86_400_000;

impl ShardHandle {
    /// Returns how far the shard's time is ahead of the cluster's.
    pub(crate) fn time_ahead_ms(&self) -> u64 {
        if clock::is_confirmed() { self.inner.signals.time().ahead_ms(clock::now()) } else { 0 }
    }

    /// See [`Query::ahead_until`](banyan_broker::search::Query::ahead_until).
    pub(crate) fn orders_ahead_until(&self) -> Result<Option<Timestamp>, ShardError> {
        let from = self.read(|view| Ok(view.clock()?.set_back_from))?;
        Ok(from.map(|from| Timestamp(from.0.saturating_add(ORDER_DRIFT_MS_MAX))))
    }

    /// Repairs the shard and then its containers. Another call continues an interrupted repair.
    pub(crate) async fn repair_time(&self) -> Result<v1::TimeRepairReport, ShardError> {
        if !self.group().uses_later(LaterFeature::ClockRepair) {
            return Err(ShardError::busy(
                "the feature clock-repair is not in use until the upgrade is finished",
            ));
        }
        self.group().wake().await;
        let was_ahead_ms = self.time_ahead_ms();
        if was_ahead_ms > TOLERANCE_MS {
            self.set_time_back().await?;
            tracing::warn!(shard = self.id().0, was_ahead_ms, "set back the time of a shard that was ahead");
        }
        let containers = self.redate_all().await?;
        if self.time_ahead_ms() > TOLERANCE_MS {
            return Err(ShardError::busy("a concurrent write has moved the time ahead again"));
        }
        Ok(v1::TimeRepairReport { was_ahead_ms, containers })
    }

    async fn set_time_back(&self) -> Result<(), ShardError> {
        // The time may be ahead only in the leader's memory, which goes back only together with the state.
        self.apply_step(v1::RestoreEntry::default()).await?;
        let _stamps = self.inner.signals.time().stamp_by_clock();
        // Writes that already have the old time reach the log meanwhile.
        self.apply_step(v1::RestoreEntry::default()).await?;
        self.apply_step(v1::RestoreEntry { sets_time_back: true, ..Default::default() }).await.map(drop)
    }

    /// Returns the number of containers that had times in the future.
    async fn redate_all(&self) -> Result<u64, ShardError> {
        let slots = self.slots();
        let mut scope = Scope::new(vec![Path::scl_base()], None, Vec::new());
        scope.visits_tombstones = true;
        let mut count = 0;
        let mut position = Some(Position::start(slots.first));
        while let Some(from) = position {
            self.group().wake().await;
            let limit = Timestamp(clock::now().0.saturating_add_unsigned(TOLERANCE_MS));
            let mut ahead = Vec::new();
            position = self.read_owned(slots.first, slots.last, |view| {
                let tree = Tree::new(view, self.scl());
                let (containers, next) = scope.step(&tree, &from, slots.last)?;
                for container in containers {
                    if needs_redating(&tree, &container, limit)? {
                        ahead.push(container);
                    }
                }
                Ok(next)
            })?;
            for containers in ahead.chunks(CONCURRENCY) {
                try_join_all(containers.iter().map(|container| self.redate(container))).await?;
            }
            count += ahead.len() as u64;
            tokio::task::yield_now().await;
        }
        Ok(count)
    }

    async fn redate(&self, container: &Path) -> Result<(), ShardError> {
        loop {
            self.apply_step(v1::RestoreEntry {
                redated_container: Some(container.into()),
                ..Default::default()
            })
            .await?;
            if !self.inner.read_at(container, |view| is_being_redated(view, container))? {
                return Ok(());
            }
        }
    }
}
