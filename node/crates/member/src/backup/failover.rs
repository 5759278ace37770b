//! `banyan ctl promote` and `banyan ctl demote` at the metadata leader (docs/decisions/0134). Both can be repeated.

use super::{Backups, Cause, fencing::STORE_TIMEOUT, on_own_thread};
use crate::{
    clock,
    directory::{ChangeRefused, View},
};
use banyan_backup::{ArchiveError, internal::Lineage};
use banyan_model::{Timestamp, placement::NodeId};
use banyan_program::error_chain::with_causes;
use banyan_proto::{
    release::LaterFeature,
    v1::{self, ClusterMode, failover_client::FailoverClient},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::{error::Error, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// Timeout for a member to learn the mode and finish its writes, and the number of members that are asked concurrently.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(15);
const MEMBERS_MAX: usize = 32;
const SILENCE_POLL_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Why the mode has not changed, or a demotion is not complete.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FailoverError {
    /// The operator has to decide; the text has the remedy.
    #[error("{0}")]
    Rejected(String),
    /// The old cluster has uploaded a segment recently.
    #[error(
        "cluster {cluster:016x} was still running at {time}; demote or stop it, or pass --force to make it permanently read-only \
         and discard its later writes"
    )]
    Running { cluster: u64, time: Timestamp },
    /// The archive cannot be accessed.
    #[error("{0}")]
    Store(String),
    /// A retry can succeed, possibly at another node.
    #[error("{0}")]
    Unavailable(String),
}

impl FailoverError {
    pub(super) fn store(error: &(dyn Error + 'static)) -> FailoverError {
        FailoverError::Store(with_causes(error))
    }
}

impl From<ArchiveError> for FailoverError {
    fn from(error: ArchiveError) -> FailoverError {
        FailoverError::store(&error)
    }
}

impl From<ChangeRefused> for FailoverError {
    fn from(error: ChangeRefused) -> FailoverError {
        match error {
            ChangeRefused::Refused(why) => FailoverError::Rejected(why),
            error => FailoverError::Unavailable(error.to_string()),
        }
    }
}

impl Backups {
    /// Makes a restored or demoted cluster accept writes.
    pub(crate) async fn promote(self: Arc<Self>, force: bool) -> Result<v1::PromoteReport, FailoverError> {
        let view = self.leader_view()?;
        let from = self.gate().mode();
        let backups = self.clone();
        let (prepared, without_store) = match from {
            ClusterMode::Active | ClusterMode::Fencing => return Ok(v1::PromoteReport::default()),
            ClusterMode::Fenced => return Err(fenced()),
            ClusterMode::Demoted => {
                (in_store(async move { backups.end_demotion().await }).await, ClusterMode::Active)
            }
            ClusterMode::Restored => (backups.fence_when_stopped(view, force).await, ClusterMode::Fencing),
        };
        let (report, to) = match prepared {
            Ok(report) => (report, ClusterMode::Active),
            Err(FailoverError::Store(why)) if force => {
                let warning = format!(
                    "{why}; until the archive is reachable again, make sure that no other copy accepts writes"
                );
                (v1::PromoteReport { is_changed: true, fenced: 0, warning }, without_store)
            }
            Err(FailoverError::Store(why)) => {
                let why = format!(
                    "{why}; repair the access to the archive, or pass --force if no other copy accepts writes"
                );
                return Err(FailoverError::Rejected(why));
            }
            Err(error) => return Err(error),
        };
        self.node.directory.change_mode(from, to).await?;
        Ok(report)
    }

