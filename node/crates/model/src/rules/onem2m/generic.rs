//! Records that describe themselves, so that the nodes need no table for a oneM2M type (docs/decisions/0103).
//!
//! The tables of [`types`](super::types) are the storage layout of release 0.3.0 and never change. Everything that was
//! added later is in the record: a *generic* resource is a container or instance record with its element name and its traits, and a
//! *named* attribute is an entry of one list, which a resource of any type can have.

use super::{
    condition, copies, event, extra, monitor, policy, rate_limit, remote, series, statistics,
    types::{Type, number},
};
use crate::{Representation, ResourceType, Value};
use std::collections::BTreeMap;

/// The element name of a generic resource, such as `cod:binSh`.
pub const ELEMENT: &str = crate::tree::GENERIC_ELEMENT;
/// The named attributes, each as `name=JSON`, sorted by name. In an UPDATE, the value `null` removes an attribute.
pub const NAMED: &str = "named";
/// The containerDefinition of a flexContainer.
pub const SPECIALIZATION: &str = "cnd";
/// The type numbers and element names of the children that a generic resource accepts.
pub const CHILDREN: &str = "childTypes";
/// In a CREATE: the type numbers of the parents that accept the new generic resource. It is not stored.
pub const PARENTS: &str = "parentTypes";
/// Marks a generic resource that has a state tag (`st`) and a content size (`cs`).
pub const HAS_STATE: &str = "hasState";
/// Marks a generic resource that has instances, with their limits and counters.
pub const HAS_INSTANCES: &str = "hasInstances";
/// Marks the copy of an instance whose `con` is not announced.
pub const LACKS_CONTENT: &str = "lacksContent";
/// Marks a subscription whose events carry `ln`, and whose `ln` leaves an incomplete batch in the queue.
pub const COUNTS_BATCH: &str = "countsBatch";
/// Marks a flexContainer whose `cs` is the size of the instance that stores its state, so it includes the names of the attributes.
pub(crate) const SIZE_HAS_NAMES: &str = "sizeHasNames";
/// The prefix of a named attribute in a filter.
pub const FILTER_PREFIX: char = '@';

/// The names above that can occur in a request or a record. They need the feature `onem2m-types`.
pub(super) const NAMES: [&str; 30] = [
    ELEMENT,
    NAMED,
    SPECIALIZATION,
    CHILDREN,
    PARENTS,
    HAS_STATE,
    HAS_INSTANCES,
    LACKS_CONTENT,
    COUNTS_BATCH,
    SIZE_HAS_NAMES,
    copies::REJECTED,
    condition::NAME,
    extra::CUSTODIAN,
    extra::RELEASE,
    monitor::MONITORS,
    monitor::REPORTS_READS,
    monitor::APPROVER,
    monitor::IS_APPROVED,
    monitor::READER,
    monitor::OPERATION,
    monitor::ORIGINATOR,
    statistics::COUNTERS,
    rate_limit::COUNT,
    rate_limit::LENGTH,
    rate_limit::WINDOWS,
    series::EXPECTED,
    series::EARLY,
    series::THRESHOLD,
    series::WINDOW_LENGTH,
    series::WINDOW,
];

/// Returns true if release 0.3.0 would reject or misread a resource, or the changes to one.
pub fn needs_feature(resource: &Representation) -> bool {
    resource.resource_type == ResourceType::Scl
        || monitor::watches_requests(resource)
        || policy::restricts_attributes(resource)
        || resource.attributes.iter().any(|(name, value)| match value {
            Value::References(references) => references
                .iter()
                .any(|reference| event::is_mqtt_target(&reference.uri) || remote::is_uri(&reference.uri)),
            _ => NAMES.contains(name) || Type::added(name).is_some(),
        })
}

/// Returns true for a container record that holds a resource of a type that ETSI M2M does not have.
pub fn is_onem2m_only(resource: &Representation) -> bool {
    resource.resource_type == ResourceType::Container
        && resource.long(extra::TYPE).is_some_and(|number| number != i64::from(number::CONTAINER))
}

/// Returns the type number of a resource; `None` if oneM2M has no such type.
pub fn type_number(resource: &Representation) -> Option<u32> {
    match resource.get(ELEMENT) {
        Some(_) => u32::try_from(resource.long(extra::TYPE)?).ok(),
        None => Type::of(resource).map(|of| of.number),
    }
}

/// Returns the element name of a resource, such as `m2m:cnt`; `None` if oneM2M has no such type.
pub fn element(resource: &Representation) -> Option<String> {
    let of_table = || Type::of(resource).map(|of| ["m2m:", of.name].concat());
    resource.text(ELEMENT).map(str::to_owned).or_else(of_table)
}

