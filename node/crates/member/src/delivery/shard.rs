//! A local shard as the source of a dispatcher.

use super::source::{LeaderState, NotifyTiming, Source, SourceError};
use crate::{
    clock,
    request::{CheckedPage, ForwardOutcome, RequestRouter, SubscriberAccess},
    subtree::{Due, ShardError, ShardHandle},
};
use banyan_client::Client;
use banyan_model::{
    Operation, Path, Representation, RequestId, RequestPrimitive, ResourceType, ResponsePrimitive, Scl,
    StatusCode, Timestamp, announce::AnnouncementPlan, deferred::DeferredRequest, dependent::Dependent,
    onem2m::rate_limit, outbox::OutboxEntry, placement::ShardId, route::MATCHED_BY_WAY_OF,
    saf::ForwardingTerms,
};
use banyan_program::error_chain::with_causes;
use std::time::Duration;
use tokio::time::Instant;

/// Timeout for a response from another shard, after which the message is resent.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct ShardSource {
    pub(super) handle: ShardHandle,
    pub(super) router: RequestRouter,
    pub(super) client: Client,
}

impl Source for ShardSource {
    fn shard(&self) -> ShardId {
        self.handle.id()
    }

    fn shards(&self) -> usize {
        self.client.map().borrow().as_ref().map_or(1, |map| map.shards.shards.len())
    }

    fn accepted_by(&self, place: &Path, number: u64) -> ShardId {
        self.handle.accepted_by(place, number)
    }

    fn scl(&self) -> &Scl {
        self.handle.scl()
    }

    fn nscl_id(&self) -> Option<&str> {
        self.router.nscl_id()
    }

    fn leading(&self) -> LeaderState {
        let group = self.handle.group();
        match group.serves_reads() {
            Ok(()) => LeaderState::Ready,
            Err(_) if group.leadership().borrow().is_me => LeaderState::NotYet,
            Err(_) => LeaderState::No,
        }
    }

    fn take_queues(&self) -> Vec<(Path, Due)> {
        self.handle.take_queues()
    }

    fn entries_within(
        &self,
        queue: &Path,
        max: usize,
        bytes_max: usize,
    ) -> Result<Option<Vec<OutboxEntry>>, SourceError> {
        self.handle.outbox_within(queue, max, bytes_max).map_err(from_shard)
    }

    fn head(&self, queue: &Path) -> Result<Option<OutboxEntry>, SourceError> {
        self.handle.outbox_head(queue).map_err(from_shard)
    }

    fn final_notify(&self, queue: &Path) -> Result<Option<u64>, SourceError> {
        self.handle.final_notify(queue).map_err(from_shard)
    }

    fn since(&self, at: Timestamp) -> Duration {
        let ms = clock::now().0.saturating_sub(at.0);
        Duration::from_millis(u64::try_from(ms).unwrap_or_default())
    }

    fn until(&self, at: Timestamp) -> Duration {
        let ms = at.0.saturating_sub(clock::now().0);
        Duration::from_millis(u64::try_from(ms).unwrap_or_default())
    }

