//! The leader's checks of a batch of the MQTT broker, before it enters the log.

use super::{
    authorise::{self, Leases, Verdict},
    reading_names,
    write::{Decision, Work},
};
use crate::subtree::{
    ShardError, ShardHandle,
    handle::Inner,
    state::view::{View, ViewError},
};
use banyan_broker::{
    address,
    apply::{rejection, response, result},
    records::{self, ClosedConnection},
};
use banyan_model::{
    Entity, Method, Path, Refusal, RequestId, RequestPrimitive, StatusCode, Timestamp, TreeView, apply,
    key::Key, onem2m::hidden, tree::Tree, validate,
};
use banyan_proto::{
    convert,
    v1::{self, BrokerStatus, broker_operation::Kind},
};
use banyan_storage::planted::{self, BrokerBug};
use std::collections::{HashMap, hash_map::Entry};

/// A container that an operation needs and that does not exist.
pub(crate) struct MissingContainer {
    /// Index of the operation in its batch.
    pub(crate) operation: usize,
    /// The resources to create, from the top down to the container.
    pub(crate) resources: Vec<Path>,
}

/// Returns the container that an operation may create, with the entity that creates it and its limits.
pub(crate) fn creation(operation: &v1::BrokerOperation) -> Option<(Path, &str, v1::MqttCreation)> {
    match operation.kind.as_ref()? {
        Kind::Publish(publish) => Some((address::path(&publish.address), &publish.entity, publish.creation?)),
        Kind::Connect(connect) => Some((connect.session.clone()?.into(), &connect.entity, connect.creation?)),
        _ => None,
    }
}

impl ShardHandle {
    /// Returns the containers that must be created before a batch is written.
    pub(crate) fn missing_containers(
        &self,
        subtree: &Path,
        id: RequestId,
        batch: &v1::BrokerBatch,
    ) -> Result<Vec<MissingContainer>, ShardError> {
        self.inner.read_at(subtree, |view| {
            let exists = |key: Key| view.inspect(&key, |record| record.is_some());
            let mut missing = Vec::new();
            for (operation, wanted) in batch.operations.iter().enumerate() {
                let Some((container, ..)) = creation(wanted) else { continue };
                if !container.is_below_or_at(subtree)
                    || !container.is_sound()
                    || exists(Key::instances(&container))?
                {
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
                missing.push(MissingContainer { operation, resources });
            }
            // The containers of a batch that was already applied may have been deleted on purpose.
            let is_applied = !missing.is_empty() && apply::recorded(view, id)?.is_some();
            Ok(if is_applied { Vec::new() } else { missing })
        })
    }
}

/// Replaces the operations that fail or must wait with their results, and returns the log entry for the others.
pub(super) fn decide(
    shard: &Inner,
    view: &View<'_>,
    id: RequestId,
    mut batch: v1::BrokerBatch,
    leases: &Leases,
) -> Result<Decision, ViewError> {
    if let Some(recorded) = apply::recorded(view, id)? {
        return Ok(Decision::Known(recorded));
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
    for operation in &mut batch.operations {
        if let Some(Kind::Publish(publish)) = &mut operation.kind {
            publish.creation = None;
            reading_names::mark_message(shard, publish, at);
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
        None => {
            let entry = v1::BrokerEntry { id: Some((&id).into()), at_ms: at.0, batch: Some(batch) };
            Decision::ProposeEncoded(convert::broker_entry_to_bytes(entry))
        }
    })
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
    connect.entity.clear();
    let session = connect.session.clone().map(Path::from).unwrap_or_default();
    let Some(client) = records::client(view, &session)? else { return Ok(false) };
    let Some(id) = client.id else { return Ok(client.will.is_some() && client.will_due_ms <= at.0) };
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
        _ => {}
    }
}
