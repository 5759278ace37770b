//! Steps 7 to 9 of docs/standard/procedures.md 1.2: checks conditions, syntax and modes, and turns an authorized write
//! into a `Command`.
//!
//! Names, times and defaults are decided here. Rules that the tables can express (the modes of attributes in each
//! primitive) come from the tables; the other type-specific rules are in `rules`.

mod aggregation;
mod announce;
mod assigned;
mod body;
mod contact;
mod execute;
mod name;
mod notify_content;
mod onem2m;
mod quota;
mod registration;
mod rules;

use crate::{
    Body, Command, Method, Operation, Path, Refusal, Representation, RequestId, RequestPrimitive,
    ResourceType, Scl, StatusCode, Timestamp, TreeView, Value,
    admit::{self, Admission, Target},
    aggregation::is_aggregation,
    channel,
    command::QueueLimits,
    conditions, forwarded,
    group::{self, VerifiedMembers},
    holds::{self, Place},
    key::Key,
    onem2m::{address, options, series},
    outbox,
    partial::{self, Edit},
    primitive::Conditions,
    readings::{NewReadings, ReadingsRequest},
    represent,
    restored::NameEpoch,
    tables::{AttributeDef, Mode},
    tree::Tree,
};

pub use aggregation::{aggregation, for_members};
pub use announce::announcement;
pub use contact::contact;
pub use notify_content::carries_instances;
pub use registration::{link_is_own, names_itself, registration};
pub use rules::message;
use std::sync::Arc;

/// Limits set by the operator; times in milliseconds, 0 = unlimited.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs)]
pub struct Policy {
    pub expiration_default_ms: i64,
    pub expiration_min_ms: i64,
    pub expiration_max_ms: i64,
    pub content_bytes_max: u64,
    pub instances_default: i64,
    /// Upper limits for maxNrOfInstances and maxByteSize of a container.
    pub instances_max: i64,
    pub container_bytes_max: i64,
    pub subscriptions_per_resource_max: u32,
    /// Named resources in one subtree; contentInstances are limited by their container.
    pub resources_per_subtree_max: u64,
    pub search_strings_max: u32,
    pub search_string_bytes_max: u32,
    pub members_per_group_max: u32,
    pub m2m_pocs_per_scl_max: u32,
    /// Entries of any other list in a representation.
    pub list_entries_max: u32,
    /// Announce a new resource to all registered SCLs if its application specifies no announcement targets.
    pub announce_all: bool,
    pub channel: QueueLimits,
    /// Limits of an aggregation's queue.
    pub aggregation: QueueLimits,
    pub aggregations_per_group_max: u32,
    /// Scheme and authority at which others reach this SCL. Default: `http://` and its first authority.
    pub public_uri: Option<Arc<str>>,
    /// Random number for generated names; the leader generates it, and the log carries the resulting name.
    pub name_seed: u64,
}

/// Creates the log command for an authorized CREATE, UPDATE or DELETE, or returns the rejection.
#[allow(clippy::type_complexity)]
pub fn command<V: TreeView>(
    view: &V,
    scl: &Scl,
    policy: &Policy,
    at: Timestamp,
    id: RequestId,
    request: RequestPrimitive,
    admission: &Admission,
) -> Result<Result<Command, Refusal>, V::Error> {
    group_command(view, scl, policy, at, id, request, admission, None)
}

/// Creates the log command for a write to a group whose members were checked.
#[allow(clippy::type_complexity, clippy::too_many_arguments)]
pub fn group_command<V: TreeView>(
    view: &V,
    scl: &Scl,
    policy: &Policy,
    at: Timestamp,
    id: RequestId,
    request: RequestPrimitive,
    admission: &Admission,
    verified: Option<&VerifiedMembers>,
) -> Result<Result<Command, Refusal>, V::Error> {
    let tree = Tree::new(view, scl);
    let mut stored = TargetState::read(&tree, request.method, &admission.target)?;
    stored.read_around(&tree, policy, &request, &admission.target)?;
    if let (Some(_), Target::Resource { path, .. }) = (&request.onem2m, &admission.target) {
        stored.watched = onem2m::watched(&tree, path)?;
    }
    let entity = request.requesting_entity.clone();
    let write = Write { scl, policy, at, stored, verified };
    let hops = request.hops;
    let onem2m_filter = request.onem2m.as_deref().map(options::conditions);
    let mut operation = write.operation(request, &admission.target);
    if let Some(filter) = onem2m_filter {
        operation = operation.and_then(|mut operation| {
            onem2m::add_conditions(&mut operation, &filter);
            write.complete(&mut operation, &entity).map(|()| operation)
        });
    }
    Ok(operation.map(|operation| Command { id, at, entity, operation, hops, trace: None }))
}

