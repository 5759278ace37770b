//! Values chosen by the SCL: defaults of missing attributes, limits that the policy puts on given ones, and attributes
//! that only the SCL may set (docs/standard/resources.md 4).

use super::Policy;
use crate::{
    Path, Representation, RequestPrimitive, ResourceType, Scl, Value, channel,
    primitive::ReferencePoint,
    tables::{AttributeDef, Mode, Shape},
    value::Struct,
};
use std::collections::BTreeSet;

/// Adds attributes that V2 requires and V1 issuers do not send: an SCL that registers without sclType is a gateway
/// (docs/standard/sources.md D-1).
pub(super) fn before_create(representation: &mut Representation) {
    if representation.resource_type == ResourceType::Scl && representation.get("sclType").is_none() {
        representation.set("sclType", text("GSCL"));
    }
}

/// Returns the default of an attribute that the issuer could have set.
pub(super) fn default(policy: &Policy, attribute: &AttributeDef) -> Option<Value> {
    match (attribute.field.name, attribute.field.shape) {
        ("maxNrOfInstances", _) => {
            let default = (policy.instances_default > 0).then_some(policy.instances_default);
            let max = (policy.instances_max > 0).then_some(policy.instances_max);
            default.into_iter().chain(max).min().map(Value::Long)
        }
        ("maxByteSize", _) => {
            (policy.container_bytes_max > 0).then_some(Value::Long(policy.container_bytes_max))
        }
        ("maxNrOfMembers", _) => Some(Value::Long(match policy.members_per_group_max {
            0 => UNLIMITED,
            max => max.into(),
        })),
        ("consistencyStrategy", _) => Some(text("ABANDON_MEMBER")),
        // For an m2mPoc; issuers cannot set onlineStatus of an scl.
        ("onlineStatus", _) => Some(text("ONLINE")),
        // Announceable resources always have announceTo; their announcements do not. `announce` has already set any
        // default of the application or the operator.
        ("announceTo", _) if attribute.response == Mode::MandatoryIfAssigned => Some(Value::Struct(Struct {
            name: "AnnounceTo",
            fields: vec![("activated", Value::Bool(false)), ("sclList", Value::List(Vec::new()))],
        })),
        // The device's management tree is not known yet.
        ("originalMO", _) if attribute.response == Mode::Mandatory => Some(text("")),
        // Lists that every response must have are empty by default.
        (_, Shape::StringList | Shape::UriList) if attribute.response == Mode::Mandatory => {
            Some(Value::List(Vec::new()))
        }
        ("permissions", Shape::Struct(name)) => Some(Value::Struct(Struct { name, fields: Vec::new() })),
        _ => None,
    }
}

/// The value for "no limit", as in OpenMTC.
const UNLIMITED: i64 = -1;

/// Applies the policy to a given value: caps a requested limit at the operator's limit (the response reports the
/// changed value, mode M*), and removes duplicate group members.
pub(super) fn within_policy(scl: &Scl, policy: &Policy, attribute: &str, value: Value) -> Value {
    match (attribute, value) {
        ("maxNrOfInstances", Value::Long(wanted)) => Value::Long(clip(wanted, policy.instances_max)),
        ("maxByteSize", Value::Long(wanted)) => Value::Long(clip(wanted, policy.container_bytes_max)),
        ("maxNrOfMembers", Value::Long(wanted)) if wanted < 0 => {
            Value::Long(clip(wanted, policy.members_per_group_max.into()))
        }
        ("members", Value::List(members)) => {
            let mut distinct = BTreeSet::new();
            Value::List(members.into_iter().filter(|member| distinct.insert(scl.normalise(member))).collect())
        }
        (_, sent) => sent,
    }
}

/// Caps a value at `max`. Zero and negative values mean "unlimited".
fn clip(value: i64, max: i64) -> i64 {
    if max > 0 && (value <= 0 || value > max) { max } else { value }
}

/// Sets the attributes of a new resource that only the SCL may set.
pub(super) fn at_create(
    scl: &Scl,
    policy: &Policy,
    path: &Path,
    request: &RequestPrimitive,
    representation: &mut Representation,
) {
    let below = |segment: &str| Value::Text(scl.address(&path.child(segment)));
    match representation.resource_type {
        ResourceType::Scl => {
            // There are no m2mPocs yet (docs/standard/sources.md D-14). integrityValResults are stored as given: this
            // SCL does not validate integrity (docs/standard/procedures.md 2.1, case d), so they have no effect.
            representation.set("onlineStatus", text("OFFLINE"));
            representation.set("serverCapability", Value::Bool(false));
            representation.set("aPocHandling", text("SHALLOW"));
        }
        ResourceType::Application => {
            let over = match request.reference_point {
                ReferencePoint::Dia => "DIA_REFERENCE_POINT",
                ReferencePoint::Mia | ReferencePoint::Mid => "MIA_REFERENCE_POINT",
            };
            representation.set("referencePoint", text(over));
        }
        ResourceType::Subscription => {
            // A polled channel is recognized by its address alone, because it may be in another shard.
            let contact = representation.text("contact").and_then(|contact| scl.local_path(contact));
            let polled = contact.is_some_and(|contact| channel::contacted_at(&contact).is_some());
            let how = if polled { "SYNCHRONOUS" } else { "ASYNCHRONOUS" };
            representation.set("subscriptionType", text(how));
            representation.set("subscriberId", text(&request.requesting_entity.0));
        }
        ResourceType::NotificationChannel | ResourceType::CommunicationChannel => {
            // These URIs are absolute because they are shared with remote parties.
            let origin = origin(scl, policy, request);
            let endpoint = |segment| Value::Text(format!("{origin}{}", scl.address(&path.child(segment))));
            representation.set("contactURI", endpoint(channel::CONTACT));
            let data = Struct {
                name: "LongPollingChannelData",
                fields: vec![("longPollingURI", endpoint(channel::POLL))],
            };
            representation.set("channelData", Value::Struct(data));
        }
        // execEnable contains the resource's address, which the creator could not know yet, so the given value is
        // replaced.
        ResourceType::MgmtCmd => representation.set("execEnable", below("execEnable")),
        _ => {}
    }
}

/// Returns the origin for local addresses that are shared with others: the origin at which the issuer reached this SCL,
/// because it is known to work, or else the configured one. Empty if neither is known; the address is then valid only
/// within this SCL.
fn origin(scl: &Scl, policy: &Policy, request: &RequestPrimitive) -> String {
    let configured = policy.public_uri.as_deref().map(str::to_owned);
    let origin = request.reached_at.clone().or(configured);
    let first = || scl.authorities.first().map(|authority| format!("http://{authority}"));
    origin.or_else(first).unwrap_or_default()
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}
