//! UPDATE of a whole resource or of one attribute (docs/standard/procedures.md 1.5, 6; docs/standard/sources.md D-12).

use super::{
    Answer, Effect, announcement, copies, dependent,
    instances::{self, Limits},
    online,
    subscription::{self, ResourceChange, event},
    writer::{CommandContext, INSTANCES},
};
use crate::{
    Path, Refusal, Representation, ResourceType, ResponsePrimitive, TreeView, Value, conditions,
    onem2m::{extra, policy},
    partial::{self, Edit},
    primitive::{Body, Conditions},
    record::Resource,
    represent,
    status::StatusCode,
    tables::Mode,
};

/// Replaces the RW attributes; an absent optional attribute is removed. Attributes that only the SCL writes are kept,
/// unless the leader added a new value. Attributes that are mandatory in responses are also kept, because the leader
/// has no default for them.
///
/// The response omits the member lists, because only a RETRIEVE should pay for reading them. An empty list would mean
/// that there are no members.
pub(super) fn update<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    representation: &Representation,
    conditions: &Conditions,
) -> Answer<V> {
    let before = match addressed_resource(writer, path, conditions)? {
        Ok(resource) => resource,
        Err(refusal) => return Ok(Err(refusal)),
    };
    if before.representation.resource_type != representation.resource_type {
        return Ok(Err(Refusal::new(
            StatusCode::BadRequest,
            "the body does not have the type of the addressed resource",
        )));
    }
    let mut after = before.clone();
    for attribute in representation.resource_type.def().attributes {
        let name = attribute.field.name;
        match representation.get(name) {
            Some(value) => after.representation.set(name, value.clone()),
            None if is_writable(attribute.update) && attribute.response != Mode::Mandatory => {
                drop(after.representation.remove(name))
            }
            None => {}
        }
    }
    let validated = representation.get("memberTypeValidated").cloned();
    count_members(&mut after.representation, Some((&before.representation, validated)));
    write(writer, &before, &mut after)?;
    let mut response = writer.response_with(StatusCode::Ok, &after);
    if let Body::Representation(shown) = &mut response.body {
        for (list, _) in represent::lists(shown.resource_type, None) {
            shown.remove(list);
        }
    }
    Ok(Ok(response))
}

/// Replaces one attribute and responds with its value, which may have been negotiated.
pub(super) fn update_attribute<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    attribute: &'static str,
    value: &Value,
    conditions: &Conditions,
) -> Answer<V> {
    let before = match addressed_resource(writer, path, conditions)? {
        Ok(resource) => resource,
        Err(refusal) => return Ok(Err(refusal)),
    };
    match before.representation.resource_type.attribute(attribute) {
        Some(def) if is_writable(def.update) => {}
        _ => return Ok(Err(Refusal::attribute(attribute, "cannot be written"))),
    }
    let mut after = before.clone();
    after.representation.set(attribute, value.clone());
    count_members(&mut after.representation, Some((&before.representation, None)));
    write(writer, &before, &mut after)?;
    let mut response = writer.response_with(StatusCode::Ok, &after);
    response.body = Body::Attribute { name: attribute.to_owned(), value: value.clone() };
    Ok(Ok(response))
}

/// Sets currentNrOfMembers and memberTypeValidated of a group. The command carries the validation result
/// (`memberTypeValidated`). Without it, new members count as not validated, unless the group is empty or allows any
/// type.
pub(super) fn count_members(group: &mut Representation, before: Option<(&Representation, Option<Value>)>) {
    if group.resource_type != ResourceType::Group {
        return;
    }
    let members = match group.get("members") {
        Some(Value::List(members)) => members.len(),
        _ => 0,
    };
    group.set("currentNrOfMembers", Value::Long(i64::try_from(members).unwrap_or(i64::MAX)));
    let (before, validated) = match before {
        Some((before, validated)) => (Some(before), validated),
        None => (None, group.get("memberTypeValidated").cloned()),
    };
    let untouched = before.filter(|before| before.get("members") == group.get("members"));
    let validated_before = untouched.and_then(|before| before.get("memberTypeValidated").cloned());
    let nothing_to_check = members == 0 || group.text("memberType") == Some("MIXED");
    let validated = validated.or(validated_before).unwrap_or(Value::Bool(nothing_to_check));
    group.set("memberTypeValidated", validated);
}

