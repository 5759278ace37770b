//! Brings a group from its snapshot to the chosen time.

use super::{Backups, Cause, on_own_thread};
use crate::{
    directory::{KEYS_GROUP, View},
    security::Keys,
    subtree::RebuiltShard,
};
use banyan_backup::{Part, RestorePoint, internal::key_id};
use banyan_model::{Scl, Timestamp, placement::Shard};
use banyan_proto::{release::LaterFeature, v1};
use banyan_raft::Replay;
use futures_util::TryStreamExt;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

const LOG_EVERY: Duration = Duration::from_secs(10);

impl Backups {
    /// Completes a replica of a restored cluster whose snapshot is loaded, and makes it durable. Can be repeated.
    pub(crate) async fn complete_replica(
        self: Arc<Self>,
        shard: Shard,
        view: &View,
        point: Arc<RestorePoint>,
        part: Part,
    ) -> Result<(), Cause> {
        let renews_names = LaterFeature::Restore.is_in(&view.state.features);
        let forgets_packet_ids = LaterFeature::ReadOnly.is_in(&view.state.features);
        let restored = view.state.restored.clone().unwrap_or_default();
        on_own_thread(Box::pin(async move {
            let mut logged = Instant::now();
            let progress = |done, total| {
                if logged.elapsed() >= LOG_EVERY {
                    logged = Instant::now();
                    tracing::info!(group = part.group, done, total, "replaying archived log entries");
                }
                Ok(())
            };
            if part.group == KEYS_GROUP {
                apply_log(self.node.keys.replay(part.index)?, &point, &part, progress).await?;
                check_data_key(&self.node.keys, &restored)?;
            } else {
                let rebuilt = self.node.shards.rebuild(&self.node.store, &shard, original_scl(&point));
                apply_log(rebuilt.replay(part.index)?, &point, &part, progress).await?;
                rebuilt.detach()?;
                if renews_names {
                    rebuilt.renew_names()?;
                }
                if forgets_packet_ids {
                    rebuilt.forget_packet_ids()?;
                }
            }
            Ok(self.node.store.state(part.group).make_durable()?)
        }))
        .await
    }
}

/// Rejects a restored key group whose secrets this node cannot decrypt, unless the operator has accepted their loss.
fn check_data_key(keys: &Keys, restored: &v1::Restored) -> Result<(), Cause> {
    let Some(key) = keys.stored_data_key()? else { return Ok(()) };
    let id = key_id(&key.kek);
    if id == restored.lost_key {
        tracing::warn!(
            key = id,
            "the restored keys and device secrets are unusable, because their key is lost"
        );
        keys.remove_data_key();
        return Ok(());
    }
    // Earlier releases let a cluster without `keys.kek` restore everything but the secrets.
    if keys.can_unwrap(&key) || !keys.has_kek() && !restored.is_read_only {
        return Ok(());
    }
    Err(format!(
        "its secrets need the key-encryption key {id}, which is neither `keys.kek` nor in `keys.kek_old`: add that key. If it is \
         lost, empty the data directories of all initial members, and set restore_lost_key = \"{id}\""
    )
    .into())
}

/// Returns the names with which the entries were first applied. A restored cluster may have other authorities.
pub(super) fn original_scl(point: &RestorePoint) -> Arc<Scl> {
    let settings = point.snapshots().manifest().about.settings.clone();
    Arc::new(Scl {
        id: settings.scl_id,
        base: settings.scl_base,
        authorities: settings.authorities,
        founded_at: Timestamp(settings.founded_at_ms),
    })
}

/// Applies the log that follows the snapshot `part`. Calls `progress` with the numbers of applied and of all entries.
pub(super) async fn apply_log(
    mut replay: Replay,
    point: &RestorePoint,
    part: &Part,
    mut progress: impl FnMut(u64, u64) -> Result<(), Cause>,
) -> Result<(), Cause> {
    let last = point.last_index(part.group).unwrap_or(part.index);
    let time_of = if part.group == KEYS_GROUP { Keys::time_of } else { RebuiltShard::time_of };
    let mut log = point.log(part.group, replay.index());
    while let Some(run) = log.try_next().await? {
        if !replay.apply(run.entries, |command| run.until.is_some() && time_of(command) > run.until)? {
            return Ok(());
        }
        progress(replay.index() - part.index, last - part.index)?;
        // Reads from a directory never wait, and the work can be canceled only while it waits.
        tokio::task::yield_now().await;
    }
    if replay.index() != last {
        return Err(format!("the archived log ends with entry {} instead of {last}", replay.index()).into());
    }
    Ok(())
}
