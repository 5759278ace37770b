//! Explains why a request would be authorized or rejected, without executing it.

use super::{
    authorise::{self, Grounds, Leases, Verdict},
    read::Step,
};
use crate::subtree::{
    ShardError, ShardHandle,
    handle::Inner,
    state::view::{View, ViewError},
};
use banyan_model::{
    Path, Refusal, RequestPrimitive, StatusCode, access, internal::normalized_entity, tree::Tree,
};
use std::time::Instant;

/// A verdict with its reasons.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Explanation {
    /// The error that the request would receive.
    pub refusal: Option<Refusal>,
    /// The reasons, as sentences. The last one is decisive.
    pub because: Vec<String>,
}

impl ShardHandle {
    /// Returns the verdict on a request, according to the permissions of its requestingEntity.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub async fn explain(
        &self,
        request: &RequestPrimitive,
        deadline: Instant,
    ) -> Result<Explanation, ShardError> {
        let mut leases = Leases::new();
        loop {
            let step = self.inner.step(&request.target, |view| {
                let mut because = vec!["the resource does not exist".to_owned()];
                let verdict = authorise::judge(&self.inner, view, request, &leases, |grounds| {
                    because = reasons(&self.inner, view, request, &grounds)?;
                    Ok(())
                })?;
                let refusal = match verdict {
                    Verdict::Granted(_) => None,
                    Verdict::Refused(refusal) => Some(refusal),
                    Verdict::Missing(source) => return Ok(Step::Missing(source)),
                };
                if refusal.as_ref().is_some_and(|refusal| refusal.status == StatusCode::MethodNotAllowed) {
                    because.push("the resource does not support this method".to_owned());
                }
                Ok(Step::Done(Explanation { refusal, because }))
            })?;
            match step {
                Step::Done(explanation) => return Ok(explanation),
                Step::Missing(source) => self.lease(source, &mut leases, deadline).await?,
                Step::Long => return Err(ShardError::Defect),
            }
        }
    }
}

fn reasons(
    shard: &Inner,
    view: &View<'_>,
    request: &RequestPrimitive,
    grounds: &Grounds<'_>,
) -> Result<Vec<String>, ViewError> {
    let Grounds { admission, governing, resolved, because, .. } = grounds;
    let named_by = match (admission.governing.root_collection(), governing.access_right_uri()) {
        (Some(collection), _) => Some(collection.clone()),
        (None, Some(uri)) => named_by(&Tree::new(view, &shard.scl), &request.target, uri)?,
        (None, None) => None,
    };
    let named_by = named_by.map(|path| shard.scl.address(&path));
    let entity = normalized_entity(&shard.scl, &request.requesting_entity.0).0;
    let resolved = banyan_model::internal::binding::bound_right(&shard.scl, governing, *resolved);
    Ok(access::explain(governing, resolved, named_by.as_deref(), admission.flag, &entity, *because))
}

/// Returns the resource that names an accessRight: the addressed one, or the nearest one above it.
fn named_by(tree: &Tree<'_, View<'_>>, target: &Path, uri: &str) -> Result<Option<Path>, ViewError> {
    let mut at = Some(target.clone());
    while let Some(path) = at {
        let resource = tree.resource(&path)?.map(|resource| resource.representation);
        let names = |attribute| resource.as_ref().and_then(|own| own.text(attribute)) == Some(uri);
        if names("accessRightID") || names("membersContentAccessRightID") {
            return Ok(Some(path));
        }
        at = path.parent();
    }
    Ok(None)
}
