//! The context of a command: the tree including the changes so far, and the methods that change it.

use super::{Change, Effect, Journal, staged::WriteSet};
use crate::{
    Command, Entity, Path, Refusal, Representation, ResponsePrimitive, Scl, StatusCode, Timestamp, Trace,
    TreeView, Value,
    binding::{self, BoundTarget},
    index,
    key::Key,
    late,
    onem2m::{extra, id, series},
    primitive::Body,
    reason::Reason,
    record::{Instance, InstancesState, Record, Resource, instance_sequence},
    represent,
    tree::Tree,
};
use std::collections::BTreeSet;

/// The context of one command.
pub(super) struct CommandContext<'a, V> {
    pub(super) scl: &'a Scl,
    /// The entry's time.
    pub(super) at: Timestamp,
    /// The requestingEntity; `None` outside of a command.
    pub(super) entity: Option<&'a Entity>,
    /// Length of the notification chain that led to the command.
    pub(super) hops: u32,
    /// The trace context of the command.
    pub(super) trace: Option<Trace>,
    /// See [`Operation::NamingMembers`](crate::Operation::NamingMembers).
    pub(super) names_members: bool,
    /// The targets of the references that the command stores.
    pub(super) targets: &'a [BoundTarget],
    pub(super) staged: WriteSet<'a, V>,
    /// The command's part of the journal.
    pub(super) journal: Journal,
    /// The size of the large bodies that the command has copied into outbox entries.
    pub(super) copied_bytes: usize,
    /// The IDs of the shared bodies that the command has stored.
    pub(super) shared_bodies: Vec<u64>,
    effects: BTreeSet<Effect>,
}

/// A resource or collection that can have subscriptions.
pub(super) enum SubscriptionTarget {
    Resource(Resource),
    Instances { container: Path, state: InstancesState },
}

impl SubscriptionTarget {
    /// Returns the resource or collection at a path.
    pub(super) fn at<V: TreeView>(
        tree: &Tree<'_, V>,
        path: &Path,
    ) -> Result<Option<SubscriptionTarget>, V::Error> {
        if let Some(container) = instances_of(path)
            && let Some(state) = tree.instances(&container)?
        {
            return Ok(Some(SubscriptionTarget::Instances { container, state }));
        }
        Ok(tree.resource(path)?.map(SubscriptionTarget::Resource))
    }

    /// Returns the target's path.
    pub(super) fn path(&self) -> Path {
        match self {
            SubscriptionTarget::Resource(resource) => resource.path.clone(),
            SubscriptionTarget::Instances { container, .. } => container.child(INSTANCES),
        }
    }
}

/// The data needed to delete an instance; its content is not part of it.
pub(super) struct InstanceRemoval {
    sequence: u64,
    /// The id, if a client chose it.
    id: Option<String>,
    indexed: BTreeSet<Key>,
}

impl InstanceRemoval {
    pub(super) fn new(container: &Path, instance: &Instance) -> InstanceRemoval {
        InstanceRemoval {
            sequence: instance.sequence,
            id: instance_sequence(&instance.id).is_none().then(|| instance.id.clone()),
            indexed: index::of_instance(container, instance)
                .into_iter()
                .chain(late::entry(container, instance).map(|(key, _)| key))
                .chain(expiry(container, instance).map(|(at, path)| Key::due(at, &path)))
                .collect(),
        }
    }
}

