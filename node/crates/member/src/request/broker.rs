//! Routes a batch of the MQTT broker to its subtree, after creating the containers that it needs.
//!
//! Containers are created with ordinary requests, so that the same rules apply as for any other client.

use super::{Kind, RequestRouter, ResponsibleShard, pending, response_of};
use crate::{
    clock,
    subtree::{MissingContainer, ShardError, ShardHandle, creation},
};
use banyan_broker::{
    address,
    apply::{container_removed, rejection, response, result},
};
use banyan_codec::internal::split_origin;
use banyan_model::{
    Body, Content, Entity, Method, Path, Refusal, Representation, RequestId, RequestPrimitive, ResourceType,
    StatusCode, Timestamp, Value, internal::Reason, placement::ShardId, primitive::ReferencePoint,
    readings::ReadingsRequest, time::XsdDuration, value::ContentForm,
};
use banyan_proto::{
    convert,
    release::LaterFeature,
    v1::{self, BrokerStatus, answer::What, broker_operation::Kind as Operation},
};
use bytes::Bytes;
use futures_util::{StreamExt, stream, stream::FuturesUnordered};
use prost::Message;
use std::{
    collections::{BTreeMap, HashMap},
    time::{Duration, Instant},
};
use tokio::sync::oneshot;

/// Maximum number of resources that are created concurrently for one batch.
const CREATIONS_MAX: usize = 64;

/// Timeout for marking new containers as removable. The deadline of their batch may have passed.
const MARK_TIMEOUT: Duration = Duration::from_secs(30);

/// Request ids reserved for the messages of a batch. The reply table deletes a smaller range key by key, used or not.
const IDS_PER_BATCH: u64 = 8_192;

/// The outcome of an ordinary write. The outer error is the response to the whole batch, which the edge then repeats.
pub(super) type Written = Result<Result<(), Refusal>, What>;

struct RoutedBatch {
    subtree: Path,
    batch: v1::BrokerBatch,
    id: RequestId,
    shard: ShardHandle,
    responsible: ResponsibleShard,
    deadline: Instant,
}

impl RequestRouter {
    pub(super) fn broker(
        &self,
        batch: Bytes,
        claimed: ShardId,
        id: RequestId,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        let batch = match v1::BrokerBatch::decode(batch) {
            Ok(batch) => v1::BrokerBatch { new_containers: Vec::new(), remote_copies: Vec::new(), ..batch },
            Err(error) => return answer(What::Refused(error.to_string())),
        };
        self.with_masked_reports(batch, deadline, answer, move |router, batch, answer| {
            router.route_batch(batch, claimed, id, deadline, answer);
        });
    }

    fn route_batch(
        &self,
        mut batch: v1::BrokerBatch,
        claimed: ShardId,
        id: RequestId,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        let subtree = batch.subtree.clone().map(Path::from).unwrap_or_default();
        let (responsible, shard) = match self.replica_of(&subtree.subtree(), claimed) {
            Ok(replica) => replica,
            Err(elsewhere) => return answer(elsewhere),
        };
        let deferred = shard.defer_blocked(&subtree, &mut batch);
        let missing = match deferred.and_then(|()| shard.missing_containers(&subtree, id, &mut batch)) {
            Ok(missing) => missing,
            Err(error) => return answer(responsible.encode(Err(error))),
        };
        let needs_mark = match shard.is_unmarked_partition(&subtree, &batch) {
            Ok(needs_mark) => needs_mark,
            Err(error) => return answer(responsible.encode(Err(error))),
        };
        let is_in_use = shard.group().uses_later(LaterFeature::MqttBroker);
        let is_enabled = || {
            let view = self.inner.views.borrow();
            view.as_ref().is_some_and(|view| LaterFeature::MqttBroker.is_in(&view.state.features))
        };
        if !is_in_use && is_enabled() {
            // The shard is about to record the feature. The client takes this redirect as "elected but not ready".
            return answer(responsible.not_leader(shard.group().leadership().borrow().leader));
        }
        let Some(ticket) = self.register(subtree.slot(), deadline, Kind::Write, answer) else { return };
        let mut routed = RoutedBatch { subtree, batch, id, shard, responsible, deadline };
        if missing.is_empty() && is_in_use && !needs_mark {
            return routed.write(ticket);
        }
        let router = self.clone();
        crate::task::spawn(async move {
            let mut created = Vec::new();
            let outcome = router.create_containers(&mut routed, missing, &mut created).await;
            routed.mark_removable(created);
            let changes = banyan_model::internal::partition_mark();
            let mark = banyan_model::Operation::Patch { path: routed.subtree.clone(), changes };
            if needs_mark
                && outcome.is_ok()
                && let Err(error) = routed.shard.operate(mark).await
            {
                return ticket.answer(responsible.encode(Err(error)));
            }
            match outcome {
                Err(what) => ticket.answer(what),
                Ok(()) if is_in_use => routed.write(ticket),
                Ok(()) => ticket.answer(router.write_separately(routed).await.unwrap_or_else(|what| what)),
            }
        });
    }

