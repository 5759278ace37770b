//! Splits a subscription to a group's members that has an aggregateURI into the aggregation and the subscription sent
//! to each member.

use super::{Policy, TargetState, Write, assigned, body, modes, quota, rules};
use crate::{
    Body, Operation, Path, Refusal, RequestPrimitive, ResourceType, Scl, StatusCode, Timestamp, Value,
};

/// Returns the command that creates the aggregation for `request`, which subscribes to the members. `others` is the
/// number of aggregations in the group, `resources` the number of resources in its subtree.
pub fn aggregation(
    scl: &Scl,
    policy: &Policy,
    at: Timestamp,
    path: &Path,
    request: &RequestPrimitive,
    (others, resources): (usize, u64),
) -> Result<Operation, Refusal> {
    let most = policy.aggregations_per_group_max;
    if most > 0 && others >= most as usize {
        let why = format!("aggregateURI: a group can have at most {most} aggregations");
        return Err(Refusal::new(StatusCode::Forbidden, why));
    }
    quota::resources(policy, resources)?;
    let mut representation = body::resource(request.body.clone(), ResourceType::Subscription)?;
    modes(&representation, |attribute| attribute.create)?;
    representation.remove("id");
    // The members apply the criteria; the aggregation forwards everything that it receives.
    representation.remove("filterCriteria");
    for name in ["creationTime", "lastModifiedTime"] {
        representation.set(name, Value::Datetime(at));
    }
    let write = Write { scl, policy, at, stored: TargetState::default(), verified: None };
    write.settle(&mut representation, |attribute| attribute.create)?;
    rules::check(scl, policy, &representation)?;
    assigned::at_create(scl, policy, path, request, &mut representation);
    Ok(Operation::Aggregate {
        path: path.clone(),
        representation,
        creator: request.requesting_entity.clone(),
        notify_media: request.notify_media,
    })
}

/// Converts the request into the request for the members, which notify the aggregation without delay. The
/// delayTolerance applies when the aggregation notifies its receiver; the minimum interval between notifications also
/// applies to the members.
pub fn for_members(request: &mut RequestPrimitive, contact: Option<String>) {
    let Body::Representation(subscription) = &mut request.body else { return };
    subscription.remove("aggregateURI");
    subscription.remove("delayTolerance");
    if let Some(contact) = contact {
        subscription.set("contact", Value::Text(contact));
    }
}