impl<'a, V: TreeView> CommandContext<'a, V> {
    pub(super) fn new(view: &'a V, scl: &'a Scl, at: Timestamp, journal: &Journal) -> CommandContext<'a, V> {
        CommandContext {
            scl,
            at,
            entity: None,
            hops: 0,
            trace: None,
            names_members: false,
            targets: &[],
            staged: WriteSet::new(view),
            journal: journal.next_part(),
            copied_bytes: 0,
            shared_bodies: Vec::new(),
            effects: BTreeSet::new(),
        }
    }

    pub(super) fn of_command(
        view: &'a V,
        scl: &'a Scl,
        at: Timestamp,
        command: &'a Command,
        journal: &Journal,
    ) -> CommandContext<'a, V> {
        CommandContext {
            entity: Some(&command.entity),
            hops: command.hops,
            trace: command.trace,
            ..CommandContext::new(view, scl, at, journal)
        }
    }

    /// Updates the bindings of a resource whose references may have changed.
    pub(super) fn bind(&self, resource: &mut Representation) {
        binding::refresh(self.scl, resource, self.targets, self.entity);
    }

    /// Returns the tree including the staged changes.
    pub(super) fn tree(&self) -> Tree<'_, WriteSet<'a, V>> {
        Tree::new(&self.staged, self.scl)
    }

    /// Returns the tree as it was before the command.
    pub(super) fn before(&self) -> Tree<'_, V> {
        Tree::new(self.staged.below(), self.scl)
    }

    pub(super) fn effect(&mut self, effect: Effect) {
        self.effects.insert(effect);
    }

    /// Writes a resource and updates its entries in the discovery index. Resources must be written only here.
    pub(super) fn put_resource(&mut self, resource: Resource) -> Result<(), V::Error> {
        if index::is_indexed(resource.representation.resource_type) {
            let before = self.tree().resource(&resource.path)?;
            self.reindex(before.as_ref().map(index::of_resource), index::of_resource(&resource));
            let due_before = before.and_then(|before| series::due(&before.representation));
            self.reschedule_detection(&resource.path, due_before, series::due(&resource.representation));
        }
        self.staged.put(Key::resource(&resource.path), Record::Resource(resource));
        Ok(())
    }

    /// Like [`Self::put_resource`], for a new scl whose link encodes its name.
    pub(super) fn put_device_scl(&mut self, scl: Resource) {
        self.reindex(None, index::of_device_scl(&scl));
        self.staged.put(Key::resource(&scl.path), Record::Resource(scl));
    }

    /// Deletes a resource with its index entries; `resource` must be the stored state.
    pub(super) fn delete_resource(&mut self, resource: &Resource) {
        self.reindex(Some(index::of_resource(resource)), BTreeSet::new());
        self.reschedule_detection(&resource.path, series::due(&resource.representation), None);
        self.staged.delete(Key::resource(&resource.path));
    }

    /// Moves the entry of a timeSeries in the expiry index.
    fn reschedule_detection(&mut self, series: &Path, before: Option<Timestamp>, after: Option<Timestamp>) {
        if before != after {
            self.reschedule_expiry(&series.child(DETECTION), before, after);
        }
    }

    /// Returns the oneM2M ID of the requestingEntity; `None` if no request has caused the change.
    pub(super) fn originator(&self) -> Option<String> {
        self.entity.map(|entity| id::originator(self.scl, &entity.0))
    }

    /// Writes a new instance with its index entries. Only instances that are late, have searchStrings or have their own
    /// expiration time have any.
    pub(super) fn put_instance(&mut self, container: &Path, instance: Instance) {
        if !instance.search_strings.is_empty() {
            self.reindex(None, index::of_instance(container, &instance));
        }
        if let Some((key, record)) = late::entry(container, &instance) {
            self.staged.put_new(key, record);
        }
        if let Some((at, path)) = expiry(container, &instance) {
            self.reschedule_expiry(&path, None, Some(at));
        }
        self.staged.put_new(Key::instance(container, instance.sequence), Record::Instance(instance));
    }

    /// Deletes an instance with its index entries and its id.
    pub(super) fn delete_instance(&mut self, container: &Path, instance: &InstanceRemoval) {
        for key in &instance.indexed {
            self.staged.delete(key.clone());
        }
        self.staged.delete(Key::instance(container, instance.sequence));
        if let Some(id) = &instance.id {
            self.staged.delete(Key::instance_id(container, id));
        }
    }

    fn reindex(&mut self, before: Option<BTreeSet<Key>>, after: BTreeSet<Key>) {
        let before = before.unwrap_or_default();
        for key in before.difference(&after) {
            self.staged.delete(key.clone());
        }
        for key in after.difference(&before) {
            self.staged.put(key.clone(), Record::Pointer(0));
        }
    }

    pub(super) fn put_instances(&mut self, container: &Path, state: InstancesState) {
        self.staged.put(Key::instances(container), Record::Instances(state));
    }

    /// Updates lastModifiedTime, if the type has it, and the version.
    pub(super) fn touch(&self, resource: &mut Resource) {
        set_time(&mut resource.representation, "lastModifiedTime", self.at);
        resource.version = self.journal.next_version(resource.version);
    }

    /// Moves an entry of the expiry index.
    pub(super) fn reschedule_expiry(
        &mut self,
        path: &Path,
        before: Option<Timestamp>,
        after: Option<Timestamp>,
    ) {
        if before == after {
            return;
        }
        if let Some(before) = before {
            self.staged.delete(Key::due(before, path));
        }
        if let Some(after) = after {
            self.staged.put(Key::due(after, path), Record::Due { path: path.clone() });
            self.effect(Effect::Due(after));
        }
    }

    /// Returns the resource or collection at a path that may have subscriptions.
    pub(super) fn subscription_target(&self, path: &Path) -> Result<Option<SubscriptionTarget>, V::Error> {
        SubscriptionTarget::at(&self.tree(), path)
    }

    /// Increments (`in_` is true) or decrements the subscription count of the subscribed-to resource, if that still
    /// exists.
    pub(super) fn count_subscription(&mut self, path: &Path, in_: bool) -> Result<(), V::Error> {
        let count = |n: u32| if in_ { n.saturating_add(1) } else { n.saturating_sub(1) };
        match self.subscription_target(path)? {
            Some(SubscriptionTarget::Resource(mut resource)) => {
                resource.subscriptions = count(resource.subscriptions);
                self.put_resource(resource)?;
            }
            Some(SubscriptionTarget::Instances { container, mut state }) => {
                state.subscriptions = count(state.subscriptions);
                self.put_instances(&container, state);
            }
            None => {}
        }
        Ok(())
    }

    /// Changes the number of named resources in the subtree of this path; at zero the record is removed.
    pub(super) fn count_resources(&mut self, path: &Path, more: i64) -> Result<(), V::Error> {
        let key = Key::resources(&path.subtree());
        match self.tree().pointer(&key)?.unwrap_or(0).saturating_add_signed(more) {
            0 => self.staged.delete(key),
            count => self.staged.put(key, Record::Pointer(count)),
        }
        Ok(())
    }

    /// Returns a response with the current representation of a resource; a collection is shown without its members.
    pub(super) fn response_with(&self, status: StatusCode, resource: &Resource) -> ResponsePrimitive {
        ResponsePrimitive {
            body: Body::Representation(represent::resource(self.scl, resource, Vec::new())),
            etag: Some(represent::etag(resource)),
            last_modified: resource.representation.datetime("lastModifiedTime"),
            ..ResponsePrimitive::status(status)
        }
    }

    /// Adds to the shard's journal, and returns the write set and the hints.
    pub(super) fn finish(self, journal: &mut Journal) -> (Vec<Change>, Vec<Effect>) {
        journal.extend(self.journal);
        (self.staged.into_changes(), self.effects.into_iter().collect())
    }

    /// Returns the number of keys changed so far.
    pub(super) fn change_count(&self) -> usize {
        self.staged.len()
    }
}

