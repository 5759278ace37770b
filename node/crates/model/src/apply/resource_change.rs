//! Notification content: the effect of a change on a subscription (docs/standard/procedures.md 8.3). A notification
//! carries the result of a RETRIEVE of the subscribed-to resource with the subscription's filterCriteria.
//!
//! With an attributeAccessor, a notification carries only the selected part, and is sent only if the command changed
//! that part. If the accessor no longer selects anything, the subscription is terminated.

use super::writer::{CommandContext, SubscriptionTarget};
use crate::{
    Body, Representation, Scl, StatusCode, Timestamp, TreeView, Value, conditions,
    filter::FilterCriteria,
    outbox::Notification,
    record::{Instance, Resource},
    represent,
    tree::Tree,
};
use std::collections::{BTreeMap, btree_map::Entry};

/// A change of the subscribed-to resource.
#[derive(Clone, Copy)]
pub(super) enum ResourceChange<'a> {
    /// The subscription was just created.
    First,
    /// The resource changed; the tree shows its new state.
    Changed,
    /// An instance was created.
    Instance(&'a Instance),
}

/// The effect of a change on one subscription.
#[allow(clippy::large_enum_variant)] // The value is destructured immediately.
pub(super) enum NotifyDecision {
    Nothing,
    This(Notification),
    /// The subscription is terminated with this status.
    Over(StatusCode),
}

/// The instances that accessors have selected before and after one change, by sequence. Each subscription would otherwise
/// read and decompress them again.
#[derive(Default)]
pub(super) struct SelectedInstances {
    before: BTreeMap<u64, Option<Instance>>,
    after: BTreeMap<u64, Option<Instance>>,
}

/// Returns the effect of a change on a subscription. The tree must already include the change.
pub(super) fn notify_decision<V: TreeView>(
    writer: &CommandContext<'_, V>,
    watched: &SubscriptionTarget,
    subscription: &Resource,
    news: ResourceChange<'_>,
    selected: &mut SelectedInstances,
) -> Result<NotifyDecision, V::Error> {
    let criteria = FilterCriteria::of_subscription(&subscription.representation);
    let excluded = matches!(news, ResourceChange::Instance(instance) if !criteria.selects(instance));
    if excluded || !admits_resource(&criteria, watched) {
        return Ok(NotifyDecision::Nothing);
    }
    let is_bare = subscription.representation.get("noRepresentation") == Some(&Value::Bool(true));
    let Ok(accessor) = criteria.accessor() else { return Ok(NotifyDecision::Over(StatusCode::NotFound)) };
    let Some(first) = accessor.first() else {
        let whole = || whole(writer.scl, watched, &criteria, news);
        return Ok(NotifyDecision::This(if is_bare { Notification::Bare } else { whole() }));
    };

    let new_instance = match news {
        ResourceChange::Instance(instance) => Some(instance),
        ResourceChange::First | ResourceChange::Changed => None,
    };
    let tree = writer.tree();
    let Some(part) = part(&tree, watched, &criteria, &accessor, new_instance, &mut selected.after)? else {
        return Ok(NotifyDecision::Over(StatusCode::NotFound));
    };
    let is_member_list = is_listed(watched, first);
    if !is_member_list && !matches!(news, ResourceChange::First) {
        let before = writer.before();
        let before = match SubscriptionTarget::at(&before, &watched.path())? {
            Some(watched) => self::part(&before, &watched, &criteria, &accessor, None, &mut selected.before)?,
            None => None,
        };
        if before.as_ref() == Some(&part) {
            return Ok(NotifyDecision::Nothing);
        }
    }
    Ok(NotifyDecision::This(match part {
        _ if is_bare => Notification::Bare,
        _ if is_member_list => Notification::Collection,
        part => part.into(),
    }))
}

/// Returns the notification of a subscription without attributeAccessor.
fn whole(
    scl: &Scl,
    watched: &SubscriptionTarget,
    criteria: &FilterCriteria,
    news: ResourceChange<'_>,
) -> Notification {
    match (watched, news) {
        (SubscriptionTarget::Instances { .. }, ResourceChange::Instance(instance))
            if criteria.meta_data_only =>
        {
            Notification::MetaData(instance.without_content())
        }
        (SubscriptionTarget::Instances { .. }, ResourceChange::Instance(instance)) => {
            Notification::Instance(instance.clone())
        }
        (SubscriptionTarget::Instances { state, .. }, ResourceChange::First) if state.count > 0 => {
            Notification::Present { up_to: state.latest }
        }
        (SubscriptionTarget::Resource(resource), _) if lists_members(resource) => Notification::Collection,
        _ => Notification::Representation(represent_target(scl, watched, None)),
    }
}

