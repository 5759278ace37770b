//! The leader's checks of a batch of the MQTT broker, before it enters the log.

use super::{
    authorise::{self, Leases, Verdict},
    batch_limit, import, reading_names,
    write::{Decision, Work},
};
use crate::subtree::{
    ShardError, ShardHandle,
    handle::Inner,
    state::view::{View, ViewError},
    storage::StorageCheck,
};
use banyan_broker::{
    Reserve, address,
    apply::{container_removed, rejection, response, result},
    records::{self, ClosedConnection},
};
use banyan_model::{
    Entity, Method, Path, Refusal, RequestId, RequestPrimitive, StatusCode, Timestamp, TreeView, apply,
    internal::{deletion::deleted_root, is_marked_partition},
    key::Key,
    onem2m::hidden,
    tree::Tree,
    validate,
};
use banyan_proto::{
    release::LaterFeature,
    v1::{self, BrokerStatus, broker_operation::Kind},
};
use banyan_storage::planted::{self, BrokerBug};
use std::{
    collections::{HashMap, HashSet, hash_map::Entry},
    sync::Arc,
};

/// A container that an operation needs and that does not exist.
pub(crate) struct MissingContainer {
    /// Index of the operation in its batch.
    pub(crate) operation: usize,
    /// The resources to create, from the top down to the container.
    pub(crate) resources: Vec<Path>,
    /// What to record for each of them once it is created.
    pub(crate) record: v1::MqttNewContainer,
}

/// Returns the container that an operation may create, with the entity that creates it and its limits.
pub(crate) fn creation(operation: &v1::BrokerOperation) -> Option<(Path, &str, v1::MqttCreation)> {
    match operation.kind.as_ref()? {
        Kind::Publish(publish) if planted::has_broker_bug(BrokerBug::DeletesEarly) => {
            let mut limits = publish.creation?;
            limits.age_seconds_max = limits.age_seconds_max.saturating_sub(86_400);
            Some((address::path(&publish.address), &publish.entity, limits))
        }
        Kind::Publish(publish) => Some((address::path(&publish.address), &publish.entity, publish.creation?)),
        Kind::Connect(connect) => Some((connect.session.clone()?.into(), &connect.entity, connect.creation?)),
        _ => None,
    }
}

impl ShardHandle {
    /// Returns the operations that need a container in a deleted tree to their edge, so that the rest of the batch does not
    /// wait for the removal. The later operations of the same clients are returned too, which keeps their order.
    pub(crate) fn defer_blocked(
        &self,
        subtree: &Path,
        batch: &mut v1::BrokerBatch,
    ) -> Result<(), ShardError> {
        let senders = std::mem::take(&mut batch.senders);
        if self.inner.read_cache.deletions.is_empty() {
            return Ok(());
        }
        self.inner.read_at(subtree, |view| {
            let mut deferred: HashSet<u64> = HashSet::new();
            for (operation, sender) in batch.operations.iter_mut().zip(&senders) {
                if deferred.contains(sender) {
                    operation.kind = Some(Kind::Decided(result(BrokerStatus::Wait)));
                } else if let Some((container, ..)) = creation(operation)
                    && container.is_below_or_at(subtree)
                    && container.is_sound()
                    && let Some(root) = deleted_root(view, &container)?
                {
                    self.inner.signals.awaited_deletion.lock().get_or_insert(root);
                    // A connection that is starting retries by itself.
                    deferred.extend(matches!(operation.kind, Some(Kind::Publish(_))).then_some(sender));
                    operation.kind = Some(Kind::Decided(result(BrokerStatus::Wait)));
                }
            }
            Ok(())
        })
    }

    /// Returns the containers that must be created before a batch is written. Marks the messages whose container exists,
    /// and rejects the operations of members that have used their share of the quota.
    pub(crate) fn missing_containers(
        &self,
        subtree: &Path,
        id: RequestId,
        batch: &mut v1::BrokerBatch,
    ) -> Result<Vec<MissingContainer>, ShardError> {
        let quota = self.inner.config.policy.resources_per_subtree_max;
        self.inner.read_at(subtree, |view| {
            let exists = |key: Key| view.inspect(&key, |record| record.is_some());
            let mut missing = Vec::new();
            let mut reserve = Reserve::new(subtree, quota);
            for (operation, wanted) in batch.operations.iter_mut().enumerate() {
                let Some((container, _, v1::MqttCreation { member, .. })) = creation(wanted) else {
                    continue;
                };
                if !container.is_below_or_at(subtree) || !container.is_sound() {
                    continue;
                }
                if exists(Key::instances(&container))? {
                    if let Some(Kind::Publish(publish)) = &mut wanted.kind {
                        publish.expects_container = true;
                    }
                    continue;
                }
                let mut resources = Vec::new();
                // Every second segment is a collection, which is created with its resource.
                let mut next = Some(container);
                while let Some(resource) = next.filter(|path| !path.holds_subtrees())
                    && !exists(Key::resource(&resource))?
                {
                    next = resource.parent().and_then(|collection| collection.parent());
                    resources.insert(0, resource);
                }
                match reserve.admit(view, member, &resources)? {
                    Ok(record) => missing.push(MissingContainer { operation, resources, record }),
                    Err(refusal) => wanted.kind = Some(Kind::Decided(rejection(refusal))),
                }
            }
            // The containers of a batch that was already applied may have been deleted on purpose.
            let is_applied = !missing.is_empty() && apply::recorded(view, id)?.is_some();
            Ok(if is_applied { Vec::new() } else { missing })
        })
    }