    /// Creates the missing resources level by level, and decides the operations for which that fails.
    async fn create_containers(
        &self,
        routed: &mut RoutedBatch,
        missing: Vec<MissingContainer>,
        created: &mut Vec<v1::MqttNewContainer>,
    ) -> Result<(), What> {
        let operations = &mut routed.batch.operations;
        let mut levels: BTreeMap<usize, Vec<(usize, Path)>> = BTreeMap::new();
        let mut records = HashMap::new();
        for MissingContainer { operation, resources, record } in missing {
            for resource in resources {
                records.entry(resource.clone()).or_insert_with(|| record.clone());
                levels.entry(resource.segments().len()).or_default().push((operation, resource));
            }
        }
        for level in levels.into_values() {
            let mut requests: HashMap<(Path, Entity), (RequestPrimitive, Vec<usize>)> = HashMap::new();
            for (index, resource) in level {
                let Some((container, entity, limits)) = creation(&operations[index]) else { continue };
                let entity = Entity(entity.to_owned());
                let Some(request) = create(&resource, resource == container, &entity, limits) else {
                    operations[index].kind = Some(Operation::Decided(result(BrokerStatus::NoApplication)));
                    continue;
                };
                let (known, indexes) =
                    requests.entry((resource.clone(), entity)).or_insert((request.clone(), Vec::new()));
                if resource == container {
                    *known = request;
                }
                indexes.push(index);
            }
            let writes: Vec<_> = requests.into_iter().collect();
            let (shard, deadline) = (routed.shard.id(), routed.deadline);
            let mut outcomes = stream::iter(writes)
                .map(|((resource, _), (request, indexes))| {
                    let written = self.write_locally(request, shard, RequestId::default(), deadline);
                    async move { (written.await, resource, indexes) }
                })
                .buffer_unordered(CREATIONS_MAX);
            // All outcomes are awaited even after a failure, so that every new container is marked.
            let mut failure = None;
            while let Some((written, resource, indexes)) = outcomes.next().await {
                match written {
                    Ok(Ok(())) => created.push(v1::MqttNewContainer {
                        path: Some((&resource).into()),
                        ..records[&resource].clone()
                    }),
                    Ok(Err(refusal)) if refusal.status == StatusCode::Conflict => {}
                    Ok(Err(refusal)) => {
                        // A parent that this batch has found or created may have been removed since.
                        let parent = resource.parent().and_then(|collection| collection.parent());
                        let parent = parent.filter(|parent| {
                            !parent.holds_subtrees()
                                && (!records.contains_key(parent) || is_created(created, parent))
                        });
                        match parent.map_or(Ok(true), |parent| routed.shard.has_resource(&parent)) {
                            Ok(true) => {}
                            Ok(false) => failure = Some(response_of(&container_removed())),
                            Err(error) => failure = Some(routed.responsible.encode(Err(error))),
                        }
                        for index in indexes {
                            operations[index].kind = Some(Operation::Decided(rejection(refusal.clone())));
                        }
                    }
                    Err(what) => failure = Some(what),
                }
            }
            failure.map_or(Ok(()), Err)?;
        }
        // This also marks the messages to the new containers.
        let missing = routed.shard.missing_containers(&routed.subtree, routed.id, &mut routed.batch);
        let missing = missing.map_err(|error| routed.responsible.encode(Err(error)))?;
        if missing
            .iter()
            .flat_map(|container| &container.resources)
            .any(|resource| is_created(created, resource))
        {
            return Err(response_of(&container_removed()));
        }
        Ok(())
    }