/// The stored state at the target that the checks need.
#[derive(Default)]
struct TargetState {
    /// The target's eTag and lastModifiedTime.
    etag: String,
    last_modified: Option<Timestamp>,
    /// The addressed resource; for contentInstances the container.
    representation: Option<Representation>,
    /// The type of the target's parent.
    parent: Option<ResourceType>,
    /// Number of subscriptions on the resource that a subscriptions collection belongs to.
    subscriptions: u32,
    /// For a CREATE or EXECUTE: number of resources in the subtree.
    resources: u64,
    /// For a CREATE in m2mPocs: number of existing m2mPocs, if the policy limits it.
    m2m_pocs: usize,
    /// For contentInstances: number of updates to the container.
    updates: u64,
    /// For a oneM2M write to a subscription or its collection: the subscribed-to resource.
    watched: Option<Representation>,
}

impl TargetState {
    fn read<V: TreeView>(
        tree: &Tree<'_, V>,
        method: Method,
        target: &Target,
    ) -> Result<TargetState, V::Error> {
        let mut stored = TargetState::default();
        match target {
            Target::Instance { container, sequence, .. } => {
                if let Some(instance) = tree.instance(container, *sequence)? {
                    stored.etag = represent::instance_etag(&instance);
                    stored.last_modified = Some(instance.last_modified_time);
                }
            }
            Target::Resource { path, resource_type: ResourceType::ContentInstances } => {
                let Some(container) = path.parent() else { return Ok(stored) };
                // A CREATE evaluates no conditions, so it needs no eTag or time.
                if method != Method::Create
                    && let Some(state) = tree.instances(&container)?
                {
                    stored.etag = represent::instances_etag(&state);
                    stored.last_modified = Some(state.last_modified_time);
                }
                let container = tree.resource(&container)?;
                stored.updates = container
                    .as_ref()
                    .map_or(0, |container| NameEpoch::counter(container.version).saturating_sub(1));
                stored.representation = container.map(|container| container.representation);
                stored.parent = stored.representation.as_ref().map(|container| container.resource_type);
            }
            Target::Readings { container } => {
                stored.representation = tree.resource(container)?.map(|container| container.representation);
                stored.parent = stored.representation.as_ref().map(|container| container.resource_type);
            }
            Target::Contact { .. } | Target::Poll { .. } | Target::Answer { .. } => {}
            Target::Resource { path, .. } | Target::Attribute { path, .. } => {
                if let Some(resource) = tree.resource(path)? {
                    stored.etag = represent::etag(&resource);
                    stored.last_modified = resource.representation.datetime("lastModifiedTime");
                    stored.representation = Some(resource.representation);
                }
                if let Some(parent) = path.parent() {
                    stored.parent = admit::stored_type(tree, &parent)?;
                    stored.subscriptions = subscriptions(tree, &parent, stored.parent)?;
                }
            }
            Target::MembersContent { .. } | Target::Apoc { .. } | Target::Retarget { .. } => {}
        }
        Ok(stored)
    }

    /// Reads the counts that the quotas need: the resources in the target's subtree, and the m2mPocs of its scl.
    fn read_around<V: TreeView>(
        &mut self,
        tree: &Tree<'_, V>,
        policy: &Policy,
        request: &RequestPrimitive,
        target: &Target,
    ) -> Result<(), V::Error> {
        let (Target::Resource { path, .. } | Target::Attribute { path, .. }) = target else { return Ok(()) };
        // A new member of a root collection starts a subtree of its own, and a container limits its instances itself.
        let counts = path.root_collection().is_none()
            && !matches!(target, Target::Resource { resource_type: ResourceType::ContentInstances, .. });
        if counts && matches!(request.method, Method::Create | Method::Execute) {
            self.resources = tree.pointer(&Key::resources(&path.subtree()))?.unwrap_or(0);
        }
        let in_pocs = matches!(target, Target::Resource { resource_type: ResourceType::M2mPocs, .. });
        if in_pocs && request.method == Method::Create && policy.m2m_pocs_per_scl_max > 0 {
            self.m2m_pocs = tree.children(path)?.len();
        }
        Ok(())
    }
}

