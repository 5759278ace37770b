//! Views: a stored resource with its oneM2M-only attributes, its address, and values from related records. A view is
//! all that an edge needs to build the oneM2M representation (`shown`).

use super::{address, copies, device, extra, generic};
use crate::{
    Path, Representation, ResourceType, Scl, TreeView, Value,
    record::{Instance, Resource},
    represent,
    restored::NameEpoch,
    tree::Tree,
};

/// Returns the view of a resource.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn of_resource<V: TreeView>(tree: &Tree<'_, V>, resource: Resource) -> Result<Representation, V::Error> {
    let Resource { path, representation, version, .. } = resource;
    let mut view = extra::for_edges(representation);
    view.set(extra::ADDRESS, Value::Text(tree.scl.address(&path)));
    if view.resource_type.is_container()
        && let Some(state) = tree.instances(&path)?
    {
        // `version` and `state.next` both start at 1.
        // The instances of a flexContainer are its own states, so they do not count again.
        let next = if extra::is_set(&view, generic::HAS_STATE) { 1 } else { NameEpoch::counter(state.next) };
        let changes = (NameEpoch::counter(version) + next).saturating_sub(2);
        for (name, number) in [("cni", state.count), ("cbs", state.bytes), (extra::STATE_TAG, changes)] {
            view.set(name, Value::Long(i64::try_from(number).unwrap_or(i64::MAX)));
        }
    }
    Ok(view)
}

/// Returns the view of an instance.
pub fn of_instance(scl: &Scl, container: &Path, instance: &Instance) -> Representation {
    let mut view = represent::instance(scl, container, instance, true);
    view.attributes.extend(crate::envelope::attributes(instance).iter().cloned());
    let sequence = i64::try_from(NameEpoch::counter(instance.sequence)).unwrap_or(i64::MAX);
    view.set(
        extra::STATE_TAG,
        Value::Long(sequence.saturating_add(view.long(extra::STATE_TAG).unwrap_or(0))),
    );
    view
}

/// Returns the view of the resource or instance at a path.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn at<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<Option<Representation>, V::Error> {
    if let Some(resource) = tree.resource(path)? {
        return of_resource(tree, resource).map(Some);
    }
    let instance = address::instance(tree, path)?.zip(address::in_container(path));
    Ok(instance.map(|(instance, (container, _))| of_instance(tree.scl, &container, &instance)))
}

/// Returns true if a container has `disr` set, or still has some of the instances that `disr` has hidden.
pub(crate) fn hides_instances<V: TreeView>(tree: &Tree<'_, V>, container: &Path) -> Result<bool, V::Error> {
    let is_set = tree.inspect(container, |own| extra::is_set(&own.representation, extra::HIDES_INSTANCES))?;
    Ok(is_set == Some(true) || crate::deletion::pending_eviction(tree.view, container)? > Some(0))
}

/// Returns the name of the child of CSEBase at or above a path, if that is not its id.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn root_name<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<Option<String>, V::Error> {
    // Only applications, remoteCSEs and announced CSEBases have such a name.
    let may_have_name = match path.segments() {
        [collection, id, ..] if collection == "containers" => id.starts_with('_'),
        [collection, ..] => collection == "applications" || collection == "scls",
        [] => false,
    };
    if !may_have_name {
        return Ok(None);
    }
    let root = tree.resource(&path.subtree().path())?;
    Ok(root.and_then(|root| root.representation.text(extra::NAME).map(str::to_owned)))
}

/// Returns a view reduced to the attributes that identify its type and addresses, plus those in `further`.
pub fn reduced(view: &Representation, further: &[&str]) -> Representation {
    let is_kept = |name: &str| {
        [extra::ADDRESS, extra::ROOT_NAME, extra::NAME, extra::TYPE, extra::DEFINITION].contains(&name)
            || [generic::ELEMENT, generic::SPECIALIZATION].contains(&name)
            || further.contains(&name)
    };
    let attributes = view.attributes.iter().filter(|(name, _)| is_kept(name)).cloned().collect();
    Representation { resource_type: view.resource_type, attributes }
}

/// Returns the result of a `Purpose::Location` request for a resource; `None` if it does not exist. A container's
/// `latest` and `oldest` always resolve, so that they can be group members.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn location<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<Option<Representation>, V::Error> {
    let is_end = address::in_container(path).is_some_and(|(_, id)| id == "latest" || id == "oldest");
    let view = match path.name() {
        _ if is_end => Some(Representation::new(ResourceType::ContentInstance)),
        // This collection, the target of a new instance, has no record.
        Some("contentInstances") if tree.instances(&path.parent().unwrap_or_default())?.is_some() => {
            Some(Representation::new(ResourceType::ContentInstances))
        }
        _ => at(tree, path)?,
    };
    let Some(view) = view else { return Ok(None) };
    // A change of a group's members is validated against the group's members, member type and consistency strategy.
    let of_group = [extra::MEMBERS, "mt", "csy", "memberType", "consistencyStrategy"];
    let mut location = reduced(
        &device::retyped(&view),
        &[&of_group[..], &[copies::ADDRESSES, copies::ORIGINAL, extra::AGGREGATES_REQUESTS]].concat(),
    );
    location.set(extra::ADDRESS, Value::Text(tree.scl.address(path)));
    if let Some(name) = root_name(tree, path)? {
        location.set(extra::ROOT_NAME, Value::Text(name));
    }
    Ok(Some(location))
}

/// Returns the contact information of an application or a remoteCSE: its points of access and its polling channel.
/// For a subscription, returns the address and the authentication of its subscriber.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn contact<V: TreeView>(tree: &Tree<'_, V>, resource: Resource) -> Result<Representation, V::Error> {
    if resource.representation.resource_type == ResourceType::Subscription {
        return Ok(reduced(
            &resource.representation,
            &[extra::SUBSCRIBER_SOURCE, extra::SUBSCRIBER_IS_PROVED],
        ));
    }
    let channel = polling_channel(tree, &resource.path.child("notificationChannels"))?;
    let mut contact =
        reduced(&of_resource(tree, resource)?, &["poa", "rr", "aPoC", "csz", "srv", generic::NAMED]);
    if let Some(channel) = channel {
        contact.set(extra::CHANNEL, Value::Text(tree.scl.address(&channel)));
    }
    Ok(contact)
}

/// Returns the channel in a collection that was created through oneM2M; there is at most one.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn polling_channel<V: TreeView>(tree: &Tree<'_, V>, channels: &Path) -> Result<Option<Path>, V::Error> {
    let mut channels = tree.children(channels)?.into_iter();
    Ok(channels.find(|channel| channel.representation.get(extra::TYPE).is_some()).map(|channel| channel.path))
}
