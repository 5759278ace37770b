//! Gives the new managed devices of a batch their scls (docs/decisions/0147).

use super::Failure;
use crate::{
    request::RequestRouter,
    subtree::{ShardError, ShardHandle},
};
use banyan_model::{
    Body, Entity, Method, Path, RequestId, RequestPrimitive, StatusCode, Value, internal::Reason,
};
use banyan_proto::{
    release::LaterFeature,
    v1::{self, registry_operation::Kind as Operation},
};
use banyan_registry::{Protocol, apply::rejection, device};
use futures_util::{StreamExt, stream};
use std::time::{Duration, Instant};

/// Maximum number of scls that are created concurrently for one batch.
const CREATIONS_MAX: usize = 64;
/// Timeout for the query for sclBase's subscriptions, without which a batch can continue.
const SUBSCRIPTIONS_TIMEOUT: Duration = Duration::from_secs(1);

impl RequestRouter {
    /// Makes a batch create the missing scls of its devices, or else creates them first. Returns true if any was missing.
    pub(super) async fn add_scls(
        &self,
        shard: &ShardHandle,
        batch: &mut v1::RegistryBatch,
        expected: &[v1::RegistryResult],
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let can_batch = shard.group().uses_later(LaterFeature::FleetOperations);
        let mut has_missing = false;
        let mut has_decided = false;
        let mut requests = Vec::new();
        for (index, (operation, result)) in batch.operations.iter_mut().zip(expected).enumerate() {
            let v1::RegistryOperation { name, kind: Some(Operation::Put(put)) } = operation else { continue };
            let protocol = Protocol::stored(&result.protocol);
            if !protocol.is_managed() {
                continue;
            }
            let path = protocol.path(name);
            if shard.resource(&path)?.is_some() {
                continue;
            }
            has_missing = true;
            if can_batch && shard.can_create_scl(&path)? {
                if !std::mem::replace(&mut has_decided, true) {
                    let request = creation(shard, name, protocol);
                    let has_subscribers = self.may_have_root_subscriptions(shard, deadline).await;
                    batch.scl_template = shard.scl_template(request, has_subscribers, deadline).await?;
                }
                put.needs_scl = batch.scl_template.is_some();
            }
            if !put.needs_scl {
                requests.push((index, creation(shard, name, protocol)));
            }
        }
        self.create_scls(shard, &mut batch.operations, requests, deadline).await?;
        Ok(has_missing)
    }

    /// Returns false if sclBase certainly has no subscription.
    async fn may_have_root_subscriptions(&self, shard: &ShardHandle, deadline: Instant) -> bool {
        let list = Path::scl_base().child("subscriptions").child("subscriptionCollection");
        let request = RequestPrimitive::new(Method::Retrieve, list, Entity(shard.scl().base.clone()));
        let deadline = deadline.min(Instant::now() + SUBSCRIPTIONS_TIMEOUT);
        match self.client().submit(request, deadline.into()).await.map(|response| response.body) {
            Ok(Body::Attribute { value: Value::References(subscriptions), .. }) => !subscriptions.is_empty(),
            outcome => {
                tracing::debug!(?outcome, "failed to list the subscriptions of sclBase");
                true
            }
        }
    }

    /// Creates scls with ordinary requests, each of which has the index of its operation.
    async fn create_scls(
        &self,
        shard: &ShardHandle,
        operations: &mut [v1::RegistryOperation],
        requests: Vec<(usize, RequestPrimitive)>,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let create = |(index, request)| {
            let written = self.write_locally(request, shard.id(), RequestId::default(), deadline);
            async move { (index, written.await) }
        };
        let mut outcomes = stream::iter(requests).map(create).buffer_unordered(CREATIONS_MAX);
        while let Some((index, written)) = outcomes.next().await {
            let operation: &mut v1::RegistryOperation = &mut operations[index];
            match (
                written.map_err(|_| ShardError::busy("failed to create the scl of a device"))?,
                &mut operation.kind,
            ) {
                (Ok(()), Some(Operation::Put(put))) => put.created_scl = true,
                (Err(full), kind) if Reason::DiskFull.matches(&full.info) => {
                    *kind = Some(Operation::Decided(rejection(full.info)));
                }
                (Err(error), kind) => {
                    // A concurrent attempt of the same batch may have created it.
                    if error.status != StatusCode::Conflict
                        || shard.resource(&Protocol::Tr069.path(&operation.name))?.is_none()
                    {
                        *kind = Some(Operation::Decided(rejection(format!(
                            "cannot create the scl: {}",
                            error.info
                        ))));
                    }
                }
                (Ok(()), _) => {}
            }
        }
        Ok(())
    }
}

/// Returns the request that creates a device's scl.
fn creation(shard: &ShardHandle, name: &str, protocol: Protocol) -> RequestPrimitive {
    let entity = Entity(shard.scl().base.clone());
    let request = RequestPrimitive::new(Method::Create, Path::scl_base().child("scls"), entity);
    RequestPrimitive { body: Body::Representation(device::new_scl(name, protocol)), ..request }
}