    /// Returns true if a batch has messages for a partition of a space that does not yet admit the root of the space.
    pub(crate) fn is_unmarked_partition(
        &self,
        subtree: &Path,
        batch: &v1::BrokerBatch,
    ) -> Result<bool, ShardError> {
        let is_for_partition = |operation: &v1::BrokerOperation| match &operation.kind {
            Some(Kind::Publish(publish)) => publish.creation.is_some_and(|creation| creation.is_partition),
            _ => false,
        };
        if !batch.operations.iter().any(is_for_partition)
            || !self.group().uses_later(LaterFeature::AccessContext)
        {
            return Ok(false);
        }
        self.inner
            .read_at(subtree, |view| Ok(!is_marked_partition(&Tree::new(view, &self.inner.scl), subtree)?))
    }

    /// Returns true if a resource of this shard exists.
    pub(crate) fn has_resource(&self, path: &Path) -> Result<bool, ShardError> {
        self.inner.read_at(path, |view| view.has(&Key::resource(path)))
    }
}

/// Replaces the operations that fail or must wait with their results, and proposes the others.
pub(super) fn decide(
    shard: &Arc<Inner>,
    view: &View<'_>,
    id: RequestId,
    mut batch: v1::BrokerBatch,
    leases: &Leases,
) -> Result<Decision, ViewError> {
    if let Some(recorded) = apply::recorded(view, id)? {
        return Ok(Decision::Known(recorded));
    }
    if std::mem::take(&mut batch.may_truncate) {
        batch.operations.truncate(batch_limit::length(view, &batch.operations)?);
    }
    let at = shard.signals.stamp();
    let mut decided = Vec::new();
    let mut refusals: HashMap<(&str, &str), Option<Refusal>> = HashMap::new();
    let mut missing = None;
    for (index, operation) in batch.operations.iter().enumerate() {
        let Some(Kind::Publish(publish)) = &operation.kind else { continue };
        let key = (publish.entity.as_str(), publish.address.as_str());
        if let Entry::Vacant(unknown) = refusals.entry(key) {
            let container = address::path(&publish.address);
            let target = container.child("contentInstances");
            let request = RequestPrimitive::new(Method::Create, target, Entity(publish.entity.clone()));
            match authorise::authorise(shard, view, &request, leases)? {
                Verdict::Granted(_)
                    if hidden::rejects_instances(&Tree::new(view, &shard.scl), &container)? =>
                {
                    let why = "topic: names a oneM2M resource that is not a container; use another topic";
                    unknown.insert(Some(Refusal::new(StatusCode::Conflict, why)))
                }
                Verdict::Granted(admission) if admission.retarget().is_none() => unknown.insert(None),
                Verdict::Granted(_) => unknown.insert(Some(Refusal::not_found())),
                Verdict::Refused(refusal) => unknown.insert(Some(refusal)),
                Verdict::Missing(source) => {
                    missing = Some(source);
                    break;
                }
            };
        }
        if publish.expects_container
            && refusals[&key].is_some()
            && !view.has(&Key::instances(&address::path(&publish.address)))?
        {
            return Ok(Decision::Answer(container_removed()));
        }
        shard.limit_usage.sample_message(shard, view, publish, at)?;
        let check_content =
            || validate::message(&shard.config.policy, &publish.content_type, publish.payload.len());
        let refusal = refusals[&key].clone().or_else(|| check_content().err());
        decided.extend(refusal.map(|refusal| (index, rejection(refusal))));
    }
    if let Some(source) = missing {
        return Ok(Decision::Missing(source, Box::new(Work::Broker(batch))));
    }
    for (index, result) in decided {
        batch.operations[index].kind = Some(Kind::Decided(result));
    }
    let removes_topics = shard.group.uses_later(LaterFeature::UnusedTopics);
    let has_queues = shard.group.uses_later(LaterFeature::MqttQueues);
    let storage = StorageCheck::new(shard, view);
    for operation in &mut batch.operations {
        if let (Some(storage), Some(Kind::Publish(publish))) = (&storage, &operation.kind)
            && let Some(full) = storage.message(publish)?
        {
            operation.kind = Some(Kind::Decided(rejection(full)));
        }
        set_removal_fields(operation, removes_topics);
        if !has_queues {
            clear_queue_fields(operation);
        }
        if let Some(Kind::Publish(publish)) = &mut operation.kind {
            publish.creation = None;
            publish.is_will = false;
            publish.search_strings.clear();
            let container = address::path(&publish.address);
            let of_topic = publish.import_options.take();
            if import::is_importable(publish) {
                publish.import_options = import::options_of(shard, view, &container, of_topic)?;
            }
            if view.has_missed_cache() {
                reading_names::prefetch_index(view, &container)?;
            }
        } else if let Some(Kind::Connect(connect)) = &mut operation.kind
            && must_wait(shard, view, connect, at)?
        {
            operation.kind = Some(Kind::Decided(result(BrokerStatus::Wait)));
        }
        plant_bugs(operation);
    }
    let results = batch.operations.iter().map(|operation| match &operation.kind {
        Some(Kind::Decided(result)) => Some(result.clone()),
        _ => None,
    });
    Ok(match results.collect::<Option<Vec<_>>>().filter(|results| !results.is_empty()) {
        Some(results) => Decision::Answer(response(results)),
        None => Decision::ProposeBatch(batch, at),
    })
}