fn subscriptions<V: TreeView>(
    tree: &Tree<'_, V>,
    watched: &Path,
    watched_type: Option<ResourceType>,
) -> Result<u32, V::Error> {
    if watched_type == Some(ResourceType::ContentInstances) {
        let Some(container) = watched.parent() else { return Ok(0) };
        return Ok(tree.instances(&container)?.map_or(0, |state| state.subscriptions));
    }
    Ok(tree.resource(watched)?.map_or(0, |resource| resource.subscriptions))
}

/// A write that is being validated.
struct Write<'a> {
    scl: &'a Scl,
    policy: &'a Policy,
    at: Timestamp,
    stored: TargetState,
    /// The validated members of a group.
    verified: Option<&'a VerifiedMembers>,
}

impl Write<'_> {
    fn operation(&self, request: RequestPrimitive, target: &Target) -> Result<Operation, Refusal> {
        if request.hops > outbox::HOPS_MAX {
            let why = "notification loop: the contact leads back to the subscribed-to resource";
            return Err(Refusal::new(StatusCode::Forbidden, why));
        }
        // A CREATE has no existing resource to compare conditions with; `apply` returns CONFLICT if there is one.
        if request.method != Method::Create {
            conditions::for_write(&request.conditions, &self.stored.etag, self.stored.last_modified)?;
        }
        self.check_approval(&request, target)?;
        match (request.method, target) {
            // A POST of a notification is a NOTIFY, even if it was parsed as a CREATE.
            (
                Method::Notify | Method::Create,
                Target::Resource { path, resource_type: ResourceType::ContentInstances },
            ) if request.method == Method::Notify || matches!(request.body, Body::Message(_)) => {
                self.store_notify(path, request.body)
            }
            (Method::Create, Target::Resource { path, resource_type }) => {
                self.create(path, *resource_type, request)
            }
            (Method::Create, Target::Readings { container }) => self.store_readings(container, request),
            // The leader converts a DELETE that describes its readings to a CREATE.
            (Method::Delete, Target::Readings { .. }) => Err(Refusal::attribute(
                "readings",
                "can be deleted only over HTTP, through an edge of release 0.4.0 or later",
            )),
            (Method::Update, Target::Resource { path, .. }) if request.onem2m.is_some() => {
                self.patch(path, request.body)
            }
            (Method::Update, Target::Resource { path, resource_type }) => {
                let representation = body::resource(request.body, *resource_type)?;
                self.keep_policies(&representation, &request.requesting_entity)?;
                self.update(path, representation, request.conditions)
            }
            (Method::Update, Target::Attribute { path, resource_type, attribute, rest })
                if rest.is_empty() =>
            {
                let value = body::attribute(request.body, writable(*resource_type, attribute)?)?;
                self.update_attribute(path, attribute, value, request.conditions)
            }
            (Method::Delete, Target::Attribute { path, resource_type, attribute, rest })
                if rest.is_empty() =>
            {
                self.remove_attribute(path, writable(*resource_type, attribute)?, request.conditions)
            }
            (
                Method::Create | Method::Update | Method::Delete,
                Target::Attribute { path, resource_type, attribute, rest },
            ) => {
                let def = writable(*resource_type, attribute)?;
                let edit = self.edit(request.method, request.body, def, rest)?;
                if let (ResourceType::Group, "members", Edit::Add(Value::Text(member))) =
                    (*resource_type, *attribute, &edit)
                {
                    return self.add_member(path, member, request.conditions);
                }
                self.edit_attribute(path, def, rest.clone(), edit, request.conditions)
            }
            (Method::Delete, Target::Resource { path, .. }) => {
                Ok(Operation::Delete { path: path.clone(), conditions: request.conditions })
            }
            (Method::Delete, Target::Instance { .. }) => {
                Ok(Operation::Delete { path: request.target, conditions: request.conditions })
            }
            (Method::Notify | Method::Create | Method::Execute, Target::Contact { channel }) => {
                // Only the SCL itself may queue requests in a channel, because others could forge their
                // requestingEntity.
                let takes_requests =
                    channel::carries_requests(channel) && request.requesting_entity.0 == self.scl.base;
                let message = body::notification(request.body, takes_requests)?;
                let limits =
                    if is_aggregation(channel) { self.policy.aggregation } else { self.policy.channel };
                Ok(Operation::Enqueue { channel: channel.clone(), message, limits })
            }
            (Method::Execute, target) => self.execute(request.body, target),
            (Method::Retrieve, _) => {
                Err(Refusal::new(StatusCode::BadRequest, "RETRIEVE is not a write method"))
            }
            // `admit` rejects all other combinations.
            _ => Err(Refusal::new(StatusCode::MethodNotAllowed, "no such method on this resource")),
        }
    }

    /// Stores the instances of a notification.
    fn store_notify(&self, collection: &Path, body: Body) -> Result<Operation, Refusal> {
        let mut instances = notify_content::instances_to_store(collection, body)?;
        // The sender adds a searchString with the times of an instance's readings, which is not stored.
        let max = self.policy.search_strings_max;
        let policy =
            Policy { search_strings_max: max.saturating_add(u32::from(max > 0)), ..self.policy.clone() };
        for instance in &mut instances {
            let readings_type = forwarded::take_readings_type(instance);
            rules::content(&policy, self.stored.representation.as_ref(), instance)?;
            if let Some(readings_type) = readings_type {
                forwarded::mark_readings_type(instance, readings_type);
            }
        }
        let container = collection.parent().unwrap_or_default();
        Ok(Operation::StoreNotify { container, instances })
    }

    /// Stores readings as a contentInstance, with deduplication.
    fn store_readings(&self, container: &Path, request: RequestPrimitive) -> Result<Operation, Refusal> {
        if !matches!(request.readings, Some(ReadingsRequest::Store { .. })) {
            // The edge does not support readings, and would lose their times.
            return Err(Refusal::not_found());
        }
        let collection = container.child("contentInstances");
        let mut operation = self.create(&collection, ResourceType::ContentInstances, request)?;
        if let Operation::CreateInstance { readings: Some(readings), .. } = &mut operation {
            readings.once = true;
        }
        Ok(operation)
    }

    fn create(
        &self,
        collection: &Path,
        collection_type: ResourceType,
        mut request: RequestPrimitive,
    ) -> Result<Operation, Refusal> {
        let body = std::mem::replace(&mut request.body, Body::None);
        let mut representation = match collection_type {
            ResourceType::ContentInstances => body::instance(body)?,
            _ => body::child(body)?,
        };
        let resource_type = representation.resource_type;
        let segment = collection.name().unwrap_or_default();
        let place = Place { above: self.stored.parent, holder: collection_type, segment };
        holds::holds(place, resource_type)?;
        assigned::before_create(&mut representation);
        modes(&representation, |attribute| attribute.create)?;

        let id = resource_type.id_attribute().and_then(|id| representation.remove(id.field.name));
        let id = match id {
            Some(Value::Text(name)) if request.onem2m.is_some() => {
                Some(Value::Text(address::id_of(segment, &name)))
            }
            id => id,
        };
        let id = name::chosen_name(id, collection, collection_type, resource_type)?;
        if resource_type == ResourceType::ContentInstance {
            rules::entries(&representation)?;
            rules::media_type(&mut representation)?;
            let readings = match request.readings {
                Some(ReadingsRequest::Store { span, once, is_retained }) if span.is_some() || is_retained => {
                    Some(NewReadings { span, once, is_retained })
                }
                _ => None,
            };
            let container = self.stored.representation.as_ref();
            if request.onem2m.is_none() && container.is_some_and(series::is_series) {
                series::adopt(&mut representation, readings.and_then(|readings| readings.span))?;
            }
            rules::content(self.policy, container, &mut representation)?;
            return Ok(Operation::CreateInstance {
                container: collection.parent().unwrap_or_default(),
                id,
                representation,
                readings,
            });
        }

        let name = id.unwrap_or_else(|| self.generated_name());
        let path = collection.child(name);
        name::check_depth(&path, resource_type)?;
        self.check_quotas(resource_type)?;
        for name in ["creationTime", "lastModifiedTime"] {
            if let Some(attribute) = resource_type.attribute(name) {
                representation.set(attribute.field.name, Value::Datetime(self.at));
            }
        }
        self.settle(&mut representation, |attribute| attribute.create)?;
        if resource_type == ResourceType::Group {
            group::assign(&mut representation, self.verified);
        }
        rules::check(self.scl, self.policy, &representation)?;
        rules::criteria(self.stored.parent, &representation)?;
        if resource_type == ResourceType::Subscription && request.onem2m.is_none() {
            rules::check_no_loop(self.scl, collection, &representation)?;
        }
        assigned::at_create(self.scl, self.policy, &path, &request, &mut representation);
        Ok(Operation::Create { path, representation, notify_media: request.notify_media })
    }

    /// Checks the quotas that depend on the existing resources.
    fn check_quotas(&self, resource_type: ResourceType) -> Result<(), Refusal> {
        quota::resources(self.policy, self.stored.resources)?;
        match resource_type {
            ResourceType::Subscription => quota::subscriptions(self.policy, self.stored.subscriptions),
            ResourceType::M2mPoc => quota::m2m_pocs(self.policy, self.stored.m2m_pocs),
            _ => Ok(()),
        }
    }

    fn generated_name(&self) -> String {
        format!("{:016x}", self.policy.name_seed)
    }

    fn update(
        &self,
        path: &Path,
        mut representation: Representation,
        conditions: Conditions,
    ) -> Result<Operation, Refusal> {
        modes(&representation, |attribute| attribute.update)?;
        self.settle(&mut representation, |attribute| attribute.update)?;
        if representation.resource_type == ResourceType::Group {
            group::assign(&mut representation, self.verified);
        }
        rules::check(self.scl, self.policy, &representation)?;
        Ok(Operation::Update { path: path.clone(), representation, conditions })
    }

    fn update_attribute(
        &self,
        path: &Path,
        attribute: &'static str,
        value: Value,
        conditions: Conditions,
    ) -> Result<Operation, Refusal> {
        let value = match value {
            Value::Datetime(wanted) if attribute == "expirationTime" => {
                Value::Datetime(self.expiration(Some(wanted))?.unwrap_or(wanted))
            }
            other => assigned::within_policy(self.scl, self.policy, attribute, other),
        };
        if attribute == "members"
            && let Some(verified) = self.verified
        {
            let max = self.stored.representation.as_ref().and_then(|group| group.long("maxNrOfMembers"));
            group::check_count(verified.members.len(), max)?;
            return Ok(Operation::UpdateMembers {
                group: path.clone(),
                verified: verified.clone(),
                conditions,
            });
        }
        if let Some(mut after) = self.stored.representation.clone() {
            after.set(attribute, value.clone());
            rules::check(self.scl, self.policy, &after)?;
        }
        Ok(Operation::UpdateAttribute { path: path.clone(), attribute, value, conditions })
    }

    /// Returns the edit requested below an attribute. An entry without an id gets one, so that it can be addressed.
    fn edit(
        &self,
        method: Method,
        body: Body,
        def: &'static AttributeDef,
        at: &[String],
    ) -> Result<Edit, Refusal> {
        if method == Method::Delete {
            return Ok(Edit::Remove);
        }
        let field = partial::field_at(&def.field, at).ok_or_else(Refusal::not_found)?;
        if method == Method::Update {
            let mut value = body::element(body, field)?;
            let is_entry = at.split_last().is_some_and(|(_, above)| {
                partial::field_at(&def.field, above).is_some_and(|above| partial::entry(above).is_some())
            });
            if let (true, Some(name)) = (is_entry, at.last()) {
                body::keep_name(&mut value, field, name)?;
            }
            return Ok(Edit::Put(value));
        }
        let Some(entry) = partial::entry(field) else {
            return Err(Refusal::attribute(field.name, "is not a list, so no entry can be added"));
        };
        let mut value = body::element(body, entry)?;
        if partial::entry_name(&value).is_none() {
            body::keep_name(&mut value, entry, &format!("{:016x}", self.policy.name_seed))?;
        }
        Ok(Edit::Add(value))
    }

    /// Tries the edit on the current state to validate it; `apply` repeats it on the state at apply time.
    fn edit_attribute(
        &self,
        path: &Path,
        def: &'static AttributeDef,
        at: Vec<String>,
        edit: Edit,
        conditions: Conditions,
    ) -> Result<Operation, Refusal> {
        let attribute = def.field.name;
        let mut after = self.stored.representation.clone().ok_or_else(Refusal::not_found)?;
        match partial::edited(def, after.get(attribute), &at, &edit)? {
            Some(value) => after.set(attribute, value),
            None => drop(after.remove(attribute)),
        }
        rules::check(self.scl, self.policy, &after)?;
        Ok(Operation::EditAttribute { path: path.clone(), attribute, at, edit, conditions })
    }

    /// Adds a member to a group, under the same rules as for members of a new group (docs/standard/procedures.md 9.1).
    fn add_member(&self, group: &Path, member: &str, conditions: Conditions) -> Result<Operation, Refusal> {
        let mut after = self.stored.representation.clone().ok_or_else(Refusal::not_found)?;
        let mut added = group::distinct(self.scl, Some(group), &[member.to_owned()])?;
        let mut member_type = None;
        let mut validated = false;
        if let Some(verified) = self.verified {
            added.clone_from(&verified.members);
            member_type.clone_from(&verified.member_type);
            validated = verified.validated;
        }
        let Some(member) = added.pop() else {
            let why = format_args!("{member} does not exist or is of another type");
            return Err(Refusal::attribute("members", why));
        };
        group::add(self.scl, &mut after, &member)?;
        rules::check(self.scl, self.policy, &after)?;
        Ok(Operation::AddMember { group: group.clone(), member, member_type, validated, conditions })
    }

    /// Handles DELETE of an attribute like an UPDATE that omits it (docs/standard/sources.md D-12): the attribute is
    /// removed or reset.
    fn remove_attribute(
        &self,
        path: &Path,
        def: &'static AttributeDef,
        conditions: Conditions,
    ) -> Result<Operation, Refusal> {
        let attribute = def.field.name;
        let stored = self.stored.representation.as_ref().ok_or_else(Refusal::not_found)?;
        partial::edited(def, stored.get(attribute), &[], &Edit::Remove)?;
        let reset = match attribute {
            "expirationTime" => self.expiration(None)?.map(Value::Datetime),
            _ => assigned::default(self.policy, def),
        };
        match reset {
            Some(value) => self.update_attribute(path, attribute, value, conditions),
            None => self.edit_attribute(path, def, Vec::new(), Edit::Remove, conditions),
        }
    }

    /// Negotiates expirationTime, applies the policy's limits, and sets the defaults of missing attributes.
    fn settle(
        &self,
        representation: &mut Representation,
        mode: fn(&AttributeDef) -> Mode,
    ) -> Result<(), Refusal> {
        for attribute in representation.resource_type.def().attributes {
            if !matches!(mode(attribute), Mode::Optional | Mode::Mandatory | Mode::MandatoryIfAssigned) {
                continue;
            }
            let name = attribute.field.name;
            let value = if name == "expirationTime" {
                // If expirationTime is mandatory in responses, the latest possible timestamp means "unlimited".
                let unlimited = (attribute.response == Mode::Mandatory).then_some(Timestamp::LAST);
                let expiration = self.expiration(representation.datetime(name))?;
                expiration.or(unlimited).map(Value::Datetime)
            } else if let Some(value) = representation.remove(name) {
                Some(assigned::within_policy(self.scl, self.policy, name, value))
            } else {
                assigned::default(self.policy, attribute)
            };
            if let Some(value) = value {
                representation.set(name, value);
            }
        }
        Ok(())
    }

    /// Negotiates an expirationTime (docs/standard/procedures.md 1.7). `None`: unlimited.
    fn expiration(&self, requested: Option<Timestamp>) -> Result<Option<Timestamp>, Refusal> {
        let policy = self.policy;
        let after = |span: i64| Timestamp(self.at.0.saturating_add(span));
        let default = (policy.expiration_default_ms > 0).then(|| after(policy.expiration_default_ms));
        let latest = (policy.expiration_max_ms > 0).then(|| after(policy.expiration_max_ms));
        let requested = match requested {
            Some(wanted) if wanted <= self.at => {
                return Err(Refusal::attribute("expirationTime", "must be in the future"));
            }
            Some(wanted) => Some(wanted.max(after(policy.expiration_min_ms.max(0)))),
            None => default,
        };
        Ok(match (requested, latest) {
            (Some(wanted), Some(latest)) => Some(wanted.min(latest)),
            (wanted, latest) => wanted.or(latest),
        })
    }
}

/// Returns an attribute that an UPDATE may change.
fn writable(resource_type: ResourceType, attribute: &str) -> Result<&'static AttributeDef, Refusal> {
    let def = resource_type.attribute(attribute).ok_or_else(Refusal::not_found)?;
    match def.update {
        Mode::NotPermitted | Mode::NotApplicable => Err(Refusal::attribute(attribute, "cannot be updated")),
        _ => Ok(def),
    }
}

/// Checks that mandatory attributes are present and that those not permitted are absent.
fn modes(representation: &Representation, mode: fn(&AttributeDef) -> Mode) -> Result<(), Refusal> {
    for attribute in representation.resource_type.def().attributes {
        let name = attribute.field.name;
        match (mode(attribute), representation.get(name)) {
            (Mode::Mandatory, None) => return Err(Refusal::attribute(name, "is missing")),
            (Mode::NotPermitted | Mode::NotApplicable, Some(_)) => {
                return Err(Refusal::attribute(name, "is not permitted here"));
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
