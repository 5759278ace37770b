//! Queries to all shards: how this node sends them, and how it responds for the shards that it leads
//! (docs/decisions/0081-nodes-answer-for-their-sleeping-shards.md).

use super::{Kind, RequestRouter, ResponsibleShard, internal::routed, pending};
use crate::{
    directory::View,
    subtree::{ShardError, ShardHandle},
};
use banyan_client::{RequestError, ShardPlace};
use banyan_model::{
    ResourceType, SubtreeRoot,
    path::Slot,
    placement::{Extent, ShardId},
    value::NamedReference,
};
use banyan_proto::{
    convert::{self, ConversionError},
    v1::{self, answer::What, internal},
};
use banyan_raft::ReadProof;
use futures_util::{StreamExt, future::join, stream};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// Maximum number of members in one shard's response.
pub(super) const MEMBERS_MAX: usize = 1_000;
/// Maximum number of addresses in one shard's response. The last search step may exceed the limit by as many again.
const DISCOVERED_MAX: usize = 1_000;
/// Time after which a node sends a partial discovery response, because a node that is unresponsive for a second counts
/// as frozen.
const DISCOVERY_TIME_MAX: Duration = Duration::from_millis(200);
/// Time within which every node receives a shard map change.
const MAP_PROPAGATION_TIMEOUT: Duration = Duration::from_millis(300);

impl RequestRouter {
    /// Sends a query to every shard. Retries if a shard was split in the meantime, because the result would be
    /// incomplete.
    pub(super) async fn of_all<T, A>(&self, ask: impl Fn(Vec<Extent>) -> A) -> Result<T, RequestError>
    where
        A: Future<Output = Result<T, RequestError>>,
    {
        let mut views = self.inner.views.clone();
        loop {
            let shards = extents(&views.borrow_and_update());
            let response = ask(shards.clone()).await;
            if response.is_err() {
                // The queried shard may have learned of the split before this node.
                let _ = tokio::time::timeout(MAP_PROPAGATION_TIMEOUT, views.changed()).await;
            }
            if extents(&views.borrow()) == shards {
                return response;
            }
        }
    }

    /// Like [`Client::ask_shards`](banyan_client::Client::ask_shards), but queries the shards that this node leads
    /// locally.
    pub(super) async fn ask_shards(
        &self,
        question: &internal::Kind,
        places: Vec<ShardPlace>,
        deadline: Instant,
    ) -> Result<Vec<(Extent, What)>, RequestError> {
        let leads = |place: &ShardPlace| {
            self.inner
                .shards
                .get(place.shard.id)
                .is_some_and(|shard| shard.group().leadership().borrow().is_me)
        };
        let (own_places, other_places): (Vec<_>, Vec<_>) = places.into_iter().partition(leads);
        let nodes_max = self.inner.config.gather_max;
        let ask = |places| self.inner.client.ask_shards(question, places, nodes_max, deadline.into());
        let own_answers = self.answer_shards(question, own_places.iter().map(Into::into).collect(), deadline);
        let (responses, own_answers) = join(ask(other_places), own_answers).await;
        let mut responses = responses?;
        let mut failures = Vec::new();
        for (place, answer) in own_places.into_iter().zip(own_answers) {
            match answer {
                What::Members(_) | What::Discovered(_) => responses.push((place.shard, answer)),
                _ => failures.push(place),
            }
        }
        responses.extend(ask(failures).await?);
        Ok(responses)
    }

    /// Responds to another process's query for the shards that this node leads.
    pub(super) fn answer_node_question(
        &self,
        question: v1::NodeQuestion,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        let v1::NodeQuestion { question, shards } = question;
        let Some(question) = question.and_then(|question| question.kind) else {
            return answer(What::Refused("unknown query type".to_owned()));
        };
        let Some(ticket) = self.register(SubtreeRoot::SclBase.slot(), deadline, Kind::Read, answer) else {
            return;
        };
        let router = self.clone();
        crate::task::spawn(async move {
            let responses = router.answer_shards(&question, shards, deadline).await;
            let responses = responses.into_iter().map(|what| v1::Answer { correlation: 0, what: Some(what) });
            ticket.answer(What::ShardAnswers(v1::ShardAnswers { answers: responses.collect() }));
        });
    }