/// Returns true if a resource can be created below a parent. Either of them may name the other.
pub fn may_contain(parent: &Representation, child: &Representation) -> bool {
    let Some((parent_number, child_number)) = type_number(parent).zip(type_number(child)) else {
        return false;
    };
    let is_listed = |list: &[String], number: u32| list.iter().any(|entry| entry.parse() == Ok(number));
    let children = extra::texts(parent, CHILDREN);
    Type::of(child).is_some_and(|of| of.parents.contains(&parent_number) && child.get(ELEMENT).is_none())
        || is_listed(extra::texts(child, PARENTS), parent_number)
        || is_listed(children, child_number)
        || children.iter().any(|entry| child.text(ELEMENT) == Some(entry))
}

/// Splits the entries of [`NAMED`] into their names and JSON values.
pub fn entries(named: &[String]) -> impl Iterator<Item = (&str, &str)> {
    named.iter().filter_map(|entry| entry.split_once('='))
}

/// Returns the named attributes of a resource, with their JSON values.
pub fn named(resource: &Representation) -> impl Iterator<Item = (&str, &str)> {
    entries(extra::texts(resource, NAMED))
}

/// Returns the value of [`NAMED`] for these attributes, or [`Value::Empty`] if there are none.
pub fn named_value(attributes: &BTreeMap<&str, &str>) -> Value {
    if attributes.is_empty() {
        return Value::Empty;
    }
    Value::List(attributes.iter().map(|(name, json)| format!("{name}={json}")).collect())
}

/// Returns the total size of the named attributes' values, in bytes.
pub(crate) fn content_size(resource: &Representation) -> usize {
    named(resource).map(|(_, json)| json.len()).sum()
}

/// Returns the `cs` of a flexContainer. Release 0.4.0 counts only the values, and all replicas must match a filter alike.
pub(crate) fn state_size(flex: &Representation) -> usize {
    if !extra::is_set(flex, SIZE_HAS_NAMES) {
        return content_size(flex);
    }
    // Each member of the JSON object has two quotes and a colon, and a comma or the closing brace follows it.
    let members: usize = named(flex).map(|(name, json)| name.len() + json.len() + 4).sum();
    1 + members.max(1)
}

/// Applies the changes of an UPDATE. Named attributes that it does not mention are kept.
pub(crate) fn patch(resource: &mut Representation, changes: &Representation) {
    let merged = changes.get(NAMED).map(|_| {
        let mut attributes: BTreeMap<&str, &str> = named(resource).chain(named(changes)).collect();
        attributes.retain(|_, json| *json != "null");
        named_value(&attributes)
    });
    resource.patch(changes);
    match merged {
        Some(Value::Empty) => drop(resource.remove(NAMED)),
        Some(value) => resource.set(NAMED, value),
        None => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(entries: &[&str]) -> Value {
        Value::List(entries.iter().map(|entry| (*entry).to_owned()).collect())
    }

    fn container(attributes: &[(&'static str, Value)]) -> Representation {
        Representation { resource_type: ResourceType::Container, attributes: attributes.to_vec() }
    }

    fn generic(element: &str, further: (&'static str, Value)) -> Representation {
        container(&[(extra::TYPE, Value::Long(28)), (ELEMENT, Value::Text(element.to_owned())), further])
    }

    #[test]
    fn an_update_changes_only_the_named_attributes_that_it_mentions() {
        let mut resource = container(&[(NAMED, list(&["a=1", r#"b="x=y""#, "c=3"]))]);
        patch(&mut resource, &container(&[(NAMED, list(&["aa=[]", "c=null", "a=2"]))]));
        assert_eq!(named(&resource).collect::<Vec<_>>(), [("a", "2"), ("aa", "[]"), ("b", r#""x=y""#)]);
        patch(&mut resource, &container(&[("or", Value::Text("o".to_owned()))]));
        assert_eq!(named(&resource).count(), 3);
        patch(&mut resource, &container(&[(NAMED, list(&["a=null", "aa=null", "b=null"]))]));
        assert_eq!(resource.get(NAMED), None);
    }

    #[test]
    fn a_parent_or_its_child_can_allow_the_pair() {
        let plain = container(&[]);
        let lamp = generic("cod:devLt", (CHILDREN, list(&["3", "cod:binSh"])));
        let switch = generic("cod:binSh", (PARENTS, list(&["2", "3"])));
        let clock = generic("cod:clock", (PARENTS, list(&["2"])));
        assert!(may_contain(&lamp, &plain) && may_contain(&lamp, &switch) && may_contain(&plain, &switch));
        assert!(!may_contain(&lamp, &clock) && !may_contain(&plain, &clock) && !may_contain(&switch, &plain));
    }
}
