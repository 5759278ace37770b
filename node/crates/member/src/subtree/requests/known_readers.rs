//! Replicates what the permission checks of a container have fetched from other SCLs, so that every later leader knows the
//! container's readers (docs/decisions/0117).

use super::authorise::RemoteResources;
use crate::{
    clock,
    subtree::{
        handle::Inner,
        state::view::{View, ViewError},
    },
    write_gate::WriteKind,
};
use banyan_broker::remote_copies;
use banyan_model::{Path, Representation, ResourceType, TreeView, admit::Target};
use banyan_proto::{convert, release::LaterFeature, v1};
use prost::Message;
use std::sync::Arc;

/// Returns the container whose instances a request addresses.
pub(super) fn container_of(target: &Target) -> Option<Path> {
    match target {
        Target::Instance { container, .. } | Target::Readings { container } => Some(container.clone()),
        Target::Resource { path, resource_type: ResourceType::ContentInstances } => path.parent(),
        _ => None,
    }
}

/// Proposes the resources if they differ from the container's stored copies. The entry precedes the write that is being
/// checked. A read does not wait for it, because one customer's changes would then delay the scans of all others.
pub(super) fn store(
    shard: &Inner,
    view: &View<'_>,
    container: &Path,
    resources: RemoteResources,
) -> Result<(), ViewError> {
    if !shard.group.uses_later(LaterFeature::SubscriberAccess) || !clock::is_confirmed() {
        return Ok(());
    }
    let Ok(_permit) = shard.gate.admit(WriteKind::Ordinary) else { return Ok(()) };
    let copies = remote_copies::fitting(resources.into_iter().map(|(uri, resource)| {
        let encoded = resource.as_deref().map(|resource| v1::Representation::from(resource).encode_to_vec());
        v1::RemoteCopy { uri, representation: encoded.unwrap_or_default().into() }
    }));
    let stored = remote_copies::stored(view, container)?;
    if copies.iter().all(|copy| stored.contains(copy)) {
        return Ok(());
    }
    let batch = v1::BrokerBatch {
        subtree: Some(container.subtree().path().into()),
        remote_copies: vec![v1::RemoteCopiesUpdate { container: Some(container.into()), copies }],
        ..Default::default()
    };
    let entry = v1::BrokerEntry { id: None, at_ms: shard.signals.stamp().0, batch: Some(batch) };
    shard.group.propose(convert::broker_entry_to_bytes(entry), |outcome| {
        if let Err(error) = outcome {
            tracing::debug!(%error, "failed to store a remote accessRight; the next check retries");
        }
    });
    Ok(())
}

/// Returns a container's copy of a remote resource. A container without one gets the copy in this node's memory.
pub(super) fn copy(
    shard: &Inner,
    view: &View<'_>,
    container: &Path,
    uri: &str,
) -> Result<Option<Arc<Representation>>, ViewError> {
    let Some(stored) = remote_copies::stored(view, container)?.into_iter().find(|copy| copy.uri == uri)
    else {
        let remembered = shard.remote_rights.last_copy(uri);
        if remembered.is_some() {
            store(shard, view, container, vec![(uri.to_owned(), remembered.clone())])?;
        }
        return Ok(remembered);
    };
    if stored.representation.is_empty() {
        return Ok(None);
    }
    let corrupt = || view.corrupt(&remote_copies::key(container).bytes);
    let message = v1::Representation::decode(stored.representation).map_err(|_| corrupt())?;
    Ok(Some(Arc::new(Representation::try_from(message).map_err(|_| corrupt())?)))
}
