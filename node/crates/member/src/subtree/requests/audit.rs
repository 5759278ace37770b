//! Joins an administrative change with its audit record, and an scl with its device record, in one log entry
//! (docs/decisions/0095).

use super::scl_removal::SclRemoval;
use crate::subtree::handle::Inner;
use banyan_model::{
    Body, Command, Method, Operation, Path, RequestId, RequestPrimitive, SubtreeRoot,
    internal::binding::BoundTarget, value::Element,
};
use banyan_proto::{convert, internal::binding::with_targets, release::LaterFeature, v1};
use banyan_registry::{campaign::elements, device, values};
use bytes::Bytes;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

/// Maximum number of a campaign's settings in its audit record.
const CAMPAIGN_SETTINGS_MAX: usize = 64;

/// The actors of the writes that a node is executing. A write passes through many steps on its way to the log, and keeps
/// its request id in all of them.
#[derive(Default)]
pub(crate) struct Actors {
    /// Each actor with the number of attempts of its request that are in progress.
    by_request: Mutex<HashMap<(u64, u64), (v1::Actor, usize)>>,
    /// Spares all other writes the lock.
    count: AtomicUsize,
}

/// Keeps the actor of a write until it is dropped.
pub(crate) struct ActorGuard {
    actors: Arc<Actors>,
    request: (u64, u64),
}

impl Actors {
    pub(crate) fn enter(self: &Arc<Self>, id: RequestId, actor: v1::Actor) -> ActorGuard {
        let request = (id.session, id.sequence);
        self.count.fetch_add(1, Ordering::SeqCst);
        self.by_request.lock().entry(request).or_insert((actor, 0)).1 += 1;
        ActorGuard { actors: Arc::clone(self), request }
    }

    fn find(&self, id: RequestId) -> Option<v1::Actor> {
        if self.count.load(Ordering::SeqCst) == 0 {
            return None;
        }
        self.by_request.lock().get(&(id.session, id.sequence)).map(|(actor, _)| actor.clone())
    }
}

impl Drop for ActorGuard {
    fn drop(&mut self) {
        let mut by_request = self.actors.by_request.lock();
        if let Some((_, attempts)) = by_request.get_mut(&self.request) {
            *attempts -= 1;
            if *attempts == 0 {
                by_request.remove(&self.request);
            }
        }
        self.actors.count.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Returns the audit record of a request, without its time.
pub(crate) fn record(actor: v1::Actor, request: &RequestPrimitive, address: String) -> v1::AuditRecord {
    let root = request.subtree().map(|subtree| subtree.path()).unwrap_or_default();
    let entity = &request.requesting_entity.0;
    let role = (*entity != actor.name).then(|| format!("as {entity}"));
    v1::AuditRecord {
        detail: role.into_iter().chain(campaign_settings(request)).collect::<Vec<_>>().join(", "),
        actor: Some(actor),
        action: format!("{:?}", request.method).to_lowercase(),
        target: address,
        devices: device::name_at(&root).map(str::to_owned).into_iter().collect(),
        id: rand::random(),
        ..v1::AuditRecord::default()
    }
}

/// Returns the settings of the campaign that a request starts or changes, without secrets.
fn campaign_settings(request: &RequestPrimitive) -> Vec<String> {
    let Body::Representation(resource) = &request.body else { return Vec::new() };
    let settings = resource.elements().iter().filter(|element| element.namespace == elements::NAMESPACE);
    let setting = |element: &Element| match element.name.as_str() {
        "argument" => {
            values::parse(&element.text).map(|argument| values::words(&[argument])).unwrap_or_default()
        }
        name => format!("{name} {}", element.text),
    };
    settings
        .take(CAMPAIGN_SETTINGS_MAX)
        .map(|element| values::printable(&values::without_url_secrets(&setting(element))))
        .collect()
}

/// What a write's log entry has besides its command.
pub(super) struct Companion(Option<v1::AuditRecord>);

impl Companion {
    /// Returns `None` for a write whose command is its whole entry.
    pub(super) fn of(
        shard: &Inner,
        subtree: &SubtreeRoot,
        id: RequestId,
        request: &RequestPrimitive,
    ) -> Option<Box<Companion>> {
        let actor = shard.actors.find(id);
        let changes_scls = matches!(subtree, SubtreeRoot::Named { collection: "scls", .. })
            && matches!(
                (request.method, request.target.segments().len()),
                (Method::Create, 0 | 1) | (Method::Delete, 2)
            );
        if actor.is_none() && !changes_scls || !shard.group.uses_later(LaterFeature::DeviceRegistry) {
            return None;
        }
        Some(Box::new(Companion(
            actor.map(|actor| record(actor, request, shard.scl.address(&request.target))),
        )))
    }

    /// Returns the companion of a change to an scl that the leader makes by itself.
    pub(super) fn without_actor(shard: &Inner) -> Option<Companion> {
        shard.group.uses_later(LaterFeature::DeviceRegistry).then_some(Companion(None))
    }

    /// Returns the log entry. A `removal` is recorded whoever requests it.
    pub(super) fn entry(self, shard: &Inner, command: Command, removal: Option<&SclRemoval>) -> Bytes {
        self.bound_entry(shard, (command, Vec::new()), removal)
    }

    /// Like [`Companion::entry`], with the targets of the references that the command stores.
    pub(super) fn bound_entry(
        mut self,
        shard: &Inner,
        (command, targets): (Command, Vec<BoundTarget>),
        removal: Option<&SclRemoval>,
    ) -> Bytes {
        if let Some(removal) = removal {
            let record = self.0.get_or_insert_with(|| v1::AuditRecord {
                actor: Some(v1::Actor { name: command.entity.0.clone(), source: String::new() }),
                action: if removal.entity.is_some() { "delete" } else { "expire" }.to_owned(),
                target: shard.scl.address(&removal.path),
                devices: removal.path.name().map(str::to_owned).into_iter().collect(),
                id: rand::random(),
                ..v1::AuditRecord::default()
            });
            record.detail = format!("{} {removal}", record.detail).trim_start().to_owned();
        }
        if let Some((record, path)) = self.0.as_mut().zip(created(&command.operation)) {
            record.target = shard.scl.address(path);
        }
        let batch = v1::RegistryBatch { audit: self.0, ..v1::RegistryBatch::default() };
        let command = with_targets(convert::command_into_bytes(command), targets);
        convert::registry_entry_to_bytes(v1::RegistryEntry {
            batch: Some(batch),
            command,
            ..Default::default()
        })
    }
}

pub(super) fn created(operation: &Operation) -> Option<&Path> {
    match operation {
        Operation::NamingMembers(operation) => created(operation),
        Operation::Create { path, .. } => Some(path),
        _ => None,
    }
}
