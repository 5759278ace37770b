//! Finds the targets of the references that a write stores, so that the log entry can bind them (docs/decisions/0132).
//!
//! A cached copy of a target may show a deleted resource with the same address, so only a lookup that started after the
//! write arrived counts.

use super::authorise::Leases;
use crate::subtree::{
    Source,
    handle::Inner,
    state::view::{View, ViewError},
};
use banyan_model::{
    Path, RequestPrimitive,
    admit::Target,
    internal::binding::{Binding, BoundTarget, referenced_by, with_creator},
    tree::Tree,
};
use banyan_proto::release::LaterFeature;
use std::{collections::HashMap, time::Instant};

/// Returns the existing targets of a write that arrived at `since`, or else those that must be fetched from other shards.
pub(super) fn targets(
    shard: &Inner,
    view: &View<'_>,
    (request, target): (&RequestPrimitive, &Target),
    leases: &Leases,
    since: Instant,
) -> Result<Result<Vec<BoundTarget>, Vec<Source>>, ViewError> {
    let attribute = match target {
        Target::Attribute { attribute, .. } => Some(&**attribute),
        _ => None,
    };
    let paths = referenced_by(&shard.scl, request, attribute);
    if paths.is_empty() || !shard.group.uses_later(LaterFeature::BoundReferences) {
        return Ok(Ok(Vec::new()));
    }
    let fetched = leases.iter().filter_map(|(source, lease)| match source {
        Source::Here(path) if lease.asked >= since => Some((path, lease.representation.as_deref())),
        _ => None,
    });
    let fetched: HashMap<&Path, _> = fetched.collect();
    let is_exact = request.onem2m.is_some();
    let mut targets = Vec::new();
    let mut missing = Vec::new();
    for path in paths {
        let binding = if shard.owns(&path) {
            let resource = Tree::new(view, &shard.scl).resource(&path)?;
            resource.map(|resource| Binding::to(&with_creator(resource), is_exact))
        } else if let Some(resource) = fetched.get(&path) {
            resource.map(|resource| Binding::to(resource, is_exact))
        } else {
            missing.push(Source::Here(path));
            continue;
        };
        targets.extend(binding.map(|binding| BoundTarget { path, binding }));
    }
    Ok(if missing.is_empty() { Ok(targets) } else { Err(missing) })
}