    /// Stores the messages of a batch as release 0.3.0 does, until the feature is in use: each in its own log entry, and
    /// without its envelope.
    async fn write_separately(&self, routed: RoutedBatch) -> Result<What, What> {
        let RoutedBatch { batch, id, shard, deadline, .. } = routed;
        let mut results = vec![result(BrokerStatus::UpgradePending); batch.operations.len()];
        let mut by_container: HashMap<String, Vec<(usize, Box<v1::MqttPublish>)>> = HashMap::new();
        for (index, operation) in batch.operations.into_iter().enumerate() {
            match operation.kind {
                Some(Operation::Publish(publish)) => {
                    by_container.entry(publish.address.clone()).or_default().push((index, publish))
                }
                Some(Operation::Decided(decided)) => results[index] = decided,
                _ => {}
            }
        }
        let shard = shard.id();
        let mut containers = FuturesUnordered::new();
        for messages in by_container.into_values() {
            containers.push(async move {
                let mut written = Vec::new();
                for (index, publish) in messages {
                    // Each message needs its own id, in a session that no other request uses.
                    let id = RequestId {
                        session: id.session.rotate_left(1) | 1,
                        sequence: id.sequence.saturating_mul(IDS_PER_BATCH).saturating_add(index as u64),
                        acked_below: id.acked_below.saturating_mul(IDS_PER_BATCH),
                    };
                    written.push((index, self.write_locally(instance(*publish), shard, id, deadline).await?));
                }
                Ok::<_, What>(written)
            });
        }
        while let Some(written) = containers.next().await {
            for (index, outcome) in written? {
                results[index] = outcome.map_or_else(rejection, |()| result(BrokerStatus::Done));
            }
        }
        Ok(response_of(&response(results)))
    }

    /// Executes an ordinary write at this node.
    pub(super) fn write_locally(
        &self,
        request: RequestPrimitive,
        shard: ShardId,
        id: RequestId,
        deadline: Instant,
    ) -> impl Future<Output = Written> + use<> {
        let (sender, response) = oneshot::channel();
        // The batch may have failed because of another write.
        self.route_to_shard(request, shard, id, deadline, Box::new(move |what| drop(sender.send(what))));
        async move {
            let unknown = |why: &str| What::OutcomeUnknown(why.to_owned());
            let bytes = match response.await.map_err(|_| unknown("the write was dropped"))? {
                What::Response(bytes) => bytes,
                other => return Err(other),
            };
            let response =
                convert::response_from_bytes(bytes.clone()).map_err(|error| unknown(&error.to_string()))?;
            match response.status {
                StatusCode::Created | StatusCode::Ok => Ok(Ok(())),
                // Repeating the batch would hold back its other operations until space is freed.
                status
                    if matches!(
                        Reason::of(status, &response.info),
                        Some(Reason::DiskFull | Reason::StorageQuota)
                    ) =>
                {
                    Ok(Err(Refusal::new(status, response.info)))
                }
                StatusCode::ServiceUnavailable | StatusCode::RequestTimeout => Err(What::Response(bytes)),
                status => Ok(Err(Refusal::new(status, response.info))),
            }
        }
    }
}

