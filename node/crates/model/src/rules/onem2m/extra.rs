//! Names of the extras (oneM2M-only attributes) that the server derives from oneM2M attributes or adds to a view. All
//! are stored or sent, so none may change.

use super::{
    generic,
    types::{ADDED, TYPES},
};
use crate::{Representation, Value, value::NamedReference};

/// The oneM2M type number. Every resource created through oneM2M has it.
pub const TYPE: &str = "ty";
/// The kind of a management object.
pub const DEFINITION: &str = "mgd";
/// The name of an application, if that is not its id.
pub const NAME: &str = "rn";
/// The creator of a resource, if the default accessRight would otherwise deny it access.
pub const OWNER: &str = "owner";
/// The originator that replaces the owners in the default accessRight, as the client wrote it.
pub const CUSTODIAN_ID: &str = "cstn";
/// The entity of that originator.
pub const CUSTODIAN: &str = "custodian";
/// True if oneM2M clients cannot read, find or delete the instances of a container.
pub const HIDES_INSTANCES: &str = "disr";
/// True if each state of a flexContainer is stored as an instance. If false, only the last instance is kept.
pub const KEEPS_HISTORY: &str = "fcied";
/// The number of reads after which an instance is deleted.
pub const READS_LEFT: &str = "dcnt";
/// True if one poll of a pollingChannel returns all waiting requests.
pub const AGGREGATES_REQUESTS: &str = "rqag";
/// The token of the name reservation below CSEBase.
pub const CLAIM: &str = "claim";
/// The policies of a resource; accessRightID is the first.
pub const POLICIES: &str = "acpi";
/// The policies of a group's fan-outs; membersContentAccessRightID is the first.
pub const MEMBER_POLICIES: &str = "macp";
/// The members of a group as the client wrote them.
pub const MEMBERS: &str = "mid";
/// Marks content that is a JSON value other than a string.
pub const IS_JSON: &str = "isJson";
/// For a container, its state tag. For an instance, the number of times its container had been updated.
pub const STATE_TAG: &str = "st";
/// The time at which an instance expires.
pub const EXPIRY: &str = "et";

/// The rules in `pv`.
pub const RULES: &str = "rules";
/// The rules in `pvs`.
pub const SELF_RULES: &str = "selfRules";

/// The targets of a subscription.
pub const TARGETS: &str = "nu";
/// The target that is notified when a subscription ends.
pub const END_TARGET: &str = "su";
/// The number of notifications after which a subscription ends.
pub const COUNTER: &str = "exc";
/// The event types of a subscription, a bit for each.
pub const EVENTS: &str = "events";
/// A subscription's conditions on the resource of an event, each `name=value` as in a filter.
pub const CRITERIA: &str = "criteria";
/// The attributes of which at least one must change.
pub const WATCHED: &str = "watched";
/// The number of notifications in a batch.
pub const BATCH_SIZE: &str = "batchSize";
/// Milliseconds for which a batch collects events.
pub const BATCH_DELAY: &str = "batchDelay";
/// Milliseconds between two notifications.
pub const PAUSE: &str = "pause";
/// True if the notifications of a subscription name the originator of the change.
pub const NAMES_ORIGINATOR: &str = "eeno";
/// The number of existing instances of which a new subscription is notified.
pub const EARLIER_EVENTS: &str = "psn";
/// The release of the subscriber. A subscription of release 0.3.0 lacks it.
pub const RELEASE: &str = "release";
/// The addresses to which a group's CSE forwards the notifications of a subscription.
pub const FORWARDING_TARGETS: &str = "nfu";
/// Marks a subscription from a legacy client (before release 3).
pub const IS_OLD: &str = "isOld";

/// In a view: the address of the resource.
pub const ADDRESS: &str = "href";
/// In a view: the name of the application above the resource, if that is not its id.
pub const ROOT_NAME: &str = "rootName";
/// In a view of an application: the address of its polling channel.
pub const CHANNEL: &str = "channel";

/// In a view: the only attributes that the originator may read.
pub(crate) const PERMITTED: &str = "permitted";
/// In the copy of a resource that a permission check uses: its creator.
pub(crate) const CREATED_BY: &str = "createdBy";

/// The incarnation of each resource that a resource references (`binding`).
pub(crate) const BINDINGS: &str = "bindings";
/// The IP address from which a subscription was created.
pub(crate) const SUBSCRIBER_SOURCE: &str = "subscriberSource";
/// True if the creator of a subscription was authenticated.
pub(crate) const SUBSCRIBER_IS_PROVED: &str = "subscriberIsProved";
/// Marks an application that is a partition of an MQTT space.
pub(crate) const IS_PARTITION: &str = "isPartition";
/// The extras that are in no ordinary view, because an edge of release 0.4.0 could not decode them.
const NODES_ONLY: [&str; 4] = [BINDINGS, SUBSCRIBER_SOURCE, SUBSCRIBER_IS_PROVED, IS_PARTITION];

/// The names above that are not in a table, and the names used in rule structures (`policy`).
const NAMES: [&str; 27] = [
    TYPE,
    NAME,
    OWNER,
    CLAIM,
    IS_JSON,
    RULES,
    SELF_RULES,
    EVENTS,
    CRITERIA,
    WATCHED,
    BATCH_SIZE,
    BATCH_DELAY,
    PAUSE,
    IS_OLD,
    ROOT_NAME,
    CHANNEL,
    "Rules",
    "Rule",
    "Context",
    "rule",
    "acor",
    "acop",
    "acco",
    "actw",
    "acip",
    "acod",
    "acaf",
];

/// Returns every name that an extra, or a structure in one, may have.
pub fn names() -> impl Iterator<Item = &'static str> {
    let attributes = TYPES.iter().flat_map(|of| of.attributes).chain(ADDED).map(|attribute| attribute.name);
    attributes.chain(NAMES).chain(generic::NAMES).chain(NODES_ONLY).chain([PERMITTED, CREATED_BY])
}

/// Returns the attributes of a stored resource that an edge may receive.
pub(crate) fn for_edges(mut resource: Representation) -> Representation {
    resource.attributes.retain(|(name, _)| !NODES_ONLY.contains(name));
    resource
}

/// Returns the extras of a resource.
pub fn of(resource: &Representation) -> impl Iterator<Item = &(&'static str, Value)> {
    resource.attributes.iter().filter(|(name, _)| resource.resource_type.attribute(name).is_none())
}

/// Returns the references in the attribute `name`; empty if it is absent.
pub fn references<'a>(resource: &'a Representation, name: &str) -> &'a [NamedReference] {
    match resource.get(name) {
        Some(Value::References(references)) => references,
        _ => &[],
    }
}

/// Returns the strings in the attribute `name`; empty if it is absent.
pub fn texts<'a>(resource: &'a Representation, name: &str) -> &'a [String] {
    match resource.get(name) {
        Some(Value::List(texts)) => texts,
        _ => &[],
    }
}

/// Returns true if an attribute is present and true.
pub fn is_set(resource: &Representation, name: &str) -> bool {
    resource.get(name) == Some(&Value::Bool(true))
}
