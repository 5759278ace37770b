//! Changes to individual group members; an UPDATE of the whole group is in `update` (docs/standard/procedures.md 9).

use super::{Answer, update, writer::CommandContext};
use crate::{
    Path, Refusal, ResourceType, ResponsePrimitive, StatusCode, TreeView, Value,
    group::{self, VerifiedMembers},
    primitive::{Body, Conditions},
    record::Resource,
    represent,
};
use std::collections::BTreeSet;

/// Replaces the members and responds with the resulting list.
pub(super) fn update_members<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    verification: &VerifiedMembers,
    conditions: &Conditions,
) -> Answer<V> {
    let before = match addressed_group(writer, path, conditions)? {
        Ok(group) => group,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let mut after = before.clone();
    group::assign(&mut after.representation, Some(verification));
    update::write(writer, &before, &mut after)?;
    let mut response = writer.response_with(StatusCode::Ok, &after);
    response.body =
        Body::Attribute { name: "members".to_owned(), value: Value::List(verification.members.clone()) };
    Ok(Ok(response))
}

/// Returns the group whose members are to be changed.
fn addressed_group<V: TreeView>(
    writer: &CommandContext<'_, V>,
    path: &Path,
    conditions: &Conditions,
) -> Result<Result<Resource, Refusal>, V::Error> {
    Ok(update::addressed_resource(writer, path, conditions)?.and_then(|resource| {
        match resource.representation.resource_type {
            ResourceType::Group => Ok(resource),
            _ => Err(Refusal::attribute("members", "the resource is not a group")),
        }
    }))
}

/// A validated new member.
pub(super) struct NewMember<'a> {
    pub(super) member: &'a str,
    pub(super) member_type: Option<&'a str>,
    pub(super) validated: bool,
}

/// Adds a member and responds with the address of the entry. The group's members may have changed since validation.
pub(super) fn add_member<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    new_member: &NewMember<'_>,
    conditions: &Conditions,
) -> Answer<V> {
    let before = match addressed_group(writer, path, conditions)? {
        Ok(group) => group,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let mut after = before.clone();
    if let Err(refusal) = group::add(writer.scl, &mut after.representation, new_member.member) {
        return Ok(Err(refusal));
    }
    if let Some(member_type) = new_member.member_type {
        after.representation.set("memberType", Value::Text(member_type.to_owned()));
    }
    let all =
        new_member.validated && before.representation.get("memberTypeValidated") == Some(&Value::Bool(true));
    after.representation.set("memberTypeValidated", Value::Bool(all));
    update::write(writer, &before, &mut after)?;
    Ok(Ok(ResponsePrimitive {
        etag: Some(represent::etag(&after)),
        last_modified: after.representation.datetime("lastModifiedTime"),
        resource_uri: Some(writer.scl.address(&path.child("members").child(new_member.member))),
        ..ResponsePrimitive::status(StatusCode::Created)
    }))
}

/// Removes members. Idempotent. Responds with STATUS_NOT_FOUND if the group no longer exists.
pub(super) fn remove_members<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    removed_members: &[String],
) -> Answer<V> {
    let Some(before) = writer.tree().resource(path)? else { return Ok(Err(Refusal::not_found())) };
    let removed_members: BTreeSet<&String> = removed_members.iter().collect();
    let listed = group::members(&before.representation);
    let remaining: Vec<String> =
        listed.iter().filter(|member| !removed_members.contains(member)).cloned().collect();
    if remaining.len() < listed.len() {
        let mut after = before.clone();
        after.representation.set("members", Value::List(remaining));
        group::count(&mut after.representation);
        update::write(writer, &before, &mut after)?;
    }
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}