/// Returns the part that the accessor selects, or `None`. `latest` and `oldest` are valid even if there is no such
/// instance yet.
fn part<V: TreeView>(
    tree: &Tree<'_, V>,
    watched: &SubscriptionTarget,
    criteria: &FilterCriteria,
    accessor: &[String],
    new_instance: Option<&Instance>,
    selected: &mut BTreeMap<u64, Option<Instance>>,
) -> Result<Option<Body>, V::Error> {
    let whole = match (watched, accessor) {
        (SubscriptionTarget::Resource(resource), _) => {
            represent::with_running(tree.scl, resource, Vec::new())
        }
        (SubscriptionTarget::Instances { container, state }, [end, rest @ ..])
            if end == "latest" || end == "oldest" =>
        {
            let sequence = if end == "latest" { state.latest } else { state.oldest };
            let instance = match selected.entry(sequence) {
                _ if state.count == 0 => None,
                Entry::Occupied(entry) => entry.into_mut().as_ref(),
                Entry::Vacant(entry) => entry.insert(tree.instance(container, sequence)?).as_ref(),
            };
            let Some(instance) = instance.filter(|instance| criteria.selects(instance)) else {
                return Ok(Some(Body::None));
            };
            let representation = represent::instance(tree.scl, container, instance, !criteria.meta_data_only);
            return Ok(represent::part(representation, represent::accessor(rest)).ok());
        }
        _ => represent_target(tree.scl, watched, new_instance),
    };
    Ok(represent::part(whole, represent::accessor(accessor)).ok())
}

/// Returns the current representation of the resource. For contentInstances, the counters cover all stored instances
/// but only the new instance is listed, because a notification carries only new data. Collections have no members here;
/// the members are listed at delivery time.
fn represent_target(
    scl: &Scl,
    watched: &SubscriptionTarget,
    new_instance: Option<&Instance>,
) -> Representation {
    match watched {
        SubscriptionTarget::Instances { container, state } => {
            let mut representation = represent::instances(scl, container, state, new_instance, true);
            let long = |n: u64| Value::Long(i64::try_from(n).unwrap_or(i64::MAX));
            representation.set("currentNrOfInstances", long(state.count));
            representation.set("currentByteSize", long(state.bytes));
            representation
        }
        SubscriptionTarget::Resource(resource) => represent::resource(scl, resource, Vec::new()),
    }
}

/// Returns true if a notification lists the resource's members. The members of a root collection are spread over all
/// shards, so its notifications omit them.
fn lists_members(resource: &Resource) -> bool {
    represent::lists_members(resource.representation.resource_type)
        && resource.path.root_collection().is_none()
}

/// Returns true if this attribute lists members, which are read only when the notification is delivered.
fn is_listed(watched: &SubscriptionTarget, name: &str) -> bool {
    let SubscriptionTarget::Resource(resource) = watched else { return false };
    let attribute = resource.representation.resource_type.attribute(name);
    lists_members(resource) && attribute.is_some_and(|attribute| represent::listed_type(attribute).is_some())
}

fn admits_resource(criteria: &FilterCriteria, watched: &SubscriptionTarget) -> bool {
    match watched {
        SubscriptionTarget::Instances { state, .. } => {
            unchanged_conditions(criteria, Some(state.last_modified_time), &represent::instances_etag(state))
        }
        SubscriptionTarget::Resource(resource) => {
            let representation = &resource.representation;
            let modified = representation.datetime("lastModifiedTime");
            let strings = match representation.get("searchStrings") {
                Some(Value::List(strings)) => strings.as_slice(),
                _ => &[],
            };
            unchanged_conditions(criteria, modified, &represent::etag(resource))
                && created_between(criteria, representation.datetime("creationTime"))
                && criteria.search_string.iter().all(|wanted| strings.contains(wanted))
        }
    }
}

fn unchanged_conditions(criteria: &FilterCriteria, modified: Option<Timestamp>, etag: &str) -> bool {
    let after = |since| modified.is_none_or(|modified| modified > since);
    let before = |until| modified.is_none_or(|modified| modified < until);
    criteria.if_modified_since.is_none_or(after)
        && criteria.if_unmodified_since.is_none_or(before)
        && criteria.if_none_match.iter().all(|known| conditions::resource_tag(known) != etag)
}

fn created_between(criteria: &FilterCriteria, created: Option<Timestamp>) -> bool {
    criteria.created_after.is_none_or(|after| created.is_none_or(|created| created > after))
        && criteria.created_before.is_none_or(|before| created.is_none_or(|created| created < before))
}
