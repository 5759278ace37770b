//! An edge's cache of the flexContainer definitions that the operator has stored in the cluster (docs/decisions/0103).

use super::{
    Cse,
    answer::{Code, OneM2mResponse},
};
use banyan_codec::onem2m::{Definition, Specializations};
use banyan_edge_core::cluster::definitions::{DefinitionCache, Snapshot};
use banyan_http::Handler;
use banyan_model::{Body, Entity, Method, Path, RequestPrimitive, StatusCode};
use std::sync::Arc;
use tokio::time::Instant;

pub(super) type SpecializationCache = DefinitionCache<Specializations>;

impl Cse {
    /// Returns the operator's definitions. Fails only if they have never been read.
    pub(super) async fn added_specializations(&self) -> Result<Arc<Specializations>, OneM2mResponse> {
        let timed_out = || OneM2mResponse::busy("timed out reading the flexContainer definitions");
        let report = |error: OneM2mResponse| {
            let why = error.reason();
            tracing::warn!(why, "failed to refresh the flexContainer definitions; using the previous ones");
        };
        let deadline = Instant::now() + self.forwarder.timeout;
        self.specializations
            .get(deadline, |cached| self.read_specializations(cached), timed_out, report)
            .await
    }

    /// Returns true if any type satisfies `is_wanted`.
    pub(super) async fn has_definition(
        &self,
        is_wanted: impl Fn(&Definition) -> bool,
    ) -> Result<bool, OneM2mResponse> {
        Ok(Definition::built_in().iter().any(&is_wanted)
            || Specializations::built_in().iter().any(&is_wanted)
            || self.added_specializations().await?.iter().any(&is_wanted))
    }

    async fn read_specializations(
        &self,
        cached: Option<Snapshot<Specializations>>,
    ) -> Result<Snapshot<Specializations>, OneM2mResponse> {
        let path = Path::from_segments(Specializations::PATH.map(str::to_owned).into());
        let mut request = RequestPrimitive::new(Method::Retrieve, path, Entity(self.scl.base.clone()));
        request.conditions.if_none_match.extend(cached.as_ref().and_then(|cached| cached.etag.clone()));
        let response = self.forwarder.handle(request).await;
        let added = match (response.status, &response.body, cached) {
            (StatusCode::NotModified, _, Some(cached)) => return Ok(cached),
            (StatusCode::NotFound, ..) => Specializations::default(),
            (StatusCode::Ok, Body::Representation(stored), _) => Specializations::stored_in(stored)
                .map_err(|error| OneM2mResponse::refusal(Code::INTERNAL_ERROR, error.to_string()))?,
            _ => return Err(response.into()),
        };
        Ok(Snapshot { definitions: Arc::new(added), etag: response.etag })
    }
}
