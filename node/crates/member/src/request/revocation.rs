//! Ends the subscriptions and watches whose client may no longer read the resource (docs/standard/procedures.md 8.5).
//!
//! Before a shard checks its subscriptions, it registers as a dependent of the accessRights that govern the watched
//! resources, and of the groups and SCLs that those accessRights list as holders. From then on, their shards notify it
//! of every change (docs/decisions/0073), so no change is missed between two checks.

use super::{ClaimedShard, Kind, RequestRouter, busy, pending};
use crate::subtree::{ShardError, ShardHandle};
use banyan_client::RequestError;
use banyan_model::{
    Operation, Path, StatusCode, SubtreeRoot, access, dependent::Dependent, placement::ShardId,
};
use banyan_program::backoff::Backoff;
use banyan_proto::v1::{self, answer::What};
use futures_util::{StreamExt, stream};
use lru::LruCache;
use parking_lot::Mutex;
use std::{
    collections::BTreeSet,
    error::Error,
    num::NonZeroUsize,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// Number of subscriptions read per page.
const PAGE: usize = 64;
/// Number of subscriptions checked concurrently.
const CONCURRENCY: usize = 16;
/// The range of the delays before a watch repeats its registration.
const WATCH_RETRY_MIN: Duration = Duration::from_secs(1);
const WATCH_RETRY_MAX: Duration = Duration::from_secs(10);
/// Capacity of the LRU cache of dependencies. After an eviction, the dependency is registered again when needed.
const KNOWN_MAX: NonZeroUsize = NonZeroUsize::new(16_384).expect("the capacity is not zero");

/// AccessRights for which this node's shards are registered as dependents.
pub(super) struct DependencyCache {
    rights: Mutex<LruCache<(ShardId, Path), ()>>,
}

impl Default for DependencyCache {
    fn default() -> DependencyCache {
        DependencyCache { rights: Mutex::new(LruCache::sparse(KNOWN_MAX)) }
    }
}

/// The outcome of checking one page of subscriptions.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct CheckedPage {
    /// Start of the next page; `None` after the last.
    pub next: Option<Vec<u8>>,
    /// True if all subscriptions were checked and the shard will be notified when one of their accessRights changes.
    pub is_complete: bool,
}

impl RequestRouter {
    /// Checks a page of a shard's subscriptions: those on resources that `right` governs, or all. Wakes the shard if there are
    /// any.
    ///
    /// # Errors
    /// [`ShardError`], for example if this node is not the shard leader.
    pub async fn check_subscriptions(
        &self,
        shard: &ShardHandle,
        right: Option<&Path>,
        after: Option<&[u8]>,
    ) -> Result<CheckedPage, ShardError> {
        let (subscriptions, next) = shard.subscriptions(right, after, PAGE)?;
        if subscriptions.is_empty() {
            return Ok(CheckedPage { next, is_complete: true });
        }
        shard.group().wake().await;
        let is_complete = self.check_each(shard, &subscriptions).await?;
        Ok(CheckedPage { next, is_complete })
    }

    /// Checks the given subscriptions of a shard; returns false if the check must be retried.
    ///
    /// # Errors
    /// [`ShardError`], for example if this node is not the shard leader.
    pub async fn check_each(&self, shard: &ShardHandle, subscriptions: &[Path]) -> Result<bool, ShardError> {
        let is_told = self.depend_on_rights_over(shard, watched(subscriptions)).await?;
        let checks = stream::iter(subscriptions.to_vec()).map(|subscription| async move {
            let Err(error) = self.check(shard, &subscription).await else { return true };
            let error = &error as &dyn Error;
            tracing::debug!(shard = shard.id().0, %subscription, error, "failed to check the subscriber's permission; will retry");
            // If the accessRight is on another SCL, report success so that the shard may sleep. The next notification
            // or periodic check tries again.
            shard.rights_over(&watched(&[subscription])).is_ok_and(|rights| rights.is_empty())
        });
        let all = checks.buffer_unordered(CONCURRENCY).fold(is_told, |all, one| async move { all && one });
        Ok(all.await)
    }

    async fn check(&self, shard: &ShardHandle, subscription: &Path) -> Result<(), ShardError> {
        if self.may_notify(subscription).await? {
            return Ok(());
        }
        let path = subscription.clone();
        let final_status = Some(StatusCode::PermissionDenied);
        shard.operate(Operation::EndSubscription { path, final_status }).await?;
        tracing::info!(shard = shard.id().0, %subscription, "deleted a subscription because the subscriber lost read permission");
        Ok(())
    }

    /// Registers a shard as a dependent of the accessRights that govern these resources; returns false if that must be
    /// retried.
    ///
    /// # Errors
    /// [`ShardError`], for example if this node is not the shard leader.
    async fn depend_on_rights_over(
        &self,
        shard: &ShardHandle,
        resources: BTreeSet<Path>,
    ) -> Result<bool, ShardError> {
        let mut is_complete = true;
        for right in shard.rights_over(&resources)? {
            is_complete &= self.try_depend_on(shard, &right).await;
        }
        Ok(is_complete)
    }

