//! Reads and changes stored DTLS sessions (docs/decisions/0097).

use super::{Query, Registry, Response, unexpected};
use crate::RequestError;
use banyan_proto::{
    release::LaterFeature,
    v1::{self, RegistryStatus, registry_operation::Kind},
};
use banyan_registry::{apply, dtls};
use futures_util::{StreamExt, stream};
use std::sync::Arc;

/// Maximum number of batches in flight for one call.
const BATCHES_MAX: usize = 16;

/// The status of a change, or the error of its batch.
pub type DtlsResult = Result<RegistryStatus, Arc<RequestError>>;

/// Returns true if the cluster stores sessions. A gateway does not, and a cluster does not during its upgrade.
pub fn stores_dtls_sessions(registry: &Registry) -> bool {
    registry.is_in_use() && registry.uses(LaterFeature::DtlsSessions)
}

/// Returns the sessions that a query selects.
///
/// # Errors
/// [`RequestError`].
pub async fn find_dtls_sessions(
    registry: &Registry,
    query: v1::DtlsQuery,
) -> Result<v1::DtlsPage, RequestError> {
    match registry.query(dtls::slot(&query.ip), Query::Dtls(query)).await? {
        Some(Response::Dtls(page)) => Ok(page),
        _ => Err(unexpected()),
    }
}

/// Applies changes, and returns their results in order. A failed batch neither stops the others nor is repeated, so its error
/// tells whether it may have been applied.
pub async fn change_dtls_sessions(registry: &Registry, changes: Vec<v1::DtlsChange>) -> Vec<DtlsResult> {
    let operation =
        |change| v1::RegistryOperation { name: String::new(), kind: Some(Kind::Dtls(Box::new(change))) };
    let operations: Vec<_> = changes.into_iter().map(operation).collect();
    let all: Vec<usize> = (0..operations.len()).collect();
    let write = |indexes: Vec<usize>| {
        let operations = indexes.iter().map(|index| operations[*index].clone()).collect();
        let batch = v1::RegistryBatch { operations, ..Default::default() };
        async move {
            let slot = apply::slot(&batch.operations[0]);
            (indexes, registry.client.write_registry_once(slot, &batch, registry.deadline()).await)
        }
    };
    let mut batches =
        stream::iter(registry.batches(&operations, &all)).map(write).buffer_unordered(BATCHES_MAX);
    let mut results = vec![Ok(RegistryStatus::Elsewhere); operations.len()];
    while let Some((indexes, written)) = batches.next().await {
        let written = written.map_err(Arc::new);
        for (position, index) in indexes.into_iter().enumerate() {
            results[index] = written.as_ref().map(|all| all[position].status()).map_err(Arc::clone);
        }
    }
    results
}
