//! Fans out one query to many shards. Each node receives one message for the shards that it leads, which does not wake
//! sleeping shards. A shard is queried individually only if its leader is not found that way, or while the cluster has
//! nodes of an older release.

use super::{BUSY_RETRY_AFTER, Client};
use crate::{RequestError, link::OutboundRequest, map::Map, request::ATTEMPT_TIMEOUT, target::RequestTarget};
use banyan_model::placement::{Extent, NodeId};
use banyan_proto::{
    release::Feature,
    v1::{self, answer::What, internal::Kind, submission},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeMap;
use tokio::{sync::SemaphorePermit, time::Instant};

/// Maximum number of shards per message, which bounds the response size.
const SHARDS_PER_MESSAGE: usize = 512;
/// Maximum number of shards that one request queries individually and concurrently.
const SINGLE_SHARD_CONCURRENCY_MAX: usize = 256;
/// Number of rounds: first the presumed leaders are queried, then the leaders that they redirect to.
const ROUNDS: usize = 2;

/// A shard and the position at which a discovery resumes in it.
#[derive(Debug, Clone)]
pub struct ShardPlace {
    /// The shard.
    pub shard: Extent,
    /// The cursor from the shard's previous response.
    pub from: Option<v1::DiscoveryCursor>,
}

impl From<Extent> for ShardPlace {
    fn from(shard: Extent) -> ShardPlace {
        ShardPlace { shard, from: None }
    }
}

impl From<&ShardPlace> for v1::ShardPlace {
    fn from(place: &ShardPlace) -> v1::ShardPlace {
        v1::ShardPlace { shard: place.shard.id.0, last_slot: place.shard.last.0, from: place.from.clone() }
    }
}

impl Client {
    /// Queries these shards, at most `nodes_at_once` nodes concurrently, and returns their responses in any order.
    /// Every shard responds, except in a discovery: there each node stops at the query's limit, and the caller must
    /// query the remaining shards again.
    ///
    /// # Errors
    /// The [`RequestError`] of the first shard that fails.
    pub async fn ask_shards(
        &self,
        question: &Kind,
        mut places: Vec<ShardPlace>,
        nodes_at_once: usize,
        deadline: Instant,
    ) -> Result<Vec<(Extent, What)>, RequestError> {
        let mut responses = Vec::with_capacity(places.len());
        for _ in 0..ROUNDS {
            let map = self.inner.shared.map().filter(|map| Feature::NodeQuestions.is_in(&map.features));
            let Some(map) = map else { break };
            let messages = self.messages(&map, &mut places);
            let mut outcomes = stream::iter(messages)
                .map(|(node, places)| self.ask_node(node, question, places, deadline))
                .buffer_unordered(nodes_at_once);
            while let Some(outcome) = outcomes.try_next().await? {
                for (place, answer) in outcome {
                    match answer {
                        Some(answer) => responses.push((place.shard, answer)),
                        None => places.push(place),
                    }
                }
            }
        }
        let singles = stream::iter(places).map(|place| self.ask_shard(question, place, deadline));
        let singles: Vec<_> = singles.buffer_unordered(SINGLE_SHARD_CONCURRENCY_MAX).try_collect().await?;
        responses.extend(singles);
        Ok(responses)
    }

    /// Groups shards by their presumed leader. Shards without a reachable replica stay in `places`.
    fn messages(&self, map: &Map, places: &mut Vec<ShardPlace>) -> Vec<(NodeId, Vec<ShardPlace>)> {
        let shared = &self.inner.shared;
        let mut by_node = BTreeMap::<NodeId, Vec<ShardPlace>>::new();
        for place in std::mem::take(places) {
            let replicas = RequestTarget::Shard(place.shard).shard(map).map(|shard| &shard.replicas);
            let mut nodes =
                shared.leader(place.shard.id).into_iter().chain(replicas.into_iter().flatten().copied());
            match nodes.find(|node| shared.is_up(*node)) {
                Some(node) => by_node.entry(node).or_default().push(place),
                None => places.push(place),
            }
        }
        let messages_of = |(node, places): (&NodeId, &Vec<ShardPlace>)| {
            places.chunks(SHARDS_PER_MESSAGE).map(|chunk| (*node, chunk.to_vec())).collect::<Vec<_>>()
        };
        by_node.iter().flat_map(messages_of).collect()
    }

    /// Returns the shards that the node has processed, each with its response, or with `None` if the query must be
    /// retried.
    async fn ask_node(
        &self,
        node: NodeId,
        question: &Kind,
        places: Vec<ShardPlace>,
        deadline: Instant,
    ) -> Result<Vec<(ShardPlace, Option<What>)>, RequestError> {
        let shared = &self.inner.shared;
        let _permit = self.permit(deadline).await?;
        let question = v1::NodeQuestion {
            question: Some(Box::new(v1::Internal { kind: Some(question.clone()) })),
            shards: places.iter().map(Into::into).collect(),
        };
        let what =
            submission::What::Internal(v1::Internal { kind: Some(Kind::NodeQuestion(Box::new(question))) });
        let trace = banyan_trace::current();
        let question = OutboundRequest {
            shard: 0,
            last_slot: 0,
            deadline,
            ticket: None,
            trace,
            actor: None,
            what: what.into(),
            bytes: 0,
        };
        let answer = async { shared.link(node)?.send(question)?.await };
        let answers =
            match tokio::time::timeout_at(deadline.min(Instant::now() + ATTEMPT_TIMEOUT), answer).await {
                Ok(Some(What::ShardAnswers(v1::ShardAnswers { answers }))) => answers,
                other => {
                    tracing::debug!(%node, answer = ?other, "batched shard query failed");
                    return Ok(places.into_iter().map(|place| (place, None)).collect());
                }
            };
        let outcome_of = |(place, answer): (ShardPlace, v1::Answer)| match answer.what {
            Some(What::NotLeader(hint)) => {
                match hint.leader {
                    0 => shared.remove_leader(place.shard.id, node),
                    leader => shared.set_leader(place.shard.id, NodeId(leader)),
                }
                (place, None)
            }
            // `None` makes the caller query this shard individually, which gives a busy shard time to recover and
            // reports a rejection as an error.
            Some(What::Busy(_) | What::Refused(_) | What::Response(_)) => (place, None),
            what => (place, what),
        };
        Ok(places.into_iter().zip(answers).map(outcome_of).collect())
    }

    async fn ask_shard(
        &self,
        question: &Kind,
        place: ShardPlace,
        deadline: Instant,
    ) -> Result<(Extent, What), RequestError> {
        let _permit = self.permit(deadline).await?;
        let mut question = question.clone();
        if let Kind::Discover(discover) = &mut question {
            discover.from = place.from;
        }
        Ok((place.shard, self.internal(RequestTarget::Shard(place.shard), question, deadline).await?))
    }

    async fn permit(&self, deadline: Instant) -> Result<SemaphorePermit<'_>, RequestError> {
        match tokio::time::timeout_at(deadline, self.inner.shared.all_shards.acquire()).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_)) | Err(_) => Err(RequestError::Busy { retry_after: BUSY_RETRY_AFTER }),
        }
    }
}