    /// Like [`RequestRouter::depend_on`], but logs a failure and returns false.
    async fn try_depend_on(&self, shard: &ShardHandle, right: &Path) -> bool {
        let Err(error) = self.depend_on(shard, right).await else { return true };
        let error = &error as &dyn Error;
        tracing::debug!(shard = shard.id().0, %right, error, "failed to register for accessRight changes");
        false
    }

    /// Registers a shard as a dependent of an accessRight and of its holders.
    async fn depend_on(&self, shard: &ShardHandle, right: &Path) -> Result<(), RequestError> {
        let known = (shard.id(), right.clone());
        if self.inner.known_rights.rights.lock().promote(&known) {
            return Ok(());
        }
        let deadline = (Instant::now() + self.inner.config.rights_timeout).into();
        let client = &self.inner.client;
        let add = async |resource: Path| {
            let at = resource.subtree();
            let dependent = Dependent { resource, right: right.clone(), shard: shard.id() };
            client.operate(&at, &Operation::AddDependent(dependent), deadline).await
        };
        add(right.clone()).await?;
        // Read after registering, so that the shard is notified of any holder that is added later.
        if let Some(access_right) = client.access_right(right, deadline).await? {
            for holder in access::holders_here(shard.scl(), &access_right) {
                add(holder).await?;
            }
        }
        self.inner.known_rights.rights.lock().put(known, ());
        Ok(())
    }

    /// Registers a watch's shard for the changes of its accessRight, and checks the permission. Repeats both until they succeed.
    pub(super) async fn register_watch(
        self,
        shard: ShardHandle,
        watched: Path,
        check_permission: impl Fn() -> Result<(), ShardError>,
    ) {
        let mut backoff = Backoff::new(WATCH_RETRY_MIN, WATCH_RETRY_MAX);
        loop {
            let registered = self.depend_on_rights_over(&shard, [watched.clone()].into()).await;
            // The permission may have been revoked earlier and still be cached until its lease expires.
            sleep(self.rights_lease()).await;
            shard.group().wake().await;
            match check_permission().and(registered) {
                Ok(true) => return,
                outcome => tracing::debug!(%watched, ?outcome, "failed to register a watch; will retry"),
            }
            sleep(backoff.failed(rand::random())).await;
            shard.group().wake().await;
        }
    }

    /// Checks a page of the subscriptions that a changed accessRight governs. The first page includes the watches.
    async fn check_after_change(
        &self,
        shard: &ShardHandle,
        right: &Path,
        after: Option<&[u8]>,
    ) -> Result<CheckedPage, ShardError> {
        let mut is_registered = true;
        if after.is_none() {
            // The accessRight may have different holders now.
            self.inner.known_rights.rights.lock().pop(&(shard.id(), right.clone()));
            if shard.check_observers()? {
                is_registered = self.try_depend_on(shard, right).await;
            }
        }
        let page = self.check_subscriptions(shard, Some(right), after).await?;
        Ok(CheckedPage { is_complete: page.is_complete && is_registered, ..page })
    }

    /// Handles another shard's notice that an accessRight changed.
    pub(super) fn answer_check(
        &self,
        question: v1::CheckSubscriptions,
        claimed: ClaimedShard,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        let v1::CheckSubscriptions { right, after } = question;
        let right = right.map(Path::from).unwrap_or_default();
        let Some(responsible) = self.shard_in_map(claimed.shard) else {
            let not_leader = v1::NotLeader { shard: claimed.shard.0, leader: 0, map_epoch: 0 };
            return answer(What::NotLeader(not_leader));
        };
        let Some(shard) = self.inner.shards.get(responsible.shard) else {
            return answer(responsible.not_leader(None));
        };
        let Some(ticket) = self.register(SubtreeRoot::SclBase.slot(), deadline, Kind::Write, answer) else {
            return;
        };
        let router = self.clone();
        crate::task::spawn(async move {
            ticket.answer(match router.check_after_change(&shard, &right, after.as_deref()).await {
                Ok(_) if !shard.reaches(claimed.last) => responsible.not_leader(None),
                Ok(CheckedPage { next, is_complete: true }) => {
                    What::CheckProgress(v1::CheckProgress { next: next.map(Into::into) })
                }
                Ok(_) => busy(router.inner.config.retry_after, "not all subscriptions could be checked"),
                Err(error) => responsible.encode(Err(error)),
            });
        });
    }
}

/// Returns the resources that these subscriptions watch.
fn watched(subscriptions: &[Path]) -> BTreeSet<Path> {
    // `<watched>/subscriptions/<s>`
    subscriptions.iter().filter_map(|subscription| subscription.parent()?.parent()).collect()
}