/// Changes one attribute at an accessor. If an entry is added, the response contains its address.
pub(super) fn edit_attribute<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    attribute: &'static str,
    at: &[String],
    edit: &Edit,
    conditions: &Conditions,
) -> Answer<V> {
    let before = match addressed_resource(writer, path, conditions)? {
        Ok(resource) => resource,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let def = match before.representation.resource_type.attribute(attribute) {
        Some(def) if is_writable(def.update) => def,
        _ => return Ok(Err(Refusal::attribute(attribute, "cannot be written"))),
    };
    let edited = match partial::edited(def, before.representation.get(attribute), at, edit) {
        Ok(edited) => edited,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let mut after = before.clone();
    match edited {
        Some(value) => after.representation.set(attribute, value),
        None => drop(after.representation.remove(attribute)),
    }
    // Removing members does not change the validation result for the others.
    let validated =
        before.representation.get("memberTypeValidated").filter(|_| *edit == Edit::Remove).cloned();
    count_members(&mut after.representation, Some((&before.representation, validated)));
    write(writer, &before, &mut after)?;
    let mut response = ResponsePrimitive {
        etag: Some(represent::etag(&after)),
        last_modified: after.representation.datetime("lastModifiedTime"),
        ..ResponsePrimitive::status(StatusCode::Ok)
    };
    if let Edit::Add(entry) = edit {
        response.status = StatusCode::Created;
        let name = partial::entry_name(entry).map(str::to_owned);
        let below = [attribute.to_owned()].into_iter().chain(at.iter().cloned()).chain(name);
        response.resource_uri =
            Some(writer.scl.address(&below.fold(path.clone(), |path, next| path.child(next))));
    }
    Ok(Ok(response))
}

fn is_writable(update: Mode) -> bool {
    matches!(update, Mode::Mandatory | Mode::Optional | Mode::MandatoryIfAssigned)
}

pub(super) fn addressed_resource<V: TreeView>(
    writer: &CommandContext<'_, V>,
    path: &Path,
    conditions: &Conditions,
) -> Result<Result<Resource, Refusal>, V::Error> {
    let Some(resource) = writer.tree().resource(path)? else { return Ok(Err(Refusal::not_found())) };
    if policy::has_hidden_rules(writer.scl, &resource.representation) {
        let why = "this accessRight has rules that ETSI M2M cannot express; change it through oneM2M";
        return Ok(Err(Refusal::new(StatusCode::Forbidden, why)));
    }
    let modified = resource.representation.datetime("lastModifiedTime");
    let check = conditions::for_write(conditions, &represent::etag(&resource), modified);
    Ok(check.and(copies::check_room(writer, path, &resource.representation)?).map(|()| resource))
}

/// ETSI M2M attributes, each with the oneM2M-only attributes that hold the same information in more detail.
const DETAILS: [(&str, &[&str]); 5] = [
    ("accessRightID", &[extra::POLICIES]),
    ("membersContentAccessRightID", &[extra::MEMBER_POLICIES]),
    ("permissions", &["pv", extra::RULES]),
    ("selfPermissions", &["pvs", extra::SELF_RULES]),
    ("aPoC", &["poa", "rr"]),
];

/// Writes a resource that an ETSI M2M request changed. A changed attribute discards its oneM2M-only counterparts.
pub(super) fn write<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    before: &Resource,
    after: &mut Resource,
) -> Result<(), V::Error> {
    for (name, details) in DETAILS {
        if before.representation.get(name) != after.representation.get(name) {
            after.representation.attributes.retain(|(name, _)| !details.contains(name));
        }
    }
    write_named(writer, before, after, &[])
}

/// Writes the changed resource and applies the side effects of the change. `named`: see [`event::updated`].
pub(super) fn write_named<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    before: &Resource,
    after: &mut Resource,
    named: &[&str],
) -> Result<(), V::Error> {
    let path = &before.path;
    writer.touch(after);
    writer.bind(&mut after.representation);
    let expiration = |resource: &Resource| resource.representation.datetime("expirationTime");
    writer.reschedule_expiry(path, expiration(before), expiration(after));
    writer.put_resource(after.clone())?;
    match after.representation.resource_type {
        ResourceType::AccessRight => writer.effect(Effect::AccessRightChanged(path.clone())),
        ResourceType::M2mPoc => online::refresh(writer, &path.parent().unwrap_or_default())?,
        of if of.is_container() => enforce_limits(writer, before, after)?,
        _ => {}
    }
    dependent::notify_all(writer, Some(before), Some(after))?;
    announcement::handle_change(writer, Some(before), after)?;
    copies::written(writer, Some(before), after, named)?;
    let is_changed = |name: &str| before.representation.get(name) != after.representation.get(name);
    if is_changed("accessRightID") || is_changed(extra::POLICIES) || is_changed(extra::BINDINGS) {
        subscription::reindex_subscriptions(writer, path)?;
    }
    subscription::notify(writer, path, ResourceChange::Changed)?;
    event::part_updated(writer, &before.representation, after)?;
    event::updated(writer, (before, after), named)
}

/// Evicts the instances that exceed a container's new limits.
fn enforce_limits<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    before: &Resource,
    after: &Resource,
) -> Result<(), V::Error> {
    let path = &before.path;
    let Some(mut state) = writer.tree().instances(path)? else { return Ok(()) };
    // The instances that `disr` has hidden are deleted instead of revealed (TS-0001 9.6.6).
    let is_cleared = extra::is_set(&before.representation, extra::HIDES_INSTANCES)
        && after.representation.get(extra::HIDES_INSTANCES) == Some(&Value::Bool(false));
    let limits = Limits::of(&after.representation).clearing_below(if is_cleared { state.next } else { 0 });
    let due_before = instances::due(writer, path, &state, &Limits::of(&before.representation))?;
    let evicted = instances::evict(writer, path, &mut state, &limits.for_write(writer, due_before))?;
    let due_after = instances::due(writer, path, &state, &limits)?;
    instances::reschedule_expiry(writer, path, due_before, due_after);
    if evicted > 0 {
        writer.journal.change(&mut state, writer.at);
        writer.put_instances(path, state);
        subscription::notify(writer, &path.child(INSTANCES), ResourceChange::Changed)?;
    }
    Ok(())
}
