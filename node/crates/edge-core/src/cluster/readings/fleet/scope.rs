//! Determines the resources at or below which a query's containers are.

use super::{Forwarder, Requester};
use banyan_http::{Handler, handler::FleetSelection, request::readings::is_container};
use banyan_model::{
    Body, Method, Path, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode, group, query::fleet,
};
use std::collections::HashSet;

/// Maximum number of nested groups and their members.
const MEMBERS_MAX: usize = 100_000;

/// Returns the roots for the readings of a resource, sorted by slot. For a container, restricts the selection to it.
pub(super) async fn roots(
    forwarder: &Forwarder,
    requester: &Requester,
    scope: &Path,
    selection: &mut FleetSelection,
) -> Result<Vec<Path>, ResponsePrimitive> {
    if is_group(scope) {
        let mut members = members(forwarder, requester, scope).await?;
        members.sort_by_cached_key(Path::slot);
        return Ok(members);
    }
    if is_container(scope) && selection.pattern.is_none() {
        selection.pattern = Some(fleet::label(&requester.scl, scope));
    }
    let narrower = selection
        .pattern
        .as_deref()
        .map(fleet::root_of)
        .filter(|root| root.is_below_or_at(scope) && root.is_sound());
    Ok(vec![narrower.unwrap_or_else(|| scope.clone())])
}

/// Returns the members of a group and of its nested groups, which the entity must be allowed to read.
async fn members(
    forwarder: &Forwarder,
    requester: &Requester,
    group: &Path,
) -> Result<Vec<Path>, ResponsePrimitive> {
    let mut known = HashSet::from([group.clone()]);
    let mut unread = vec![group.clone()];
    while let Some(path) = unread.pop() {
        let response = forwarder
            .handle(RequestPrimitive::new(Method::Retrieve, path.clone(), requester.entity.clone()))
            .await;
        let Body::Representation(representation) = &response.body else {
            let info = format!("cannot read the group {}", requester.scl.address(&path));
            return Err(if path == *group { response } else { ResponsePrimitive { info, ..response } });
        };
        for member in group::members(representation) {
            let Some(member) = requester.scl.local_path(member) else {
                let info = format!(
                    "the member {member} is on another SCL; query that SCL, or forward its readings to this one"
                );
                return Err(Refusal::new(StatusCode::BadRequest, info).into());
            };
            if known.insert(member.clone()) && is_group(&member) {
                unread.push(member);
            }
        }
        if known.len() > MEMBERS_MAX {
            let info = format!(
                "the group has more than {MEMBERS_MAX} members; select the containers by searchString"
            );
            return Err(Refusal::new(StatusCode::BadRequest, info).into());
        }
    }
    Ok(known.into_iter().filter(|member| !is_group(member)).collect())
}

fn is_group(path: &Path) -> bool {
    matches!(path.segments(), [.., collection, _] if collection == "groups")
        && path.segments().len().is_multiple_of(2)
}
