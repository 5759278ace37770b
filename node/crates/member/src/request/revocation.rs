//! Ends subscriptions whose subscriber may no longer read the resource (docs/standard/procedures.md 8.5).
//!
//! Before a shard checks its subscriptions it becomes a dependent of the accessRights that govern what they watch, and of the
//! groups and SCLs that these name as holders. From then on their shards tell it of each change (docs/decisions/0073), and no
//! change falls between the check and the next one.

use super::{ClaimedShard, Desk, Kind, busy, pending};
use crate::subtree::{ShardError, ShardHandle};
use banyan_client::RequestError;
use banyan_model::{
    Operation, Path, StatusCode, SubtreeRoot, access, dependent::Dependent, placement::ShardId,
};
use banyan_proto::v1::{self, answer::What};
use futures_util::{StreamExt, stream};
use lru::LruCache;
use parking_lot::Mutex;
use std::{collections::BTreeSet, error::Error, num::NonZeroUsize, time::Instant};

/// Number of subscriptions read at once.
const PAGE: usize = 64;
/// Number of subscriptions checked at once.
const AT_ONCE: usize = 16;
/// Maximum number of remembered rights. A further one evicts the least recently used, whose shard is then asked again.
const KNOWN_MAX: NonZeroUsize = NonZeroUsize::new(16_384).expect("more than 0");

/// AccessRights whose changes the shards of this node are told of.
pub(super) struct KnownRights {
    rights: Mutex<LruCache<(ShardId, Path), ()>>,
}

impl Default for KnownRights {
    fn default() -> KnownRights {
        KnownRights { rights: Mutex::new(LruCache::sparse(KNOWN_MAX)) }
    }
}

/// The outcome of checking some subscriptions.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct CheckedPage {
    /// Start of the next page; `None` after the last.
    pub next: Option<Vec<u8>>,
    /// True if all were checked, and the shard will be told when one of their rights changes.
    pub is_complete: bool,
}

impl Desk {
    /// Checks a page of a shard's subscriptions: those on resources that `right` governs, or all. Wakes the shard if there are
    /// any.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader can check them.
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

    /// Checks these subscriptions of a shard; returns false if that has to be repeated.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader can check them.
    pub async fn check_each(&self, shard: &ShardHandle, subscriptions: &[Path]) -> Result<bool, ShardError> {
        let is_told = self.depend_on_rights_over(shard, watched(subscriptions)).await?;
        let checks = stream::iter(subscriptions.to_vec()).map(|subscription| async move {
            let Err(error) = self.check(shard, &subscription).await else { return true };
            let error = &error as &dyn Error;
            tracing::debug!(shard = shard.id().0, %subscription, error, "the right is asked for again later");
            // While another SCL does not tell its right, the shard may sleep: the next notify or regular round asks again.
            shard.rights_over(&watched(&[subscription])).is_ok_and(|rights| rights.is_empty())
        });
        let all = checks.buffer_unordered(AT_ONCE).fold(is_told, |all, one| async move { all && one });
        Ok(all.await)
    }

    async fn check(&self, shard: &ShardHandle, subscription: &Path) -> Result<(), ShardError> {
        if self.may_notify(subscription).await? {
            return Ok(());
        }
        let path = subscription.clone();
        let final_status = Some(StatusCode::PermissionDenied);
        shard.operate(Operation::EndSubscription { path, final_status }).await?;
        tracing::info!(shard = shard.id().0, %subscription, "the right to read is gone: the subscription ends");
        Ok(())
    }

    /// Has a shard told of changes of the rights over these resources; returns false if that has to be repeated.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader knows the rights.
    pub(super) async fn depend_on_rights_over(
        &self,
        shard: &ShardHandle,
        resources: BTreeSet<Path>,
    ) -> Result<bool, ShardError> {
        let mut is_complete = true;
        for right in shard.rights_over(&resources)? {
            if let Err(error) = self.depend_on(shard, &right).await {
                let error = &error as &dyn Error;
                tracing::debug!(shard = shard.id().0, %right, error, "changes of a right are not told yet");
                is_complete = false;
            }
        }
        Ok(is_complete)
    }

    /// Has a shard told of changes that concern an accessRight.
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
        // Read after that: the shard is told of every later holder.
        if let Some(access_right) = client.access_right(right, deadline).await? {
            for holder in access::holders_here(shard.scl(), &access_right) {
                add(holder).await?;
            }
        }
        self.inner.known_rights.rights.lock().put(known, ());
        Ok(())
    }

    /// Answers another shard that tells of a change.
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
        if after.is_none() {
            // It may name other holders now.
            self.inner.known_rights.rights.lock().pop(&(shard.id(), right.clone()));
            shard.check_observers();
        }
        let desk = self.clone();
        crate::task::spawn(async move {
            ticket.answer(match desk.check_subscriptions(&shard, Some(&right), after.as_deref()).await {
                Ok(_) if !shard.reaches(claimed.last) => responsible.not_leader(None),
                Ok(CheckedPage { next, is_complete: true }) => {
                    What::CheckProgress(v1::CheckProgress { next: next.map(Into::into) })
                }
                Ok(_) => busy(desk.inner.config.retry_after, "not all subscriptions could be checked"),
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