impl RoutedBatch {
    /// Records that MQTT has created these containers. The entry is separate from the batch, whose repetition would find the
    /// containers and could not tell who has created them.
    fn mark_removable(&self, new_containers: Vec<v1::MqttNewContainer>) {
        let is_supported = [LaterFeature::MqttBroker, LaterFeature::UnusedTopics]
            .into_iter()
            .all(|feature| self.shard.group().uses_later(feature));
        if new_containers.is_empty() || !is_supported {
            return;
        }
        let subtree = self.subtree.clone();
        let count = new_containers.len();
        let batch =
            v1::BrokerBatch { subtree: Some((&subtree).into()), new_containers, ..Default::default() };
        let answer = Box::new(move |outcome: Result<Bytes, ShardError>| {
            if let Err(error) = outcome {
                tracing::warn!(%subtree, count, %error, "failed to mark new MQTT topics; their containers may stay when they are unused");
            }
        });
        let deadline = Instant::now() + MARK_TIMEOUT;
        self.shard.write_batch(self.subtree.subtree(), batch, RequestId::default(), deadline, answer);
    }

    fn write(self, ticket: pending::Ticket) {
        let RoutedBatch { subtree, batch, id, shard, responsible, deadline } = self;
        let answer =
            Box::new(move |outcome: Result<Bytes, ShardError>| ticket.answer(responsible.encode(outcome)));
        shard.write_batch(subtree.subtree(), batch, id, deadline, answer);
    }
}

fn is_created(created: &[v1::MqttNewContainer], resource: &Path) -> bool {
    created.iter().flat_map(|new| &new.path).any(|path| path.segments == resource.segments())
}

/// Returns the request that creates an application or a container, or `None` if the operation may not create the resource.
fn create(
    resource: &Path,
    is_target: bool,
    entity: &Entity,
    limits: v1::MqttCreation,
) -> Option<RequestPrimitive> {
    let collection = resource.parent()?;
    let name = Value::Text(resource.name()?.to_owned());
    let representation = match collection.name()? {
        "applications" if limits.with_application => {
            let mut application = Representation::new(ResourceType::Application);
            application.set("appId", name);
            application
        }
        "containers" | "subcontainers" => {
            let mut container = Representation::new(ResourceType::Container);
            container.set("id", name);
            let seconds = if is_target { limits.age_seconds_max } else { limits.parent_age_seconds_max };
            if seconds > 0 {
                let age = XsdDuration { negative: false, months: 0, millis: seconds.saturating_mul(1_000) };
                container.set("maxInstanceAge", Value::Duration(age));
            }
            if limits.lifetime_seconds > 0 {
                let end =
                    clock::now().0.saturating_add_unsigned(limits.lifetime_seconds.saturating_mul(1_000));
                container.set("expirationTime", Value::Datetime(Timestamp(end)));
            }
            for (attribute, max) in
                [("maxNrOfInstances", limits.instances_max), ("maxByteSize", limits.bytes_max)]
            {
                if is_target && max > 0 {
                    container.set(attribute, Value::Long(max.try_into().unwrap_or(i64::MAX)));
                }
            }
            container
        }
        _ => return None,
    };
    Some(RequestPrimitive {
        body: Body::Representation(representation),
        reference_point: if limits.is_dia { ReferencePoint::Dia } else { ReferencePoint::Mia },
        ..RequestPrimitive::new(Method::Create, collection, entity.clone())
    })
}

/// Returns the ordinary request that stores a message.
fn instance(publish: v1::MqttPublish) -> RequestPrimitive {
    let is_text = std::str::from_utf8(&publish.payload).is_ok();
    let form = if is_text { ContentForm::Text } else { ContentForm::Binary };
    // Such a request has no readings type, so its content type carries the origin.
    let (content_type, span) = match publish.readings_type {
        Some(name) if split_origin(&name).0 == publish.content_type => (name, publish.span),
        Some(_) => (publish.content_type, None),
        None => (publish.content_type, publish.span),
    };
    let content = Content { content_type: Some(content_type), bytes: publish.payload, form };
    let mut instance = Representation::new(ResourceType::ContentInstance);
    instance.set("content", Value::Content(content));
    let span = span.and_then(|span| span.try_into().ok());
    let target = address::path(&publish.address).child("contentInstances");
    RequestPrimitive {
        body: Body::Representation(instance),
        readings: Some(ReadingsRequest::Store { span, once: false, is_retained: publish.is_retained }),
        ..RequestPrimitive::new(Method::Create, target, Entity(publish.entity))
    }
}