/// Sets the fields of the feature `unused-topics`, or clears them while an older release may read the log.
fn set_removal_fields(operation: &mut v1::BrokerOperation, is_in_use: bool) {
    match &mut operation.kind {
        Some(Kind::Publish(publish)) => {
            publish.expects_container &= is_in_use;
            publish.keeps_container = is_in_use && publish.creation.is_none();
        }
        Some(Kind::Connect(connect)) if !is_in_use => {
            if let Some(creation) =
                connect.will.as_mut().and_then(|will| will.publish.as_mut()?.creation.as_mut())
            {
                creation.member = 0;
            }
        }
        _ => {}
    }
}

/// Clears the fields of the feature `mqtt-queues`, which an older release would ignore.
fn clear_queue_fields(operation: &mut v1::BrokerOperation) {
    let publish = match &mut operation.kind {
        Some(Kind::Publish(publish)) => Some(&mut **publish),
        Some(Kind::Connect(connect)) => connect.will.as_mut().and_then(|will| will.publish.as_mut()),
        Some(Kind::Save(save)) => {
            return save.subscribe.iter_mut().for_each(|one| (one.member, one.incarnation) = (0, 0));
        }
        Some(Kind::Release(release)) => {
            return release.writer.iter_mut().for_each(|writer| writer.offline_seconds_max = 0);
        }
        _ => None,
    };
    if let Some(publish) = publish {
        publish.queue = None;
        publish.creation.iter_mut().for_each(|creation| creation.bytes_max = 0);
        publish.writer.iter_mut().for_each(|writer| writer.offline_seconds_max = 0);
    }
}

/// Returns true if a connection cannot start yet, which needs no log entry. Asks the edge of the previous connection to end
/// it, because only that edge knows what the client has acknowledged and whether it has sent DISCONNECT.
fn must_wait(
    shard: &Inner,
    view: &View<'_>,
    connect: &mut v1::MqttConnect,
    at: Timestamp,
) -> Result<bool, ViewError> {
    connect.creation = None;
    if let Some(creation) = connect.will.as_mut().and_then(|will| will.publish.as_mut()?.creation.as_mut()) {
        creation.is_partition = false;
    }
    if let Some(publish) = connect.will.as_mut().and_then(|will| will.publish.as_mut()) {
        publish.import_options = None;
    }
    connect.entity.clear();
    let session = connect.session.clone().map(Path::from).unwrap_or_default();
    if let Some(root) = deleted_root(view, &session)? {
        shard.signals.awaited_deletion.lock().get_or_insert(root);
        return Ok(true);
    }
    let Some(client) = records::client(view, &session)? else { return Ok(false) };
    let Some(id) = client.id else {
        connect.ignores_expiry = shard.group.uses_later(LaterFeature::ClockRepair)
            && shard.signals.time().is_deadline_suspect(client.expires_at_ms);
        return Ok(client.will.is_some() && client.will_due_ms <= at.0);
    };
    let previous = ClosedConnection { id, slot: session.slot(), is_takeover: true };
    connect.is_forced = connect.is_forced || !shard.signals.feeds().request_close(previous);
    Ok(!connect.is_forced)
}

fn plant_bugs(operation: &mut v1::BrokerOperation) {
    match &mut operation.kind {
        Some(Kind::Publish(publish)) if planted::has_broker_bug(BrokerBug::DropsProperties) => {
            let envelope = <v1::MqttEnvelope as prost::Message>::decode(publish.envelope.clone());
            let envelope =
                v1::MqttEnvelope { properties: bytes::Bytes::new(), ..envelope.unwrap_or_default() };
            publish.envelope = prost::Message::encode_to_vec(&envelope).into();
        }
        Some(
            Kind::Save(v1::MqttSave { progress, .. }) | Kind::Disconnect(v1::MqttDisconnect { progress, .. }),
        ) if planted::has_broker_bug(BrokerBug::ReplaysAcknowledged) => {
            progress.iter_mut().for_each(|progress| progress.position = None);
        }
        Some(Kind::Connect(connect))
            if connect.expiry_seconds > 0 && planted::has_broker_bug(BrokerBug::LeaksSessions) =>
        {
            connect.expiry_seconds = u32::MAX.into();
        }
        Some(Kind::Disconnect(v1::MqttDisconnect { expiry_seconds: Some(seconds @ 1..), .. }))
            if planted::has_broker_bug(BrokerBug::LeaksSessions) =>
        {
            *seconds = u32::MAX.into()
        }
        _ => {}
    }
}
