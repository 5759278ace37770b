//! oneM2M-specific validation of writes. The edge has already validated the attributes against the oneM2M tables and
//! translated their names to the stored ones. The operator's limits apply as for ETSI M2M.

use super::{Write, assigned, body, rules};
use crate::{
    Body, Entity, Method, Operation, Path, Refusal, Representation, RequestPrimitive, ResourceType,
    StatusCode, TreeView, Value,
    admit::Target,
    onem2m::{
        condition, copies, device,
        event::{self, EventKind},
        extra, generic, monitor, series,
        types::number,
    },
    reason::Reason,
    tree::Tree,
};

/// Makes an operation depend on filter criteria.
pub(super) fn add_conditions(operation: &mut Operation, filter: &[(String, String)]) {
    match operation {
        _ if filter.is_empty() => {}
        Operation::Patch { changes, .. } => {
            changes.set(condition::NAME, Value::List(condition::criteria("", filter)))
        }
        Operation::Delete { conditions, .. } => {
            conditions.if_match = condition::criteria(condition::TAG_PREFIX, filter)
        }
        _ => {}
    }
}

/// Returns the subscribed-to resource, if the path is that of a subscription or of its collection.
pub(super) fn watched<V: TreeView>(
    tree: &Tree<'_, V>,
    path: &Path,
) -> Result<Option<Representation>, V::Error> {
    match path.segments() {
        [watched @ .., collection, _] | [watched @ .., collection] if collection == "subscriptions" => {
            Ok(tree.resource(&Path::from_segments(watched.to_vec()))?.map(|resource| resource.representation))
        }
        _ => Ok(None),
    }
}