    /// Returns the responses in shard order: all of them, or for a discovery at least the first.
    async fn answer_shards(
        &self,
        question: &internal::Kind,
        places: Vec<v1::ShardPlace>,
        deadline: Instant,
    ) -> Vec<What> {
        let start = Instant::now();
        let replicas: Vec<_> = places.iter().map(|place| self.replica_at(place)).collect();
        let proof = if self.inner.config.majority_reads { ReadProof::Majority } else { ReadProof::Lease };
        let handles = replicas.iter().filter_map(|(_, shard)| shard.clone()).collect();
        let mut confirmations = self.inner.shards.confirmed(handles, proof).await.into_iter();
        let reads = places.into_iter().zip(replicas).map(move |(place, (responsible, shard))| {
            let shard = shard.and_then(|_| confirmations.next());
            async move {
                let shard = shard.unwrap_or(Err(ShardError::NotLeader { leader: None }));
                let response = async { self.answer_shard(&shard?, question, place, deadline).await };
                response.await.unwrap_or_else(|error| responsible.encode(Err(error)))
            }
        });
        let reads: Vec<_> = reads.collect();
        let mut reads = stream::iter(reads).buffered(self.inner.config.gather_per_node_max);
        let mut responses = Vec::new();
        let mut uris = 0;
        while let Some(response) = reads.next().await {
            if let What::Discovered(matches) = &response {
                uris += matches.uris.len();
            }
            responses.push(response);
            if let internal::Kind::Discover(discover) = question
                && (uris >= discover.limit as usize || start.elapsed() > DISCOVERY_TIME_MAX)
            {
                break;
            }
            tokio::task::consume_budget().await;
        }
        responses
    }

    /// Returns this node's replica of a shard, if its map has the shard with the same last slot.
    fn replica_at(&self, place: &v1::ShardPlace) -> (ResponsibleShard, Option<ShardHandle>) {
        let shard = ShardId(place.shard);
        let view = self.inner.views.borrow();
        let map = view.as_ref().map(|view| &view.map.shards);
        let is_in_map =
            map.and_then(|map| map.shard_of(Slot(place.last_slot))).is_some_and(|owner| owner.id == shard);
        let responsible = ResponsibleShard { shard, epoch: map.map_or(0, |map| map.epoch) };
        (responsible, self.inner.shards.get(shard).filter(|_| is_in_map))
    }

    async fn answer_shard(
        &self,
        shard: &ShardHandle,
        question: &internal::Kind,
        place: v1::ShardPlace,
        deadline: Instant,
    ) -> Result<What, ShardError> {
        let response = match question {
            internal::Kind::Discover(discover) => {
                discover_in(shard, v1::Discover { from: place.from, ..discover.clone() }, deadline).await?
            }
            question => self.read_shard(shard, question)?,
        };
        // Checked after the read: if the shard still owns all these slots, no split has removed any from the result.
        if shard.reaches(Slot(place.last_slot)) {
            Ok(response)
        } else {
            Err(ShardError::NotLeader { leader: None })
        }
    }

    /// Executes the whole-shard queries that never wait.
    pub(super) fn read_shard(
        &self,
        shard: &ShardHandle,
        question: &internal::Kind,
    ) -> Result<What, ShardError> {
        match question {
            internal::Kind::ListMembers(list) => {
                let limit = MEMBERS_MAX.min(list.limit as usize);
                let members = match (&list.after, list.r#type.as_deref().and_then(ResourceType::from_name)) {
                    (None, Some(member_type)) => {
                        shard.members_of_type(&list.collection, member_type, limit)?
                    }
                    (after, _) => shard.members(&list.collection, after.as_deref(), limit)?,
                };
                Ok(What::Members(convert::members_to_wire(&members)))
            }
            internal::Kind::Route(uri) => Ok(What::Routed(routed(
                shard.route_with_alternatives(uri, self.inner.config.others_by.as_deref())?,
            ))),
            internal::Kind::Linked(link) => Ok(scls(shard.linked(link, MEMBERS_MAX)?)),
            internal::Kind::Overlapping(link) => Ok(scls(shard.overlapping(link, MEMBERS_MAX)?)),
            _ => Ok(What::Refused("this query type cannot be sent to all shards".to_owned())),
        }
    }
}

/// Executes a discovery in one shard.
pub(super) async fn discover_in(
    shard: &ShardHandle,
    question: v1::Discover,
    deadline: Instant,
) -> Result<What, ShardError> {
    let limit = DISCOVERED_MAX.min(question.limit as usize);
    let client = banyan_model::onem2m::policy::Circumstances {
        source: question.source.parse().ok(),
        is_proved: question.is_proved,
        ..Default::default()
    };
    let (entity, search, from) = match convert::discover(question) {
        Ok(question) => question,
        Err(error) => return Ok(What::Refused(error.to_string())),
    };
    let (uris, next) = shard.discover_for((&entity, client), &search, from, limit, deadline).await?;
    Ok(What::Discovered(convert::discovered_to_wire(uris, next.as_ref())))
}

/// Returns the error for a shard response that does not match the query.
pub(super) fn unexpected_response() -> RequestError {
    RequestError::Answer(ConversionError::Unknown {
        what: "response",
        value: "does not match the query".to_owned(),
    })
}

fn scls(references: Vec<NamedReference>) -> What {
    let scls: Vec<_> = references.into_iter().map(|scl| (ResourceType::Scl, scl)).collect();
    What::Members(convert::members_to_wire(&scls))
}

fn extents(view: &Option<Arc<View>>) -> Vec<Extent> {
    view.as_ref().map_or_else(Vec::new, |view| view.map.shards.extents())
}
