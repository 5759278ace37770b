//! Dependent shards, which are notified when an accessRight or one of its holders changes.

use crate::support::{Shard, create, delete, path, representation, status};
use banyan_model::{
    Operation, ResourceType, StatusCode, dependent::Dependent, group::VerifiedMembers, path::ShardId,
    primitive::Conditions,
};

/// Applies the steps to a resource with one dependent, and checks the number of entries queued for the dependent after
/// each step. The entries are acknowledged before the next step.
fn check(resource: &str, steps: &[(Operation, usize)]) {
    let mut shard = Shard::default();
    let dependent = Dependent { resource: path(resource), right: path("accessRights/r"), shard: ShardId(7) };
    let queue = dependent.queue();
    for (number, (operation, waiting)) in steps.iter().enumerate() {
        shard.at.0 += 1;
        let outcome = shard.apply(operation.clone());
        assert!(matches!(status(&outcome), StatusCode::Ok | StatusCode::Created), "{number}: {outcome:?}");
        let entries = shard.queue(&queue);
        assert_eq!(entries.len(), *waiting, "step {number}: {operation:?}");
        if let Some(last) = entries.last() {
            shard.apply(Operation::Acknowledge { queue: queue.clone(), up_to: last.sequence });
        }
    }
}

fn update(at: &str, of: ResourceType, attributes: &[(&str, &str)]) -> Operation {
    let representation = representation(of, attributes);
    Operation::Update { path: path(at), representation, conditions: Conditions::default() }
}

fn add(resource: &str) -> Operation {
    let right = path("accessRights/r");
    Operation::AddDependent(Dependent { resource: path(resource), right, shard: ShardId(7) })
}

fn assign(group: &str, members: &[&str]) -> Operation {
    let members = members.iter().map(|&member| member.to_owned()).collect();
    let verified = VerifiedMembers { members, member_type: None, validated: true };
    Operation::UpdateMembers { group: path(group), verified, conditions: Conditions::default() }
}

#[test]
fn a_dependent_is_notified_when_it_is_added_and_when_permissions_change() {
    let right = ResourceType::AccessRight;
    let at = "accessRights/r";
    check(
        at,
        &[
            (create(at, right, &[("permissions", "a")]), 0),
            (update(at, right, &[("permissions", "b")]), 0),
            (add(at), 1),
            (add(at), 0),
            (update(at, right, &[("permissions", "b"), ("searchStrings", "x")]), 0),
            (update(at, right, &[("permissions", "c")]), 1),
            (delete(at), 1),
            (create(at, right, &[("permissions", "c")]), 1),
        ],
    );
}

#[test]
fn a_dependent_is_notified_of_group_membership_changes_and_scl_deletion() {
    let group = ResourceType::Group;
    let at = "groups/g";
    check(
        at,
        &[
            (add(at), 1),
            (create(at, group, &[]), 1),
            (assign(at, &["a", "b"]), 1),
            (update(at, group, &[("searchStrings", "x")]), 0),
            (Operation::RemoveMembers { group: path(at), members: vec!["b".to_owned()] }, 1),
            (delete(at), 1),
        ],
    );
    let scl = ResourceType::Scl;
    let at = "scls/g";
    check(
        at,
        &[
            (create(at, scl, &[("link", "http://g/m2m")]), 0),
            (add(at), 1),
            (update(at, scl, &[("link", "http://g/m2m"), ("searchStrings", "x")]), 0),
            (delete(at), 1),
        ],
    );
}

#[test]
fn a_change_during_a_delivery_notifies_the_dependent_again() {
    let mut shard = Shard::default();
    let at = "accessRights/r";
    let right = ResourceType::AccessRight;
    let dependent = Dependent { resource: path(at), right: path(at), shard: ShardId(7) };
    shard.apply(create(at, right, &[("permissions", "a")]));
    shard.apply(add(at));
    let under_way = shard.queue(&dependent.queue()).remove(0);
    shard.apply(update(at, right, &[("permissions", "b")]));
    shard.apply(Operation::Acknowledge { queue: dependent.queue(), up_to: under_way.sequence });
    assert_eq!(shard.said(&dependent.queue()), ["right changed"]);
}