impl Write<'_> {
    /// Rejects a change to a resource whose subscription with `net` 7 has not approved it. The SCL's own ETSI M2M requests store
    /// what devices report, so they need no approval.
    pub(super) fn check_approval(&self, request: &RequestPrimitive, target: &Target) -> Result<(), Refusal> {
        let is_change = matches!(target, Target::Attribute { .. }) || request.method == Method::Update;
        if !is_change
            || self.stored.representation.as_ref().is_none_or(|own| own.get(monitor::APPROVER).is_none())
        {
            return Ok(());
        }
        let is_exempt = match (&request.onem2m, &request.body) {
            (Some(_), Body::Representation(changes)) => monitor::is_exempt(changes),
            _ => request.requesting_entity.0 == self.scl.base,
        };
        if is_exempt { Ok(()) } else { Err(Reason::NeedsApproval.rejection()) }
    }

    /// Validates an UPDATE, which changes only the attributes in the request.
    pub(super) fn patch(&self, path: &Path, body: Body) -> Result<Operation, Refusal> {
        let mut after = self.stored.representation.clone().ok_or_else(Refusal::not_found)?;
        let mut changes = body::child(body)?;
        if changes.get(monitor::READER).is_some() {
            return Ok(Operation::Patch { path: path.clone(), changes });
        }
        let own = generic::element(&device::retyped(&after)).unwrap_or_default();
        let sent = generic::element(&changes).unwrap_or_default();
        if own != sent {
            return Err(Refusal::attribute(&sent, format_args!("the addressed resource is of type {own}")));
        }
        // Two definitions can have the same element name. The edge has validated the changes against this one.
        let specialization = changes.remove(generic::SPECIALIZATION);
        if specialization.is_some() && specialization.as_ref() != after.get(generic::SPECIALIZATION) {
            let why = "the addressed resource was created with another definition of this element";
            return Err(Refusal::attribute(generic::SPECIALIZATION, why));
        }
        let is_other_record =
            after.resource_type != changes.resource_type && !after.resource_type.is_container();
        if is_other_record || after.resource_type == ResourceType::MgmtCmd {
            let why = "this resource represents a physical device and can be changed only through ETSI M2M";
            return Err(Refusal::new(StatusCode::NotImplemented, why));
        }
        if after.resource_type == ResourceType::Subscription && after.get(extra::TARGETS).is_none() {
            let is_shared = |name: &str| ["expirationTime", "searchStrings", extra::TYPE].contains(&name);
            if let Some((name, _)) = changes.attributes.iter().find(|(name, _)| !is_shared(name)) {
                return Err(Refusal::attribute(
                    name,
                    "only et and lbl of an ETSI M2M subscription can be changed",
                ));
            }
        }
        if after.resource_type == ResourceType::Scl && after.get(extra::TYPE).is_none() {
            let why = "this SCL has registered through ETSI M2M, and can be changed only there";
            return Err(Refusal::new(StatusCode::NotImplemented, why));
        }
        changes.resource_type = after.resource_type;
        changes
            .attributes
            .retain(|(name, _)| ![extra::TYPE, extra::DEFINITION, generic::ELEMENT].contains(name));
        for (name, value) in &mut changes.attributes {
            let Some(def) = after.resource_type.attribute(name) else { continue };
            let settled = match (*name, std::mem::replace(value, Value::Empty)) {
                ("expirationTime", Value::Datetime(at)) => self.expiration(Some(at))?.map(Value::Datetime),
                ("expirationTime", _) => self.expiration(None)?.map(Value::Datetime),
                (_, Value::Empty) => assigned::default(self.policy, def),
                (name, sent) => Some(assigned::within_policy(self.scl, self.policy, name, sent)),
            };
            *value = settled.unwrap_or(Value::Empty);
        }
        if changes.get("members").is_some() {
            changes.set("memberTypeValidated", Value::Bool(true));
        }
        generic::patch(&mut after, &changes);
        rules::check(self.scl, self.policy, &after)?;
        self.check_named_size(&after)?;
        if changes.get("nct").is_some() || changes.get(extra::EVENTS).is_some() {
            check_content_type(&after)?;
        }
        self.check_events(&after, path)?;
        Ok(Operation::Patch { path: path.clone(), changes })
    }

    /// Rejects a subscription to events that its parent cannot have, or with attributes that do not apply to them.
    fn check_events(&self, subscription: &Representation, path: &Path) -> Result<(), Refusal> {
        let asks_for = |net| event::asks_for_number(subscription, net);
        let watched = self.stored.watched.as_ref();
        let has_other_approver = || {
            watched.and_then(|own| own.text(monitor::APPROVER)).is_some_and(|name| Some(name) != path.name())
        };
        let policy = ["exc", "bn", "rl", "pn", "ln", "nec", extra::EARLIER_EVENTS, "nse"]
            .into_iter()
            .find(|name| subscription.get(name).is_some());
        let why = if asks_for(series::EVENT) && !watched.is_some_and(series::is_series) {
            "8 (missing data) applies only to a timeSeries".to_owned()
        } else if asks_for(monitor::EMPTY_READ)
            && watched.and_then(generic::type_number) != Some(number::CONTAINER)
        {
            "5 applies only to a container".to_owned()
        } else if monitor::watches_requests(subscription) && path.segments().len() <= 2 {
            return Err(Refusal::new(
                StatusCode::NotImplemented,
                "enc: om and net 7 are not implemented for CSEBase",
            ));
        } else if !asks_for(monitor::APPROVAL) {
            return Ok(());
        } else if let Some(name) = policy {
            format!("7 cannot be used with {name}")
        } else if extra::references(subscription, extra::TARGETS).len() != 1 {
            "7 needs exactly one target in nu".to_owned()
        } else if has_other_approver() {
            "the resource already has a subscription with 7".to_owned()
        } else {
            return Ok(());
        };
        Err(Refusal::attribute("net", why))
    }

    /// Rejects `psn` in a new subscription to a resource that has no instances to report.
    fn check_earlier_events(&self, subscription: &Representation) -> Result<(), Refusal> {
        let has_instances = |watched: &Representation| {
            let is_plain = watched.resource_type.is_container() && !generic::is_onem2m_only(watched);
            let marks = [generic::HAS_INSTANCES, extra::KEEPS_HISTORY];
            (is_plain || marks.iter().any(|name| watched.get(name).is_some()))
                && !extra::is_set(watched, extra::HIDES_INSTANCES)
        };
        if subscription.get(extra::EARLIER_EVENTS).is_none()
            || self.stored.watched.as_ref().is_some_and(has_instances)
        {
            return Ok(());
        }
        Err(Refusal::new(
            StatusCode::NotImplemented,
            "psn: is implemented only for a resource with readable instances",
        ))
    }

    /// Limits the named attributes of a resource like the content of an instance.
    fn check_named_size(&self, resource: &Representation) -> Result<(), Refusal> {
        let size = generic::content_size(resource) as u64;
        let max = self.policy.content_bytes_max;
        if max > 0 && size > max {
            let why = format_args!("the attributes have {size} bytes, but this CSE allows at most {max}");
            return Err(Refusal::attribute("cs", why));
        }
        Ok(())
    }

    /// Adds the values that the server derives to a CREATE: an instance's state tag, a resource's owner, and a group's
    /// memberTypeValidated. Rejects an instance that has already expired, a change to the copy of another CSE, and the
    /// deletion of a device's software or capability.
    pub(super) fn complete(&self, operation: &mut Operation, entity: &Entity) -> Result<(), Refusal> {
        match operation {
            Operation::CreateInstance { representation, .. } => {
                if representation.datetime(extra::EXPIRY).is_some_and(|at| at <= self.at) {
                    return Err(Refusal::attribute(extra::EXPIRY, "must be in the future"));
                }
                representation.remove(generic::PARENTS);
                self.check_named_size(representation)?;
                if self.stored.updates > 0 {
                    let updates = i64::try_from(self.stored.updates).unwrap_or(i64::MAX);
                    representation.set(extra::STATE_TAG, Value::Long(updates));
                }
            }
            Operation::Create { path, representation, .. } => {
                representation.remove(generic::PARENTS);
                self.check_named_size(representation)?;
                self.check_events(representation, path)?;
                self.check_earlier_events(representation)?;
                if series::is_series(representation) {
                    series::check(representation)?;
                }
                if entity.0 != self.scl.base && entity.0 != self.scl.address(&path.subtree().path()) {
                    representation.set(extra::OWNER, Value::Text(entity.0.clone()));
                }
                // The edge has validated each member.
                if representation.resource_type == ResourceType::Group {
                    representation.set("memberTypeValidated", Value::Bool(true));
                }
            }
            Operation::Delete { .. }
                if self
                    .stored
                    .representation
                    .as_ref()
                    .is_some_and(|own| device::is_list_entry(own.resource_type)) =>
            {
                let why = "the device would keep this object; send dis to a capability, or run the command changeSoftware";
                return Err(Refusal::new(StatusCode::NotImplemented, why));
            }
            Operation::Patch { .. } if entity.0 != self.scl.base => {
                let copy =
                    self.stored.representation.as_ref().filter(|own| own.get(copies::ORIGINAL).is_some());
                if copy.is_some_and(|copy| copy.text(extra::OWNER) != Some(&entity.0)) {
                    let why = "only the CSE of the original may change an announced resource; update the address in lnk";
                    return Err(Refusal::new(StatusCode::Forbidden, why));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Rejects an ETSI M2M UPDATE that replaces oneM2M policies along with other attributes, because the
    /// selfPermissions of those policies govern their replacement.
    pub(super) fn keep_policies(&self, sent: &Representation, entity: &Entity) -> Result<(), Refusal> {
        let governed =
            self.stored.representation.as_ref().filter(|stored| stored.get(extra::POLICIES).is_some());
        match governed {
            Some(stored)
                if entity.0 != self.scl.base && stored.get("accessRightID") != sent.get("accessRightID") =>
            {
                Err(Refusal::attribute(
                    "accessRightID",
                    "was set through oneM2M; change it with a partial UPDATE of this attribute",
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Rejects a subscription that asks for modified attributes in events that have none. Legacy clients send that
/// combination, and get all attributes.
fn check_content_type(subscription: &Representation) -> Result<(), Refusal> {
    if (subscription.long("nct") == Some(5)) != event::asks_for_number(subscription, series::EVENT) {
        return Err(Refusal::attribute("nct", "5 (missing data) and net 8 can only be used together"));
    }
    let is_of_updates = [EventKind::Updated.number(), monitor::APPROVAL]
        .iter()
        .any(|net| subscription.long(extra::EVENTS) == Some(1 << net));
    if subscription.long("nct") == Some(2) && !is_of_updates && !extra::is_set(subscription, extra::IS_OLD) {
        return Err(Refusal::attribute(
            "nct",
            "2 (modified attributes) can only be used with net 1 (update)",
        ));
    }
    Ok(())
}
