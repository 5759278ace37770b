//! Gives the new managed devices of a batch their scls (docs/decisions/0147).

use super::Failure;
use crate::{
    request::RequestRouter,
    subtree::{ShardError, ShardHandle},
};
use banyan_model::{Body, Entity, Method, Path, RequestId, RequestPrimitive, StatusCode, internal::Reason};
use banyan_proto::v1::{self, registry_operation::Kind as Operation};
use banyan_registry::{Protocol, apply::rejection, device};
use futures_util::{StreamExt, stream};
use std::time::Instant;

/// Maximum number of scls that are created concurrently for one batch.
const CREATIONS_MAX: usize = 64;

impl RequestRouter {
    /// Adds the command that creates a missing scl to its operation, or else creates the scl. Returns true if any was missing.
    pub(super) async fn add_scls(
        &self,
        shard: &ShardHandle,
        operations: &mut [v1::RegistryOperation],
        expected: &[v1::RegistryResult],
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let mut has_missing = false;
        let mut decider = shard.scl_decider(deadline);
        let mut requests = Vec::new();
        for (index, (operation, result)) in operations.iter_mut().zip(expected).enumerate() {
            let v1::RegistryOperation { name, kind: Some(Operation::Put(put)) } = operation else { continue };
            // Only the leader may put a command into the log.
            put.scl_command.clear();
            let protocol = Protocol::stored(&result.protocol);
            if !protocol.is_managed() || shard.resource(&protocol.path(name))?.is_some() {
                continue;
            }
            has_missing = true;
            if put.has_link
                && let Some(command) = decider.command(name, || creation(shard, name, protocol)).await?
            {
                put.scl_command = command;
            } else {
                requests.push((index, creation(shard, name, protocol)));
            }
        }
        self.create_scls(shard, operations, requests, deadline).await?;
        Ok(has_missing)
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
                (Err(refusal), kind) => {
                    // A concurrent attempt of the same batch may have created it.
                    if refusal.status != StatusCode::Conflict
                        || shard.resource(&Protocol::Tr069.path(&operation.name))?.is_none()
                    {
                        *kind = Some(Operation::Decided(rejection(format!(
                            "cannot create the scl: {}",
                            refusal.info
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