/// Returns the expiration time and the path of an instance, if it has its own oneM2M expiration time.
pub(super) fn expiry(container: &Path, instance: &Instance) -> Option<(Timestamp, Path)> {
    instance.extras.iter().find_map(|(name, value)| match value {
        Value::Datetime(at) if *name == extra::EXPIRY => {
            Some((*at, container.child(INSTANCES).child(instance.id.as_str())))
        }
        _ => None,
    })
}

/// Returns the container whose contentInstances this path addresses.
pub(super) fn instances_of(path: &Path) -> Option<Path> {
    (path.name() == Some(INSTANCES)).then(|| path.parent())?
}

/// Segment of a container's contentInstances.
pub(super) const INSTANCES: &str = "contentInstances";
/// Segment of the timer of a timeSeries in the expiry index. No resource has such a path.
pub(super) const DETECTION: &str = "missingData";
/// Segment of a mgmtCmd's execInstances.
pub(super) const EXEC_INSTANCES: &str = "execInstances";
/// Segment of a resource's subscriptions.
pub(super) const SUBSCRIPTIONS: &str = "subscriptions";

/// Sets a time attribute, if the type has it.
pub(super) fn set_time(representation: &mut Representation, name: &str, at: Timestamp) {
    if let Some(attribute) = representation.resource_type.attribute(name) {
        representation.set(attribute.field.name, Value::Datetime(at));
    }
}

/// Returns a STATUS_CONFLICT that names the id.
pub(super) fn conflict(name: &str) -> Refusal {
    Reason::NameInUse.with(format_args!("{name} is already in use"))
}