    fn notify_timing(&self, subscription: &Path) -> Result<NotifyTiming, SourceError> {
        let Some(resource) = self.handle.resource(subscription).map_err(from_shard)? else {
            return Ok(NotifyTiming::default());
        };
        let least = resource.representation.long("minimalTimeBetweenNotifications");
        let least = least.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis);
        let tolerance = resource.representation.datetime("delayTolerance");
        Ok(NotifyTiming { least: least.unwrap_or_default(), tolerance })
    }

    fn rate_window_opens(&self, subscription: &Path, queue: &Path) -> Result<Option<Timestamp>, SourceError> {
        let resource = self.handle.resource(subscription).map_err(from_shard)?;
        Ok(resource.and_then(|resource| rate_limit::open_at(&resource.representation, queue)))
    }

    fn collects(
        &self,
        aggregation: &Path,
        first: &OutboxEntry,
        window: Duration,
    ) -> Result<Duration, SourceError> {
        let Some(resource) = self.handle.resource(aggregation).map_err(from_shard)? else {
            return Ok(Duration::ZERO);
        };
        match resource.representation.datetime("delayTolerance") {
            Some(until) if until > first.at => {
                let ms = until.0.saturating_sub(clock::now().0);
                Ok(Duration::from_millis(u64::try_from(ms).unwrap_or_default()))
            }
            _ => Ok(window.saturating_sub(self.since(first.at))),
        }
    }

    async fn may_notify(&self, subscription: &Path) -> Result<bool, SourceError> {
        self.router.may_notify(subscription).await.map_err(failed)
    }

    async fn is_contact_replaced(&self, subscription: &Path) -> Result<bool, SourceError> {
        self.router.is_contact_replaced(&self.handle, subscription).await.map_err(failed)
    }

    async fn subscriber_access(&self, subscriber: &str) -> Result<SubscriberAccess, SourceError> {
        self.router.subscriber_access(self.scl(), subscriber).await.map_err(failed)
    }

    fn creation_time(&self, subscription: &Path) -> Result<Option<Timestamp>, SourceError> {
        let resource = self.handle.resource(subscription).map_err(from_shard)?;
        Ok(resource.and_then(|resource| resource.representation.datetime("creationTime")))
    }

    async fn check(&self, right: Option<&Path>, after: Option<&[u8]>) -> Result<CheckedPage, SourceError> {
        self.router.check_subscriptions(&self.handle, right, after).await.map_err(from_shard)
    }

    async fn check_one(&self, subscription: &Path) -> Result<bool, SourceError> {
        let subscription = std::slice::from_ref(subscription);
        self.router.check_each(&self.handle, subscription).await.map_err(from_shard)
    }

    fn rights_lease(&self) -> Duration {
        self.router.rights_lease()
    }

    async fn tell(&self, dependent: &Dependent) -> Result<(), SourceError> {
        let Dependent { right, shard, .. } = dependent;
        // After a merge, the shard that took over the subscriptions registers as a dependent itself.
        if self.router.is_merged(*shard) {
            return Ok(());
        }
        let mut after = None;
        loop {
            let deadline = Instant::now() + MESSAGE_TIMEOUT;
            after = self.client.check_subscriptions(*shard, right, after, deadline).await.map_err(failed)?;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    fn announcements(&self, original: &Path, origin: &str) -> Result<AnnouncementPlan, SourceError> {
        self.handle.announcements(original, origin).map_err(from_shard)
    }

    async fn link(&self, scl: &Path) -> Result<Option<String>, SourceError> {
        let deadline = Instant::now() + MESSAGE_TIMEOUT;
        let resource = self.client.access_right(scl, deadline).await.map_err(failed)?;
        let is_scl = |resource: &Representation| resource.resource_type == ResourceType::Scl;
        Ok(resource.filter(is_scl).and_then(|scl| scl.text("link").map(str::to_owned)))
    }

    async fn is_at_registered_scl(&self, uri: &str) -> Result<bool, SourceError> {
        let route = self.client.route(uri, Instant::now() + MESSAGE_TIMEOUT).await.map_err(failed)?;
        Ok(route.is_some_and(|route| route.matched > MATCHED_BY_WAY_OF))
    }

    async fn call_scl(
        &self,
        uri: &str,
        request: RequestPrimitive,
        deadline: std::time::Instant,
    ) -> ResponsePrimitive {
        self.router.call_once_registered(uri, request, deadline).await
    }

    async fn call_as(
        &self,
        uri: &str,
        id: RequestId,
        request: RequestPrimitive,
        deadline: std::time::Instant,
    ) -> ResponsePrimitive {
        self.router.call_as(uri, id, request, deadline).await
    }

    fn deferred(&self, place: &Path) -> Result<Option<(DeferredRequest, u64)>, SourceError> {
        let Some(deferred) = self.handle.deferred(place).map_err(from_shard)? else { return Ok(None) };
        let totals = self.handle.kept(place).map_err(from_shard)?;
        let most = self.router.async_limits().entity.octets_max;
        Ok(Some((deferred, most.saturating_sub(totals.octets))))
    }

    async fn carry_out(
        &self,
        id: RequestId,
        request: RequestPrimitive,
        deadline: std::time::Instant,
    ) -> Result<ResponsePrimitive, ResponsePrimitive> {
        self.router.carry_out(id, request, deadline).await
    }

    fn is_first(&self, place: &Path, target: &str) -> Result<bool, SourceError> {
        let first = self.handle.first_in_lane(place, target).map_err(from_shard)?;
        Ok(first.is_none_or(|first| first == *place))
    }

    async fn forward(
        &self,
        id: String,
        request: RequestPrimitive,
        forwarding: &ForwardingTerms,
        forced: bool,
        deadline: std::time::Instant,
    ) -> ForwardOutcome {
        self.router.forward(id, request, forwarding, forced, deadline).await
    }

    async fn start_request(&self, entry: &OutboxEntry, scheduled: Timestamp) -> Result<bool, SourceError> {
        use banyan_proto::{release::LaterFeature, v1};
        self.handle.group().wake().await;
        if !self.handle.group().uses_later(LaterFeature::ClockRepair) {
            return Ok(false);
        }
        let place = Some((&entry.queue).into());
        let started = v1::StartedRequest { place, sequence: entry.sequence, scheduled_ms: scheduled.0 };
        let step = v1::RestoreEntry { started_request: Some(started), ..Default::default() };
        done(&self.handle.apply_step(step).await.map_err(from_shard)?).map(|()| true)
    }

    async fn operate(&self, operation: Operation) -> Result<(), SourceError> {
        // The shard may have fallen asleep while a slow receiver held the delivery.
        self.handle.group().wake().await;
        let response = self.handle.operate(operation).await.map_err(from_shard)?;
        done(&response)
    }

    async fn operate_at(&self, path: &Path, operation: Operation) -> Result<(), SourceError> {
        let deadline = Instant::now() + MESSAGE_TIMEOUT;
        let response = self.client.operate(&path.subtree(), &operation, deadline).await.map_err(failed)?;
        done(&response)
    }
}

/// Maps a rejected operation to an error, so that it is retried with backoff. Otherwise the entry would be delivered
/// and rejected in a tight loop.
fn done(response: &ResponsePrimitive) -> Result<(), SourceError> {
    match response.status {
        StatusCode::Ok | StatusCode::Created | StatusCode::Accepted | StatusCode::Deleted => Ok(()),
        // The subscription or entry is gone already, which is the intended result.
        StatusCode::NotFound => Ok(()),
        status => Err(SourceError::Failed(format!("{status:?}: {}", response.info))),
    }
}

fn from_shard(error: ShardError) -> SourceError {
    match error {
        ShardError::NotLeader { .. } => SourceError::NotServing,
        error => failed(error),
    }
}

fn failed(error: impl std::error::Error) -> SourceError {
    SourceError::Failed(with_causes(&error))
}