    /// Fences the old cluster. If that has stopped only just now, waits until its silence shows it.
    async fn fence_when_stopped(
        self: Arc<Self>,
        view: Arc<View>,
        force: bool,
    ) -> Result<v1::PromoteReport, FailoverError> {
        let mut first_upload = None;
        loop {
            let backups = self.clone();
            let view = view.clone();
            match in_store(async move { backups.fence_parent(&view.state, force).await }).await {
                Err(FailoverError::Running { time, .. }) if *first_upload.get_or_insert(time) == time => {
                    sleep(SILENCE_POLL_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    async fn end_demotion(&self) -> Result<v1::PromoteReport, FailoverError> {
        if let Some(own) = self.archive().map(Lineage) {
            own.set_demotion(None).await?;
            if own.successor().await?.is_some() {
                return Err(fenced());
            }
        }
        Ok(v1::PromoteReport { is_changed: true, ..v1::PromoteReport::default() })
    }

    /// Returns true if [`Backups::demote`] would change the mode.
    pub(crate) fn may_demote(&self) -> bool {
        let has_feature =
            self.leader_view().is_ok_and(|view| LaterFeature::ReadOnly.is_in(&view.state.features));
        has_feature && self.config.is_some() && self.gate().mode() == ClusterMode::Active
    }

    /// Makes the cluster read-only, and waits until a restore from its archive has every acknowledged write.
    pub(crate) async fn demote(self: Arc<Self>) -> Result<v1::DemoteReport, FailoverError> {
        let view = self.leader_view()?;
        let rejected = |why: &str| Err(FailoverError::Rejected(why.to_owned()));
        let Some(own) = self.archive().map(Lineage) else {
            return rejected("a demotion needs a continuous backup: set `backup.log` on every node");
        };
        let archive = own.0.place().to_string();
        match self.gate().mode() {
            ClusterMode::Active => {
                self.node.directory.change_mode(ClusterMode::Active, ClusterMode::Demoted).await?
            }
            ClusterMode::Demoted => {
                // A copy that was restored to the recorded time must stay valid.
                let own = own.clone();
                if let Some(time) = in_store(async move { Ok(own.demotion().await?) }).await? {
                    return Ok(v1::DemoteReport { archive, until_ms: time.0 });
                }
            }
            ClusterMode::Fenced => return Err(fenced()),
            ClusterMode::Restored => {
                return rejected("the cluster is a restored copy that was never promoted");
            }
            ClusterMode::Fencing => {
                return rejected("the cluster has not fenced its predecessor yet: see `banyan ctl status`");
            }
        }
        let members: Vec<NodeId> = view.map.members.keys().copied().collect();
        let clocks = stream::iter(members).map(|node| self.await_member(node)).buffer_unordered(MEMBERS_MAX);
        let closed_ms = clocks.try_fold(clock::now().0, async |latest, time| Ok(latest.max(time))).await?;
        self.await_restorable(closed_ms + 1).await?;
        // A restore applies the entries of a shard whose time is ahead only if their upload precedes the chosen time.
        let until_ms = self.await_restorable(clock::now().0).await?;
        in_store(async move { Ok(own.set_demotion(Some(Timestamp(until_ms))).await?) }).await?;
        Ok(v1::DemoteReport { archive, until_ms })
    }

    /// Returns this node's time once it is durably read-only and has no write in flight.
    pub(crate) async fn await_read_only(self: Arc<Self>) -> Result<i64, Cause> {
        while !self.gate().is_read_only() || self.gate().has_permits() {
            sleep(POLL_INTERVAL).await;
        }
        self.node.directory.make_mode_durable().await?;
        Ok(clock::now().0)
    }

    async fn await_member(&self, node: NodeId) -> Result<i64, FailoverError> {
        let address = self.node.directory.address_of(node);
        let request = async {
            let channel = banyan_client::connect(&address, self.node.tls.as_ref()).await?;
            let response = FailoverClient::new(channel).await_read_only(v1::AwaitReadOnlyRequest {}).await?;
            Ok::<_, Cause>(response.into_inner().clock_ms)
        };
        timeout(MEMBER_TIMEOUT, request).await.unwrap_or_else(|late| Err(late.into())).map_err(|error| {
            FailoverError::Unavailable(format!(
                "{address} has not confirmed that it is read-only ({error}); start or remove it"
            ))
        })
    }

    /// Waits until a check finds a restorable time from `time_ms` on, and returns it.
    async fn await_restorable(&self, time_ms: i64) -> Result<i64, FailoverError> {
        loop {
            if self.leader_view()?.state.mode() != ClusterMode::Demoted {
                return Err(FailoverError::Rejected(
                    "the mode has changed meanwhile: see `banyan ctl status`".to_owned(),
                ));
            }
            if let Some(check) = self.last_check().filter(|check| check.until_ms >= time_ms) {
                return Ok(check.until_ms);
            }
            self.check_wanted.notify_one();
            sleep(self.config.as_ref().map_or(POLL_INTERVAL, |config| config.interval / 4)).await;
        }
    }

    fn leader_view(&self) -> Result<Arc<View>, ChangeRefused> {
        self.node.directory.view_as_leader().ok_or(ChangeRefused::NotLeader { leader: None })
    }
}

/// Runs a few requests to the store, which block in a directory and are retried for long in a bucket.
async fn in_store<T: Send + 'static>(
    requests: impl Future<Output = Result<T, FailoverError>> + Send + 'static,
) -> Result<T, FailoverError> {
    let result = timeout(STORE_TIMEOUT, on_own_thread(Box::pin(requests))).await;
    result.unwrap_or_else(|_| {
        Err(FailoverError::Store(format!("the store did not respond within {STORE_TIMEOUT:?}")))
    })
}

fn fenced() -> FailoverError {
    let why =
        "another cluster has replaced this one, which stays read-only; to use its data, restore its archive";
    FailoverError::Rejected(why.to_owned())
}
