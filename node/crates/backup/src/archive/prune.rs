//! Deletes the objects that no time within the retention period needs.

use super::{
    Archive, ArchiveError, LOG, SETBACKS, SNAPSHOTS,
    catalog::{Catalog, Chain},
    segment::{CHECKPOINT_MS, Depth},
    spans::spans,
    store_error,
    timeline::Timeline,
};
use std::collections::BTreeSet;

impl Archive {
    /// Keeps `retention_ms` before the latest time that can be restored, and returns the number of deleted objects. An archive
    /// that receives nothing therefore loses nothing.
    ///
    /// # Errors
    /// [`ArchiveError`]. The archive stays valid, and the next call deletes the rest.
    pub async fn prune(&self, retention_ms: i64, now_ms: i64) -> Result<usize, ArchiveError> {
        let timeline = self.timeline().await?;
        let earlier = self.horizon().await?;
        let mut chains = self.chains(&timeline).await?;
        let Some(last) = spans(chains.iter(), None, earlier).pop() else { return Ok(0) };
        let horizon = now_ms.min(*last.end()).saturating_sub(retention_ms).max(earlier);
        // Written first, so that no reader takes a deleted object for a lost one.
        self.set_horizon(horizon).await?;

        for ended in timeline.earlier(horizon, now_ms) {
            chains.extend(self.chains(&ended).await?);
        }
        let kept = || chains.iter().filter(|chain| *chain.times.end() >= horizon);
        let snapshots: BTreeSet<&String> = kept().map(|chain| &chain.snapshot.file).collect();
        // The cursors of an idle group are in its node's last checkpoint.
        let log_since = kept().map(|chain| chain.log_since_ms).fold(horizon, i64::min) - CHECKPOINT_MS;
        let mut deleted = 0;
        for (directory, since) in [(LOG, log_since), (SNAPSHOTS, horizon)] {
            let mut names = self.list(directory).await?;
            names.retain(|name| time_of(name).is_some_and(|time| time < since) && !snapshots.contains(name));
            deleted += names.len();
            self.place.child(directory).delete(names).await.map_err(store_error(&self.place, directory))?;
        }
        let names = timeline.setbacks.names_before(log_since);
        deleted += names.len();
        self.place.child(SETBACKS).delete(names).await.map_err(store_error(&self.place, SETBACKS))?;
        Ok(deleted)
    }

    async fn chains(&self, timeline: &Timeline) -> Result<Vec<Chain>, ArchiveError> {
        let catalog = Catalog::outline().read(self, timeline, 0..=i64::MAX, Depth::Header, || {}).await?;
        Ok(catalog.chains.into_values().collect())
    }
}

/// Returns the time in the name of an object, including the draft that a crash may leave in a directory.
fn time_of(name: &str) -> Option<i64> {
    name.split_once('-').filter(|(time, _)| time.len() == 13)?.0.parse().ok()
}
