//! Jobs for CoAP peers and connected oneM2M applications, which only one edge (the holder) can reach. Nodes do not know
//! the holder, so a job is offered to all edges. The next job for the same contact goes first to the edge that succeeded.

use super::Edges;
use banyan_proto::{
    convert,
    v1::{DeliveryJob, DeliveryOutcome, DeliveryResult, EdgeAbility},
};
use futures_util::future::join_all;
use lru::LruCache;
use std::{num::NonZeroUsize, ops::ControlFlow, time::Duration};

/// Maximum number of contacts whose edge is cached. The least recently used contact is evicted first.
const HOLDERS_MAX: NonZeroUsize = NonZeroUsize::new(200_000).expect("the constant is not zero");

/// The edge that last reached each contact.
pub(super) struct Holders(LruCache<String, u64>);

impl Default for Holders {
    fn default() -> Holders {
        Holders(LruCache::sparse(HOLDERS_MAX))
    }
}

impl Edges {
    /// Runs a job on the edge that can reach its contact. If there is no such edge, any edge may try.
    pub(super) async fn deliver_by_holder(
        &self,
        job: &DeliveryJob,
        limit: Duration,
    ) -> Option<DeliveryResult> {
        let mut job = DeliveryJob { needs: EdgeAbility::Coap.into(), is_for_holder: true, ..job.clone() };
        let last_holder = self.inner.state.lock().holders.0.pop(&job.contact);
        for only in last_holder.map(Some).into_iter().chain([None]) {
            if let ControlFlow::Break(result) = self.find_holder(&job, only, limit).await {
                return result;
            }
        }
        job.is_for_holder = false;
        self.deliver_by_any(&job, limit).await
    }

    /// Runs a oneM2M job whose target may be connected to an edge. Most applications have a URL or a polling channel, so
    /// all edges are queried only after one of them has found no other route.
    pub(super) async fn deliver_to_application(
        &self,
        job: &DeliveryJob,
        limit: Duration,
    ) -> Option<DeliveryResult> {
        let for_holder = || DeliveryJob { is_for_holder: true, ..job.clone() };
        let last_holder = self.inner.state.lock().holders.0.pop(&job.contact);
        if last_holder.is_some()
            && let ControlFlow::Break(Some(result)) =
                self.find_holder(&for_holder(), last_holder, limit).await
        {
            return Some(result);
        }
        let result = self.deliver_by_any(job, limit).await?;
        if result.is_elsewhere
            && let ControlFlow::Break(Some(result)) = self.find_holder(&for_holder(), None, limit).await
        {
            return Some(result);
        }
        Some(result)
    }

    /// Offers a job, and stops the search with the holder's result, or without a result if an edge did not respond.
    async fn find_holder(
        &self,
        job: &DeliveryJob,
        only: Option<u64>,
        limit: Duration,
    ) -> ControlFlow<Option<DeliveryResult>> {
        let results = self.offer(job, only, limit).await;
        let is_complete = results.iter().all(Option::is_some);
        let is_holder = |(_, result): &(u64, DeliveryResult)| {
            !result.is_elsewhere || convert::outcome(result) == DeliveryOutcome::Accepted
        };
        let holder = results
            .into_iter()
            .flatten()
            .filter(is_holder)
            .min_by_key(|(_, result)| convert::outcome(result));
        match holder {
            Some((edge, result)) => {
                if convert::outcome(&result) == DeliveryOutcome::Accepted && !result.is_elsewhere {
                    self.inner.state.lock().holders.0.put(job.contact.clone(), edge);
                }
                ControlFlow::Break(Some(result))
            }
            None if is_complete => ControlFlow::Continue(()),
            // A busy or unresponsive edge may be the holder.
            None => ControlFlow::Break(None),
        }
    }

    /// Offers a job to one edge, or to all capable edges, and returns their results. A result is `None` if the edge has
    /// no free slot or does not respond.
    async fn offer(
        &self,
        job: &DeliveryJob,
        only: Option<u64>,
        limit: Duration,
    ) -> Vec<Option<(u64, DeliveryResult)>> {
        let responses: Vec<_> = {
            let state = &mut *self.inner.state.lock();
            let edges = state
                .edges
                .iter_mut()
                .filter(|(id, edge)| edge.can_do(job) && only.is_none_or(|only| only == **id));
            edges
                .map(|(id, edge)| {
                    (*id, (edge.free() > 0).then(|| edge.take(job, &mut state.next_job)).flatten())
                })
                .collect()
        };
        let results = responses.into_iter().map(|(id, answer)| async move {
            Some((id, tokio::time::timeout(limit, answer?).await.ok()?.ok()?))
        });
        join_all(results).await
    }
}
