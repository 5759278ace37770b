//! The upkeep of the results of campaigns at the leader of the devices' shard: attempts that end between two sessions, and the results of
//! deleted campaigns.

use super::{CONCURRENCY_MAX, waking};
use crate::{
    clock,
    delivery::Edges,
    request::{RegistryFailure, RequestRouter},
    subtree::{ShardError, ShardHandle},
};
use banyan_client::internal::campaign_ids;
use banyan_proto::v1::{self, CampaignState, campaign_change, registry_operation::Kind};
use banyan_registry::campaign::{
    CampaignId, Rollout,
    attempt::{self, Observation},
    results,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::time::{Duration, Instant};

/// Number of running attempts of one campaign that a round observes.
const PAGE: usize = 256;
/// Delay after a full page in which no attempt has ended. Sleeping devices can take a day to report their results.
const IDLE_DELAY: Duration = Duration::from_secs(5);
/// Delay before a device is woken for its next attempt, so that the session of the last one has ended.
const RETRY_DELAY: Duration = Duration::from_secs(2);
const CLEANUP_INTERVAL: Duration = Duration::from_secs(600);

/// Observes a page of each campaign's running attempts.
pub(in crate::devices) async fn observe_attempts(
    router: &RequestRouter,
    edges: &Edges,
    shard: &ShardHandle,
) -> Result<(), RegistryFailure> {
    let state = router.leader_state(shard);
    // Taken first, so that an attempt which starts during this round sets it again.
    if state.lock().sweep.due_at.take_if(|due_at| *due_at <= Instant::now()).is_none() {
        return Ok(());
    }
    let cursors = std::mem::take(&mut state.lock().sweep.cursors);
    let campaigns = shard.peek_records(|view| results::running_campaigns(view));
    if campaigns.as_ref().is_ok_and(Vec::is_empty) {
        return Ok(());
    }
    state.lock().sweep.due_at = Some(Instant::now());
    let slots = shard.slots();
    let mut is_idle = true;
    let mut outcome = Ok(());
    for campaign in campaigns? {
        let after = cursors.iter().find(|(known, _)| *known == campaign).map(|(_, name)| name.as_str());
        let names = shard
            .peek_records(|view| results::running(view, campaign, (slots.first, slots.last), after, PAGE))?;
        let next = names.last().filter(|_| names.len() == PAGE).map(|name| (campaign, name.clone()));
        // One campaign with invalid settings must not hold up the others.
        let has_ended = observe_page(router, edges, shard, campaign, names).await;
        is_idle &= next.is_some() && matches!(has_ended, Ok(false));
        outcome = outcome.and(has_ended.map(drop));
        state.lock().sweep.cursors.extend(next);
    }
    if is_idle {
        state.lock().sweep.due_at = Some(Instant::now() + IDLE_DELAY);
    }
    outcome
}

/// Returns true if an attempt has ended.
async fn observe_page(
    router: &RequestRouter,
    edges: &Edges,
    shard: &ShardHandle,
    campaign: CampaignId,
    names: Vec<String>,
) -> Result<bool, RegistryFailure> {
    let mut attempts = Vec::new();
    for name in names {
        let stored = shard.peek_records(|view| results::stored(view, campaign, &name))?;
        attempts.extend(
            stored.filter(|result| result.state() == CampaignState::Running).map(|running| (name, running)),
        );
    }
    let Some((_, first)) = attempts.first() else { return Ok(false) };
    router.presets().await?;
    let rollout = match router.open_rollouts().iter().find(|rollout| rollout.id() == campaign).cloned() {
        Some(open) => Some(open),
        None => router.fetch_rollout(&first.campaign).await?.filter(|rollout| rollout.id() == campaign),
    };
    // Reading an execInstance needs a proof of the leadership.
    shard.group().wake().await;
    let rollout = rollout.as_ref();
    let observe = |(name, running): (String, v1::CampaignResult)| async move {
        match rollout {
            Some(rollout) => observe(router, edges, shard, rollout, name, &running).await,
            None => abandon(router, shard, campaign, &name, running).await.map(|()| true),
        }
    };
    let ended: Vec<bool> =
        stream::iter(attempts).map(observe).buffer_unordered(CONCURRENCY_MAX).try_collect().await?;
    Ok(ended.contains(&true))
}

async fn observe(
    router: &RequestRouter,
    edges: &Edges,
    shard: &ShardHandle,
    rollout: &Rollout,
    name: String,
    running: &v1::CampaignResult,
) -> Result<bool, RegistryFailure> {
    let Observation::Ended(result) = router.observe_attempt(shard, rollout, &name, running).await? else {
        return Ok(false);
    };
    if result.state() == CampaignState::Pending
        && result.failures > running.failures
        && rollout.settings.allows_sending(clock::now().0)
    {
        let router = router.clone();
        let edges = edges.clone();
        crate::task::spawn(async move {
            tokio::time::sleep(RETRY_DELAY).await;
            waking::wake(&router, &edges, &name).await;
        });
    }
    Ok(true)
}

/// Ends an attempt of a deleted campaign.
async fn abandon(
    router: &RequestRouter,
    shard: &ShardHandle,
    campaign: CampaignId,
    name: &str,
    running: v1::CampaignResult,
) -> Result<(), RegistryFailure> {
    let instance = shard.resource(&attempt::instance(campaign, name, &running))?;
    if let Some(unsent) =
        instance.filter(|instance| attempt::needs_check(&instance.path, &instance.representation))
    {
        router.withdraw_instance(shard, &unsent).await?;
    }
    let skipped = attempt::with_state(&running, CampaignState::Skipped);
    router.replace_result(shard, campaign, name, Some(running), skipped).await
}

/// Deletes some of the results of the campaigns that no longer exist.
pub(in crate::devices) async fn forget_deleted(
    router: &RequestRouter,
    shard: &ShardHandle,
) -> Result<(), RegistryFailure> {
    let state = router.leader_state(shard);
    if state.lock().sweep.cleanup_at > Instant::now() {
        return Ok(());
    }
    // Read first, because a campaign exists before its results do.
    let (mut deleted, running) =
        shard.peek_records(|view| Ok((results::campaigns(view)?, results::running_campaigns(view)?)))?;
    if !deleted.is_empty() {
        let existing = campaign_ids(&router.registry())
            .await
            .map_err(|_| ShardError::busy("cannot fetch the campaigns"))?;
        deleted.retain(|campaign| !existing.contains(campaign) && !running.contains(campaign));
    }
    let first_slot = shard.slots().first.0;
    let forget = |campaign: CampaignId| {
        let change = v1::CampaignChange {
            campaign: campaign.0,
            first_slot,
            kind: Some(campaign_change::Kind::Forget(true)),
        };
        v1::RegistryOperation { name: String::new(), kind: Some(Kind::Campaign(Box::new(change))) }
    };
    // The records of slots that a split has taken away are not this shard's to delete.
    for operation in deleted.into_iter().map(forget) {
        if shard.try_operations(vec![operation.clone()])?.iter().any(banyan_registry::apply::is_change) {
            return router
                .apply_own(shard, operation.kind.map(|kind| (operation.name, kind)).into_iter().collect())
                .await;
        }
    }
    state.lock().sweep.cleanup_at = Instant::now() + CLEANUP_INTERVAL;
    Ok(())
}
