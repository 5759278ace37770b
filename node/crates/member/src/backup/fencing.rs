//! Keeps two clusters with the same history from both accepting writes (docs/decisions/0134).
//!
//! A promoted cluster names itself as the successor in the old cluster's archive. Every node looks for a successor in its own
//! archive, before its first write and then once per interval.

use super::{Backups, Cause, Config, failover::FailoverError, on_own_thread};
use crate::{clock, write_gate::Fence};
use banyan_backup::{
    Archive, Place,
    internal::{Lineage, Successor},
};
use banyan_model::Timestamp;
use banyan_proto::{
    release::LaterFeature,
    v1::{self, ClusterMode},
};
use std::{convert::Infallible, path::Path, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// Maximum time for which an unresponsive store delays the writes of a node that has started.
const FIRST_CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the few small requests of one step.
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(15);
/// The default of `backup.interval_ms`, for a cluster without a continuous backup.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(10);
/// Number of intervals without an upload from which a cluster counts as stopped.
const SILENT_INTERVALS: u32 = 3;
/// Maximum number of successors that a forced promotion follows.
const SUCCESSORS_MAX: usize = 100;

impl Backups {
    /// Runs forever.
    pub(crate) async fn keep_fences(self: Arc<Self>) -> Infallible {
        let first_check = async {
            sleep(FIRST_CHECK_TIMEOUT).await;
            self.gate().set_fence(Fence::Absent);
        };
        let rounds = async {
            loop {
                if self.config.is_some() || self.gate().mode() == ClusterMode::Fencing {
                    let backups = self.clone();
                    let round = async move { timeout(STORE_TIMEOUT, backups.fence_round()).await? };
                    if let Err(error) = on_own_thread(Box::pin(round)).await {
                        tracing::warn!(
                            error,
                            "failed to read or write the successor of a cluster; will retry"
                        );
                    }
                    self.gate().set_fence(Fence::Absent);
                }
                sleep(self.interval()).await;
            }
        };
        tokio::join!(first_check, rounds).1
    }

    fn interval(&self) -> Duration {
        self.config.as_ref().map_or(DEFAULT_INTERVAL, |config| config.interval)
    }

    async fn fence_round(&self) -> Result<(), Cause> {
        let directory = &self.node.directory;
        let own = self.archive().filter(|_| directory.cluster() != 0).map(Lineage);
        if let Some(own) = &own
            && self.gate().fence() != Fence::Found
            && let Some(successor) = own.successor().await?
        {
            self.gate().set_fence(Fence::Found);
            let successor = banyan_client::cluster::number(successor.cluster);
            tracing::error!(
                successor,
                "another cluster has replaced this one, which is now permanently read-only"
            );
        }
        self.gate().set_fence(Fence::Absent);
        let Some(view) = directory.view_as_leader() else { return Ok(()) };
        if !LaterFeature::ReadOnly.is_in(&view.state.features) {
            return Ok(());
        }
        match (view.state.mode(), self.gate().mode(), own) {
            (ClusterMode::Fenced, ..) => {}
            // Stored in the metadata, so that the edges know it, and a node that starts without the store.
            (stored, ClusterMode::Fenced, _) => directory.change_mode(stored, ClusterMode::Fenced).await?,
            (ClusterMode::Fencing, ..) => {
                self.fence_parent(&view.state, true).await?;
                directory.change_mode(ClusterMode::Fencing, ClusterMode::Active).await?;
            }
            // A demotion was undone while the store was unreachable.
            (ClusterMode::Active, _, Some(own))
                if own.demotion().await?.is_some() && !self.gate().is_read_only() =>
            {
                own.set_demotion(None).await?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Names this cluster as the successor of the one from which it was restored. With `force`, it also replaces a cluster that
    /// still runs, and the earlier successors. Can be repeated.
    pub(super) async fn fence_parent(
        &self,
        state: &v1::DirectoryState,
        force: bool,
    ) -> Result<v1::PromoteReport, FailoverError> {
        let restored = state.restored.clone().unwrap_or_default();
        let own = Successor {
            cluster: state.cluster,
            log: self.config.as_ref().map(|Config { place, .. }| place.to_string()),
            fork: (restored.until_ms != 0).then_some(Timestamp(restored.until_ms)),
        };
        let mut cluster = restored.cluster;
        let mut archive = self.parent_archive(&restored).await?;
        for _ in 0..SUCCESSORS_MAX {
            let Some(lineage) = archive else {
                let warning = format!(
                    "cluster {cluster:016x} has no known archive, so nothing fences it: keep it stopped"
                );
                return Ok(v1::PromoteReport { is_changed: true, fenced: 0, warning });
            };
            let successor = match lineage.successor().await? {
                Some(successor) => successor,
                None if force => lineage.claim(&own).await?,
                None => {
                    self.check_stopped(&lineage, &restored).await?;
                    lineage.claim(&own).await?
                }
            };
            if successor.cluster == own.cluster {
                return Ok(v1::PromoteReport { is_changed: true, fenced: cluster, warning: String::new() });
            }
            if !force {
                return Err(FailoverError::Rejected(format!(
                    "cluster {:016x} has already replaced cluster {cluster:016x}; restore its archive instead, or pass --force to \
                     discard its writes and fence it too",
                    successor.cluster
                )));
            }
            cluster = successor.cluster;
            let log = successor.log.as_deref().map(place).transpose()?;
            archive = log.map(|log| Lineage(Archive::of_cluster(&log, cluster)));
        }
        Err(FailoverError::Rejected(format!("cluster {:016x} has too many successors", restored.cluster)))
    }

    /// Returns the old cluster's archive. After a full backup, that can only be one beside this cluster's own.
    async fn parent_archive(&self, restored: &v1::Restored) -> Result<Option<Lineage>, FailoverError> {
        if !restored.archive.is_empty() {
            let lineage = Lineage::at(place(&restored.archive)?);
            if !lineage.exists().await? {
                return Err(FailoverError::Store(format!("{} is empty or not mounted", restored.archive)));
            }
            return Ok(Some(lineage));
        }
        let Some(config) = &self.config else { return Ok(None) };
        let lineage = Lineage(Archive::of_cluster(&config.place, restored.cluster));
        Ok(lineage.exists().await?.then_some(lineage))
    }

    /// Rejects a promotion that would end a running cluster, or lose writes of a demoted one.
    async fn check_stopped(&self, parent: &Lineage, restored: &v1::Restored) -> Result<(), FailoverError> {
        let cluster = restored.cluster;
        let silence = self.interval() * SILENT_INTERVALS;
        match parent.demotion().await? {
            Some(time) if restored.until_ms >= time.0 => Ok(()),
            Some(time) => Err(FailoverError::Rejected(format!(
                "cluster {cluster:016x} was demoted at {time}, and this copy is older; restore it again with restore_until = \
                 \"{time}\", or pass --force to discard the later writes"
            ))),
            None => {
                let upload = parent.recent_upload(clock::now().0, silence.as_millis() as i64).await?;
                upload.map_or(Ok(()), |time| Err(FailoverError::Running { cluster, time }))
            }
        }
    }
}

fn place(address: &str) -> Result<Place, FailoverError> {
    Place::at(Path::new(address)).map_err(|error| FailoverError::store(&error))
}
